import { describe, expect, test } from "bun:test";
import { LEASES_MAX } from "../../../src/raft/state/limits.ts";
import type { Result } from "../../../src/raft/state/results.ts";
import { FORMATION, Replica } from "./replica.ts";

const acquire = (replica: Replica, name: string, holder: string, ttlMs = 1_000): Result | undefined =>
  replica.result({ kind: "acquire-lease", name, holder, ttlMs });

const release = (replica: Replica, name: string, token: number): Result | undefined =>
  replica.result({ kind: "release-lease", name, token });

const FIRST = FORMATION.tokenFloor + 1;

describe("leases", () => {
  test("the first lease gets the token `tokenFloor` + 1", () => {
    const replica = new Replica();
    expect(acquire(replica, "n", "a")).toEqual({ kind: "leased", token: FIRST, ttlMs: 1_000 });
    const lease = { name: "n", holder: "a", token: FIRST, ttlMs: 1_000, renewedAt: 1 };
    expect(replica.state.lease("n")).toEqual(lease);
    expect([...replica.state.leases()]).toEqual([lease]);
    expect([replica.state.hasUserData, replica.state.revision]).toEqual([true, 0]);
  });

  test("if another holder has the lease, an attempt to acquire it returns the name of that holder", () => {
    const replica = new Replica();
    acquire(replica, "n", "a");
    expect(acquire(replica, "n", "b")).toEqual({ kind: "held", holder: "a", token: FIRST });
  });

  test("if a holder acquires its lease again, the lease is renewed and keeps its token", () => {
    const replica = new Replica();
    acquire(replica, "n", "a");
    expect(acquire(replica, "n", "a", 5_000)).toEqual({ kind: "leased", token: FIRST, ttlMs: 5_000 });
    expect(replica.state.lease("n")?.renewedAt).toBe(2);
  });

  test("renewing a lease requires its token, and sets a new duration", () => {
    const replica = new Replica();
    acquire(replica, "n", "a");
    const renew = (token: number): Result | undefined =>
      replica.result({ kind: "renew-lease", name: "n", token, ttlMs: 200 });
    expect(renew(FIRST - 1)).toEqual({ kind: "not-found" });
    expect(replica.state.lease("n")?.ttlMs).toBe(1_000);
    expect(renew(FIRST)).toEqual({ kind: "leased", token: FIRST, ttlMs: 200 });
    expect(replica.state.lease("n")).toEqual({
      name: "n",
      holder: "a",
      token: FIRST,
      ttlMs: 200,
      renewedAt: 3,
    });
  });

  test("releasing a lease requires its token, and makes the name free again", () => {
    const replica = new Replica();
    acquire(replica, "n", "a");
    expect(release(replica, "n", FIRST + 1)).toEqual({ kind: "not-found" });
    expect(release(replica, "n", FIRST)).toEqual({ kind: "done", revision: 0 });
    expect(release(replica, "n", FIRST)).toEqual({ kind: "not-found" });
    expect(acquire(replica, "n", "b")).toEqual({ kind: "leased", token: FIRST + 1, ttlMs: 1_000 });
  });

  test("the leader's command to end an expired lease has no effect if the lease was renewed meanwhile", () => {
    const replica = new Replica();
    acquire(replica, "n", "a");
    const expire = (token: number, renewedAt: number): Result | undefined =>
      replica.result({ kind: "expire-lease", name: "n", token, renewedAt });
    replica.result({ kind: "renew-lease", name: "n", token: FIRST, ttlMs: 1_000 });
    expect(expire(FIRST, 1)).toEqual({ kind: "not-found" });
    expect(expire(FIRST + 1, 2)).toEqual({ kind: "not-found" });
    expect(replica.state.lease("n")?.holder).toBe("a");
    expect(expire(FIRST, 2)).toEqual({ kind: "done", revision: 0 });
    expect(replica.state.lease("n")).toBeUndefined();
    expect(expire(FIRST, 2)).toEqual({ kind: "not-found" });
  });

  test("each new lease gets a higher token than all earlier leases, even after a snapshot is restored or the cluster is re-formed", () => {
    let replica = new Replica();
    const tokens: number[] = [];
    for (let round = 0; round < 30; round++) {
      const result = acquire(replica, `n-${round % 4}`, `holder-${round}`);
      if (result?.kind === "leased") tokens.push(result.token);
      if (result?.kind === "held") release(replica, `n-${round % 4}`, result.token);
      if (round % 5 === 4) replica = replica.restored();
      if (round % 10 !== 9) continue;
      // In round 9, re-forms the cluster with a `tokenFloor` that is lower than the latest token. Tokens must
      // keep increasing even then.
      const tokenFloor = round === 9 ? 5 : round * 1_000;
      replica = new Replica(replica.state.reform({ clusterId: `c-${round}`, tokenFloor, members: [] }));
    }
    expect(tokens.length).toBeGreaterThan(10);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    expect(tokens.at(-1)).toBeGreaterThan(19_000);
  });

  test.each<[string, Result["kind"], string, string]>([
    ["a name of 512 bytes", "leased", "n".repeat(512), "h"],
    ["a name of 513 bytes", "too-large", "n".repeat(513), "h"],
    ["a holder of 256 bytes", "leased", "n", "h".repeat(256)],
    ["a holder of 129 two-byte characters", "too-large", "n", "ä".repeat(129)],
  ])("acquiring a lease with %s gives the result %s", (_, kind, name, holder) => {
    const replica = new Replica();
    expect(acquire(replica, name, holder)?.kind).toBe(kind);
    expect([...replica.state.leases()].length).toBe(kind === "leased" ? 1 : 0);
  });

  test("a cluster grants at most 10,000 leases at a time", () => {
    const replica = new Replica();
    for (let lease = 0; lease < LEASES_MAX; lease++) acquire(replica, `n-${lease}`, "a");
    const refused = acquire(replica, "more", "a");
    expect(refused).toEqual({ kind: "too-large", what: "leases", size: LEASES_MAX + 1, max: LEASES_MAX });
    expect(acquire(replica, "n-5", "a")?.kind).toBe("leased");
    expect(replica.restored().equals(replica)).toBe(true);
    release(replica, "n-0", FIRST);
    expect(acquire(replica, "more", "a")).toEqual({
      kind: "leased",
      token: FIRST + LEASES_MAX,
      ttlMs: 1_000,
    });
  }, 20_000);
});
