/**
 * Raft paper, section 5.4: safety. The simulator (simulator.test.ts) checks the five properties in figure 3
 * of the paper.
 */
import { describe, expect, test } from "bun:test";
import { accepted, ELECTION_TICKS, entry, leaderOf, Member } from "./members.ts";

describe("5.4.1 election restriction", () => {
  test.each([
    ["1", [1], 1, 1],
    ["1 and 2", [1, 2], 2, 2],
  ])(
    "a candidate sends the index and term of its last log entry (terms in the log: %s)",
    (_name, terms, index, logTerm) => {
      const member = new Member(1, [1, 2, 3], { terms, term: 2 });
      expect(member.tick(ELECTION_TICKS)).toMatchObject([
        { type: "vote", to: 2, term: 3, index, logTerm },
        { type: "vote", to: 3, term: 3, index, logTerm },
      ]);
    },
  );

  test.each([
    // Columns: title, terms of the voter's log, index and term of the candidate's last entry, and whether the
    // voter grants its vote.
    ["grants its vote to a candidate with an equal log", [1], 1, 1, true],
    ["grants its vote to a candidate with a longer log of the same term", [1], 2, 1, true],
    ["refuses a candidate with a shorter log of the same term", [1, 1], 1, 1, false],
    ["grants its vote to a candidate with an equally long log of a later term", [1], 1, 2, true],
    ["grants its vote to a candidate with a shorter log of a later term", [1, 1], 1, 2, true],
    ["refuses a candidate with an equally long log of an earlier term", [2], 1, 1, false],
    ["refuses a candidate with a longer log of an earlier term", [2], 2, 1, false],
    ["refuses a candidate with a shorter log of an earlier term", [1, 2], 1, 1, false],
  ])(
    "a voter %s",
    (_name, terms, index, logTerm, votes) => {
      const voter = new Member(1, [1, 2, 3], { terms, term: 2 });
      const asked = {
        type: "vote",
        from: 2,
        term: 3,
        index,
        logTerm,
        transfer: false,
        commit: 0,
        commitTerm: 0,
      } as const;
      expect(voter.receive(asked)).toMatchObject([{ type: "vote-response", to: 2, reject: !votes }]);
    },
  );

  test("a candidate is not elected if it lacks a committed entry", () => {
    // Members 1 and 2 have the committed entry. Member 3 does not have it, and asks both for their votes.
    const voters = [1, 2].map((id) => new Member(id, [1, 2, 3], { terms: [1, 1], term: 1, commit: 2 }));
    const candidate = new Member(3, [1, 2, 3], { terms: [1], term: 1 });
    for (const message of candidate.tick(ELECTION_TICKS)) {
      for (const answer of voters.find(({ id }) => id === message.to)?.receive(message) ?? []) {
        candidate.receive(answer);
      }
    }
    expect(candidate.role).toBe("follower");
  });
});

describe("5.4.2 committing entries from previous terms", () => {
  test("replication alone does not commit an entry of an older term, even if all members have the entry", () => {
    // Figure 8 (c): the leader of term 3 has copied an entry of term 2 to a majority.
    const { leader } = leaderOf(5, { terms: [1, 2], term: 2 });
    for (const from of [2, 3, 4, 5]) leader.receive(accepted(from, 3, 2));
    expect(leader.commit).toBe(0);
  });

  test("entries of older terms are committed together with an entry of the leader's own term", () => {
    // Figure 8 (e): the leader of term 3 has also copied an entry of its own term to a majority.
    const { leader } = leaderOf(5, { terms: [1, 2], term: 2 });
    leader.receive(accepted(2, 3, 3));
    expect(leader.commit).toBe(0);
    leader.receive(accepted(3, 3, 3));
    expect(leader.commit).toBe(3);
    expect(leader.applied.map(({ term }) => term)).toEqual([1, 2, 3]);
  });
});

describe("5.4.3 safety argument", () => {
  test("a `Ready` must be synced to disk if it acknowledges new entries", () => {
    const voter = new Member(1, [1, 2, 3]);
    voter.raw.step({
      type: "append",
      from: 2,
      to: 1,
      term: 1,
      index: 0,
      logTerm: 0,
      entries: [entry(1, 1)],
      commit: 0,
    });
    const ready = voter.raw.ready();
    expect({ entries: ready.entries.length, mustSync: ready.mustSync }).toEqual({
      entries: 1,
      mustSync: true,
    });
    expect(ready.messages).toMatchObject([{ type: "append-response", index: 1 }]);
  });
});
