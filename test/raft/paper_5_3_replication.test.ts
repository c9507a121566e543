/** Raft paper, section 5.3: log replication. */
import { describe, expect, test } from "bun:test";
import { accepted, carry, entry, leaderOf, Member } from "./members.ts";

const DATA = new TextEncoder().encode("some data");

describe("5.3 log replication", () => {
  test("a leader appends a proposal to its own log and sends it to all followers", () => {
    const { leader } = leaderOf(3);
    leader.receive(accepted(2, 1, 1));
    leader.receive(accepted(3, 1, 1));
    leader.raw.propose(DATA);
    const ready = leader.raw.ready();
    expect(ready.entries).toEqual([entry(1, 2, DATA)]);
    expect(ready.messages).toMatchObject([
      { type: "append", to: 2, index: 1, logTerm: 1, entries: [entry(1, 2, DATA)], commit: 1 },
      { type: "append", to: 3, index: 1, logTerm: 1, entries: [entry(1, 2, DATA)], commit: 1 },
    ]);
  });

  test("a leader commits an entry that a majority has stored, and informs its followers", () => {
    const { leader } = leaderOf(3);
    leader.receive(accepted(2, 1, 1));
    leader.raw.propose(DATA);
    leader.settle();
    expect(leader.commit).toBe(1);
    const sent = leader.receive(accepted(2, 1, 2));
    expect(leader.commit).toBe(2);
    expect(leader.applied.at(-1)).toEqual(entry(1, 2, DATA));
    expect(sent).toMatchObject([{ type: "append", to: 2, commit: 2 }]);
  });

  test.each([
    ["stored by 1 of 1 members is committed", 1, [], true],
    ["stored by 1 of 3 members is not committed", 3, [], false],
    ["stored by 2 of 3 members is committed", 3, [2], true],
    ["stored by 2 of 5 members is not committed", 5, [2], false],
    ["stored by 3 of 5 members is committed", 5, [2, 3], true],
    ["stored by 5 of 5 members is committed", 5, [2, 3, 4, 5], true],
  ])("an entry %s", (_name, size, from, committed) => {
    const { leader } = leaderOf(size);
    for (const id of from) leader.receive(accepted(id, 1, 1));
    expect(leader.commit === 1).toBe(committed);
  });

  test("a leader counts its own copy of an entry only after it has stored the entry", () => {
    const { leader } = leaderOf(2);
    leader.receive(accepted(2, 1, 1));
    leader.raw.propose(DATA);
    leader.raw.ready();
    leader.raw.step({ ...accepted(2, 1, 2), to: 1 });
    expect(leader.commit).toBe(1);
    leader.raw.advance();
    expect(leader.commit).toBe(2);
  });

  test.each([["none", []], ["1", [1]], ["1 and 1", [1, 1]], ["2 and 2", [2, 2]]] as const)(
    "when a leader commits an entry of its own term, all earlier entries are committed too (terms: %s)",
    (_name, terms) => {
      const { leader } = leaderOf(3, { terms, term: 2 });
      leader.receive(accepted(2, 3, terms.length + 1));
      expect(leader.applied.map(({ term, index }) => [term, index])).toEqual([
        ...terms.map((term, place) => [term, place + 1]),
        [3, terms.length + 1],
      ]);
    },
  );

  test("a follower applies only committed entries, in the order of the log", () => {
    const follower = new Member(1, [1, 2, 3]);
    const entries = [entry(1, 1), entry(1, 2), entry(1, 3)];
    follower.receive({ type: "append", from: 2, term: 1, index: 0, logTerm: 0, entries, commit: 2 });
    expect(follower.applied).toEqual(entries.slice(0, 2));
    follower.receive({ type: "append", from: 2, term: 1, index: 3, logTerm: 1, entries: [], commit: 3 });
    expect(follower.applied).toEqual(entries);
  });

  test.each([
    ["accepts an append after an entry that its log has", 1, 1, { reject: false, index: 1 }],
    ["accepts an append after an entry before the end of its log", 2, 2, { reject: false, index: 2 }],
    ["rejects an append after an entry that has another term in its log", 2, 1, { reject: true, index: 2 }],
    ["rejects an append after an entry that its log lacks", 5, 3, { reject: true, index: 5 }],
  ])("a follower %s", (_case, index, logTerm, answer) => {
    const follower = new Member(1, [1, 2, 3], { terms: [1, 2, 2], term: 2, commit: 1 });
    const sent = follower.receive({
      type: "append",
      from: 2,
      term: 3,
      index,
      logTerm,
      entries: [],
      commit: 0,
    });
    expect(sent).toMatchObject([{ type: "append-response", to: 2, ...answer }]);
  });

  test.each([
    // Columns: the title, the index of the entry before the new ones, the term of that entry, the new entries
    // as [term, index], and the terms in the follower's log afterwards.
    ["adds new entries at the end of its log", 2, 2, [[3, 3]], [1, 2, 3]],
    ["adds only the entries that its log lacks", 1, 1, [[2, 2], [3, 3]], [1, 2, 3]],
    ["replaces an entry of another term and all later ones", 1, 1, [[3, 2], [4, 3]], [1, 3, 4]],
    ["keeps its log if it already has the entries", 0, 0, [[1, 1]], [1, 2]],
    ["replaces even the first entry if it has another term", 0, 0, [[3, 1]], [3]],
  ])(
    "a follower %s",
    (_name, index, logTerm, raw, terms) => {
      const follower = new Member(1, [1, 2, 3], { terms: [1, 2], term: 2 });
      const entries = raw.map(([term = 0, place = 0]) => entry(term, place));
      follower.receive({ type: "append", from: 2, term: 4, index, logTerm, entries, commit: 0 });
      expect(follower.terms).toEqual(terms);
    },
  );

  test("a delayed append does not shorten the log", () => {
    const follower = new Member(1, [1, 2, 3]);
    const entries = [entry(1, 1), entry(1, 2), entry(1, 3)];
    const append = { type: "append", from: 2, term: 1, index: 0, logTerm: 0, commit: 0 } as const;
    follower.receive({ ...append, entries });
    follower.receive({ ...append, entries: entries.slice(0, 1) });
    expect(follower.terms).toEqual([1, 1, 1]);
  });

  // Figure 7 of the paper: possible logs of followers when the leader of term 8 is elected.
  test.each([
    ["a", [1, 1, 1, 4, 4, 5, 5, 6, 6]],
    ["b", [1, 1, 1, 4]],
    ["c", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
    ["d", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
    ["e", [1, 1, 1, 4, 4, 4, 4]],
    ["f", [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]],
  ])("a leader makes the log of follower (%s) in figure 7 equal to its own log", (_name, terms) => {
    const own = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    const leader = new Member(1, [1, 2, 3], { terms: own, term: 7, commit: own.length });
    const follower = new Member(2, [1, 2, 3], { terms, term: 7 });
    // The test fakes a vote from member 3, because the follower does not always vote for the leader: in cases
    // (c) and (d), the follower's log is more up to date than the leader's.
    leader.raw.campaign();
    leader.settle();
    const sent = leader.receive({
      type: "vote-response",
      from: 3,
      term: 8,
      reject: false,
      commit: 0,
      commitTerm: 0,
    });
    expect(leader.role).toBe("leader");
    carry([leader, follower], sent);
    expect(follower.terms).toEqual([...own, 8]);
    expect(follower.terms).toEqual(leader.terms);
  });

  test("after a rejected append, a leader backtracks by a whole term instead of one entry", () => {
    const leader = new Member(1, [1, 2], { terms: [1, ...new Array<number>(50).fill(3)], term: 3 });
    const follower = new Member(2, [1, 2], { terms: [1, ...new Array<number>(50).fill(2)], term: 2 });
    leader.raw.campaign();
    let appends = 0;
    carry([leader, follower], [], (message) => {
      if (message.type === "append") appends++;
      return true;
    });
    expect(follower.terms).toEqual(leader.terms);
    expect(appends).toBeLessThan(6);
  });

  test("a leader ignores an append that would change its own log", () => {
    const { leader } = leaderOf(3, { terms: [1, 1], term: 1 });
    const before = leader.terms;
    leader.receive({
      type: "append",
      from: 2,
      term: 2,
      index: 0,
      logTerm: 0,
      entries: [entry(2, 1)],
      commit: 0,
    });
    expect(leader.role).toBe("leader");
    expect(leader.terms).toEqual(before);
  });
});
