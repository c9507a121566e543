import { describe, expect, test } from "bun:test";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { MEMBERS_MAX, REMOVED_MEMBERS_MAX } from "../../../src/raft/state/limits.ts";
import { type Formation, ReplicatedState } from "../../../src/raft/state/replicated_state.ts";
import { FORMATION, member, Replica } from "./replica.ts";

const ids = (replica: Replica): number[] => [...replica.state.members()].map(({ raftId }) => raftId);

describe("members in the replicated state", () => {
  test("a new cluster has the members with which it was formed, in ascending order of raftId", () => {
    const replica = new Replica(ReplicatedState.begin({ ...FORMATION, members: [member(9), member(4)] }));
    expect(ids(replica)).toEqual([4, 9]);
    expect(replica.state.member(9)).toEqual(member(9));
    expect(replica.state.member(5)).toBeUndefined();
  });

  test("`set-member` adds or replaces the member with that raftId, and does not change the map", () => {
    const replica = new Replica();
    for (const raftId of [5, 3, 8]) replica.apply({ kind: "set-member", member: member(raftId) });
    const changed = member(3, { status: "draining", publicUrl: null, nodeId: "other", witness: true });
    const { result, change } = replica.apply({ kind: "set-member", member: changed });
    expect([result, change]).toEqual([{ kind: "done", revision: 0 }, undefined]);
    expect(ids(replica)).toEqual([3, 5, 8]);
    expect(replica.state.member(3)).toEqual(changed);
    expect(replica.state.hasUserData).toBe(false);
  });

  test("a `set-member` command for a removed member does not add the member again", () => {
    const replica = new Replica();
    replica.apply({ kind: "set-member", member: member(5) });
    expect(replica.result({ kind: "remove-member", raftId: 5 })?.kind).toBe("done");
    expect(replica.result({ kind: "set-member", member: member(5) })).toEqual({ kind: "not-found" });
    for (const each of [replica, replica.restored()]) {
      expect([ids(each), each.state.isRemoved(5), each.state.isRemoved(6)]).toEqual([[], true, false]);
    }
  });

  test("`remove-member` changes nothing if the member was already removed or never existed", () => {
    const replica = new Replica();
    replica.result({ kind: "remove-member", raftId: 6 });
    replica.result({ kind: "remove-member", raftId: 7 });
    const before = replica.restored();
    expect(replica.result({ kind: "remove-member", raftId: 6 })?.kind).toBe("done");
    expect(replica.equals(before)).toBe(true);
  });

  test("the replicated state remembers the last 1,024 removed members", () => {
    const replica = new Replica();
    for (let raftId = 1; raftId <= REMOVED_MEMBERS_MAX + 2; raftId++) {
      replica.apply({ kind: "remove-member", raftId });
    }
    const removed = [1, 2, 3, REMOVED_MEMBERS_MAX + 2].map((raftId) => replica.state.isRemoved(raftId));
    expect(removed).toEqual([false, false, true, true]);
    expect(replica.restored().equals(replica)).toBe(true);
  });

  test("a cluster accepts at most 1,024 members", () => {
    const all = Array.from({ length: MEMBERS_MAX }, (_, place) => member(place + 1));
    const replica = new Replica(ReplicatedState.begin({ ...FORMATION, members: all }));
    expect(replica.result({ kind: "set-member", member: member(9_999) })?.kind).toBe("too-large");
    expect(replica.result({ kind: "set-member", member: member(5) })?.kind).toBe("done");
    expect(replica.restored().equals(replica)).toBe(true);
  });
});

describe("forming a cluster", () => {
  test("a new cluster keeps only the ids of its last 16 predecessors in `lineage`", () => {
    const lineage = Array.from({ length: 20 }, (_, place) => `c-${place}`);
    const { state } = new Replica(ReplicatedState.begin({ ...FORMATION, lineage }));
    expect([state.clusterId, state.lineage]).toEqual(["harbour", lineage.slice(4)]);
  });

  test.each<[string, Partial<Formation>]>([
    ["an empty id", { clusterId: "" }],
    ["an id of 129 bytes", { clusterId: "x".repeat(129) }],
    ["a lineage with an empty id", { lineage: ["a", ""] }],
    ["a token floor that is not a whole number", { tokenFloor: 0.5 }],
    ["a token floor above 2^52", { tokenFloor: 2 ** 52 + 1 }],
    ["the same raftId twice", { members: [member(1), member(1)] }],
    ["raftId 0", { members: [member(0)] }],
    ["a member with an empty nodeId", { members: [member(1, { nodeId: "" })] }],
  ])("a new cluster is refused with %s", (_, changes) => {
    expect(() => ReplicatedState.begin({ ...FORMATION, ...changes })).toThrow(FlotillaError);
    const { state } = new Replica();
    if (changes.lineage === undefined) {
      expect(() => state.reform({ ...FORMATION, ...changes })).toThrow(FlotillaError);
    }
  });
});
