import { describe, expect, test } from "bun:test";
import { utf8 } from "../../../src/lib/bytes.ts";
import type { Command } from "../../../src/raft/state/commands.ts";
import {
  ENDED_SESSIONS_MAX,
  RESULTS_MAX,
  RESULTS_PER_SESSION_MAX,
  SESSIONS_MAX,
} from "../../../src/raft/state/limits.ts";
import type { Result } from "../../../src/raft/state/results.ts";
import { Sessions } from "../../../src/raft/state/sessions.ts";
import { Replica } from "./replica.ts";
import { longTest } from "../../support/long_test.ts";

const set = (key: string, value = "1"): Command => ({ kind: "set", key, value: utf8(value) });
const open = (session: number): Command => ({ kind: "open-session", session });
const DONE: Result = { kind: "done", revision: 0 };

function opened(...sessions: readonly number[]): Replica {
  const replica = new Replica();
  for (const session of sessions) expect(replica.result(open(session))).toEqual(DONE);
  return replica;
}

describe("sessions", () => {
  test("a repeated command returns the remembered result and changes nothing", () => {
    const replica = opened(7);
    const first = replica.apply(set("a"), 7, 1);
    expect([first.repeated, first.result]).toEqual([false, { kind: "done", revision: 1 }]);
    replica.apply(set("b"), 7, 2);
    const again = replica.apply(set("a"), 7, 1);
    expect([again.repeated, again.result, again.change]).toEqual([true, first.result, undefined]);
    expect(replica.state.revision).toBe(2);
  });

  test.each<[string, Command, Result["kind"]]>([
    ["a conflict", { kind: "compare-and-set", key: "a", expected: 5, value: null }, "conflict"],
    ["a missing key", { kind: "delete", key: "a" }, "not-found"],
    ["a lease that somebody holds", { kind: "acquire-lease", name: "n", holder: "b", ttlMs: 100 }, "held"],
    ["a key that is too long", set("k".repeat(600)), "too-large"],
    ["a long key of surrogate pairs", set("🚢".repeat(600)), "too-large"],
    ["a long key of surrogate pairs after one other character", set("k" + "🚢".repeat(600)), "too-large"],
    ["a granted lease", { kind: "acquire-lease", name: "m", holder: "b", ttlMs: 100 }, "leased"],
  ])("the result of a command is remembered, also after a snapshot: %s", (_, command, kind) => {
    const replica = opened(7);
    replica.apply({ kind: "acquire-lease", name: "n", holder: "a", ttlMs: 100 }, 7, 1);
    const first = replica.apply(command, 7, 2);
    expect(first.result?.kind).toBe(kind);
    replica.apply({ kind: "release-lease", name: "n", token: 1_001 }, 7, 3);
    replica.apply(set("a"), 7, 4);
    for (const each of [replica.restored(), replica]) {
      const again = each.apply(command, 7, 2);
      expect([again.repeated, again.result]).toEqual([true, first.result]);
    }
  });

  test("the commands of a session may arrive in any order, and each is applied once", () => {
    const replica = opened(7);
    for (const sequence of [3, 1, 2, 3, 1, 4]) replica.apply(set(`k-${sequence}`), 7, sequence, 1);
    expect(replica.state.revision).toBe(4);
  });

  test("two sessions may use the same sequence number", () => {
    const replica = opened(7, 8);
    expect(replica.apply(set("a"), 7, 1).repeated).toBe(false);
    expect(replica.apply(set("a"), 8, 1).repeated).toBe(false);
  });

  test("a command without a session is applied every time it arrives", () => {
    const replica = new Replica();
    expect(replica.apply(set("a"), 0, 5, 5).repeated).toBe(false);
    expect(replica.apply(set("a"), 0, 5, 5).repeated).toBe(false);
    expect(replica.state.revision).toBe(2);
  });

  test("a late copy of an answered command changes nothing and returns no result", () => {
    const replica = opened(7);
    replica.apply(set("a"), 7, 1);
    replica.apply(set("b"), 7, 2, 2);
    const late = replica.apply(set("a", "late"), 7, 1);
    expect([late.repeated, late.result, late.change]).toEqual([true, undefined, undefined]);
    expect(replica.state.revision).toBe(2);
  });

  test("a late copy of a command is not applied once its proposer has stopped waiting for the result", () => {
    const replica = opened(7);
    replica.apply(set("b"), 7, 2, 2);
    expect(replica.apply(set("a"), 7, 1).result).toBeUndefined();
    expect(replica.state.get("a")).toBeUndefined();
  });

  test("a session's `doneBelow` never decreases, so older sequence numbers still count as duplicates", () => {
    const replica = opened(7);
    replica.apply(set("a"), 7, 10, 9);
    replica.apply(set("b"), 7, 11, 2);
    expect(replica.apply(set("c"), 7, 8, 2).repeated).toBe(true);
    expect(replica.apply(set("c"), 7, 9, 2).repeated).toBe(false);
  });

  test("a command of an unknown session is refused and does not change the state", () => {
    const replica = opened(7);
    const before = replica.restored();
    expect(replica.apply(set("a"), 8, 1).result).toEqual({ kind: "session-expired" });
    expect(replica.equals(before)).toBe(true);
  });

  test("opening an existing session again does not erase its cached results", () => {
    const replica = opened(7);
    replica.apply(set("a"), 7, 1);
    expect(replica.result(open(7))?.kind).toBe("done");
    expect(replica.apply(set("a"), 7, 1).repeated).toBe(true);
  });
});

