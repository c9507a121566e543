/** In a crash, a member may lose its latest commit index, but never a configuration that was in force. */
import { describe, expect, test } from "bun:test";
import { LEAVE_JOINT } from "../../src/raft/core/members.ts";
import type { ConfChange, Entry } from "../../src/raft/core/types.ts";
import { accepted, carry, ELECTION_TICKS, granted, leaderOf, Member } from "./members.ts";

const REMOVE_2: ConfChange = {
  transition: "auto",
  steps: [{ operation: "remove", id: 2 }],
  context: new Uint8Array(),
};

/** Returns all entries that the member has stored. */
function logOf({ storage }: Member): Entry[] {
  return storage.entries(1, storage.lastIndex() + 1, Infinity) ?? [];
}

describe("after a crash that loses everything that was not synced", () => {
  test("after a crash, a member may have a lower commit index than before", () => {
    const { leader } = leaderOf(3);
    leader.receive(accepted(2, 1, 1));
    expect({ commit: leader.commit, kept: leader.durableHardState.commit }).toEqual({ commit: 1, kept: 0 });
  });

  test("a leader that crashes after becoming the only voter elects itself when it restarts (thesis, 4.1)", () => {
    const { leader } = leaderOf(2);
    leader.receive(accepted(2, 1, 1));
    leader.raw.proposeConfChange(REMOVE_2);
    leader.settle();
    leader.receive(accepted(2, 1, 2));
    expect(leader.raw.status().configuration.voters.incoming).toEqual(new Set([1]));

    const back = new Member(1, [1, 2], { log: logOf(leader), ...leader.durableHardState });
    back.settle();
    back.tick(ELECTION_TICKS);
    expect(back.role).toBe("leader");
  });

  test("a follower that crashes after becoming the only voter elects itself when it restarts", () => {
    const members = [new Member(1, [1, 2]), new Member(2, [1, 2])] as const;
    const [leader, follower] = members;
    leader.raw.campaign();
    carry(members, []);
    leader.raw.proposeConfChange({ ...REMOVE_2, steps: [{ operation: "remove", id: 1 }] });
    carry(members, []);
    expect({ commit: follower.commit, kept: follower.durableHardState.commit }).toEqual({
      commit: 2,
      kept: 2,
    });

    const back = new Member(2, [1, 2], { log: logOf(follower), ...follower.durableHardState });
    back.settle();
    back.tick(ELECTION_TICKS);
    expect(back.role).toBe("leader");
  });

  test("if a member has applied a configuration change, it knows even after a crash that the change is committed", () => {
    // The heartbeat commits both entries, but `applyingBytesMax` makes the member apply them in two separate
    // `Ready`s. The first `Ready` contains the commit index, but need not be synced. The second contains the
    // configuration change, which may be applied only once the commit index is durable.
    const member = new Member(1, [1, 2], { applyingBytesMax: 1 });
    member.receive({
      type: "append",
      from: 2,
      term: 1,
      index: 0,
      logTerm: 0,
      commit: 0,
      entries: [
        { type: "normal", term: 1, index: 1, data: new Uint8Array(9) },
        { type: "conf-change", term: 1, index: 2, change: REMOVE_2 },
      ],
    });
    member.receive({ type: "heartbeat", from: 2, term: 1, commit: 2, round: 1 });
    expect({ applied: member.applied.length, kept: member.durableHardState.commit }).toEqual({
      applied: 2,
      kept: 2,
    });
  });

  // A member stores the entries of a `Ready` before its hard state. So a crash may lose the hard state and
  // keep the entries.
  const REMOVES_2_AND_3: readonly Entry[] = [
    {
      type: "conf-change",
      term: 4,
      index: 1,
      change: {
        transition: "explicit",
        steps: [{ operation: "remove", id: 2 }, { operation: "remove", id: 3 }],
        context: new Uint8Array(),
      },
    },
    { type: "conf-change", term: 4, index: 2, change: LEAVE_JOINT },
  ];

  test("after a crash, a member applies every configuration change in its log except the last one (thesis, 4.1)", () => {
    const member = new Member(3, [1, 2, 3], { log: REMOVES_2_AND_3, term: 4 });
    member.settle();
    expect(member.raw.status()).toMatchObject({ commit: 1, applied: 1 });
    expect(member.raw.status().configuration.voters).toEqual({
      incoming: new Set([1]),
      outgoing: new Set([1, 2, 3]),
    });
    expect(member.durableHardState.commit).toBe(1);
  });

  test("after a crash, a member cannot win an election with only the votes of removed members", () => {
    const member = new Member(3, [1, 2, 3], { log: REMOVES_2_AND_3, term: 4 });
    member.settle();
    member.tick(ELECTION_TICKS);
    member.receive(granted(2, 5));
    expect({ role: member.role, term: member.term }).toEqual({ role: "candidate", term: 5 });
    member.receive(granted(1, 5));
    expect(member.role).toBe("leader");
  });

  test("after a crash, a member does not apply a configuration change that may be uncommitted", () => {
    const member = new Member(3, [1, 2, 3], { log: REMOVES_2_AND_3.slice(0, 1), term: 4 });
    member.settle();
    expect(member.raw.status()).toMatchObject({ commit: 0, applied: 0 });
  });

  test("a member that lost its hard state in a crash restores its term from its last log entry", () => {
    const member = new Member(3, [1, 2, 3], { terms: [1, 4] });
    member.settle();
    expect({ term: member.term, kept: member.durableHardState.term }).toEqual({ term: 4, kept: 4 });
  });
});