describe("limits of sessions", () => {
  test("a command is never applied twice, even if its result is no longer remembered", () => {
    const replica = opened(7);
    replica.apply(set("a"), 7, 1);
    replica.apply(set("b"), 7, RESULTS_PER_SESSION_MAX, 1);
    expect(replica.apply(set("a"), 7, 1, 1).result).toEqual({ kind: "done", revision: 1 });
    replica.apply(set("c"), 7, RESULTS_PER_SESSION_MAX + 1, 1);
    const { repeated, result } = replica.apply(set("a"), 7, 1, 1);
    expect([repeated, result]).toEqual([true, undefined]);
    expect(replica.apply(set("d"), 7, 2, 1).repeated).toBe(false);
    expect(replica.state.revision).toBe(4);
    expect(replica.restored().equals(replica)).toBe(true);
  });

  test("a session remembers at most 4,096 results", () => {
    const sessions = new Sessions();
    sessions.open(1);
    const session = sessions.use(1);
    if (session === undefined) throw new Error("the session is not open");
    for (let sequence = 1; sequence <= 10_000; sequence++) sessions.remember(session, sequence, DONE);
    expect(session.results.size).toBe(RESULTS_PER_SESSION_MAX);
    sessions.forgetBelow(session, 9_000);
    expect([session.results.size, session.floor]).toEqual([1_001, 9_000]);
    sessions.forgetBelow(session, Number.MAX_SAFE_INTEGER);
    expect(session.results.size).toBe(0);
  });

  longTest("when there are more than 10,000 sessions, the least recently used session is removed", () => {
    const replica = opened(...Array.from({ length: SESSIONS_MAX }, (_, place) => place + 1));
    replica.apply(set("a"), 1, 1);
    replica.apply(set("a"), 1, 1);
    // A malformed entry does not count as a use of a session.
    replica.take(utf8("nonsense"));
    const twin = replica.restored();
    for (const each of [replica, twin]) {
      expect(each.result(open(20_001))?.kind).toBe("done");
      expect(each.result(open(3))?.kind).toBe("done");
      expect(each.result(open(20_002))?.kind).toBe("done");
      expect(each.apply(set("a"), 1, 1).repeated).toBe(true);
      expect(each.apply(set("a"), 3, 1).result?.kind).toBe("done");
      expect(each.apply(set("a"), 2, 1).result?.kind).toBe("session-expired");
      expect(each.apply(set("a"), 4, 1).result?.kind).toBe("session-expired");
      expect(each.apply(set("a"), 5, 1).result?.kind).toBe("done");
    }
    expect(twin.equals(replica)).toBe(true);
  }, 20_000);

  test(
    "the least recently used session is removed when the total number of remembered results exceeds the limit",
    () => {
      const sessions = new Sessions();
      const full = RESULTS_MAX / RESULTS_PER_SESSION_MAX;
      for (let id = 1; id <= full; id++) {
        sessions.open(id);
        const session = sessions.use(id);
        for (let sequence = 1; session !== undefined && sequence <= RESULTS_PER_SESSION_MAX; sequence++) {
          sessions.remember(session, sequence, DONE);
        }
      }
      expect(sessions.size).toBe(full);
      sessions.open(1_000);
      const session = sessions.use(1_000);
      if (session === undefined) throw new Error("the session is not open");
      sessions.remember(session, 1, DONE);
      expect([sessions.size, sessions.use(1), sessions.use(2)?.id]).toEqual([full, undefined, 2]);
      expect(sessions.open(1)).toBe(false);
    },
    20_000,
  );

  test("the replicated state remembers the last 4,096 removed sessions", () => {
    const sessions = new Sessions();
    for (let id = 1; id <= SESSIONS_MAX + ENDED_SESSIONS_MAX + 1; id++) sessions.open(id);
    expect([...sessions.ended()].length).toBe(ENDED_SESSIONS_MAX);
    expect([sessions.open(2), sessions.open(ENDED_SESSIONS_MAX + 1), sessions.open(1)]).toEqual([
      false,
      false,
      true,
    ]);
  });
});
