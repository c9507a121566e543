/** Raft paper, section 5.2: leader election. */
import { describe, expect, test } from "bun:test";
import { carry, ELECTION_TICKS, granted, leaderOf, Member, refused } from "./members.ts";

const VOTE = { type: "vote", index: 0, logTerm: 0, transfer: false, commit: 0, commitTerm: 0 } as const;

describe("5.2 leader election", () => {
  test("a member starts as a follower", () => {
    expect(new Member(1, [1, 2, 3], { term: 4 }).role).toBe("follower");
  });

  test("a follower remains a follower while it receives messages from a leader", () => {
    const member = new Member(1, [1, 2, 3]);
    for (let round = 1; round < 50; round++) {
      member.tick(ELECTION_TICKS - 1);
      member.receive({ type: "heartbeat", from: 2, term: 1, commit: 0, round });
    }
    expect({ role: member.role, term: member.term }).toEqual({ role: "follower", term: 1 });
  });

  test("when a learner no longer hears from its leader, it forgets the leader but does not campaign", () => {
    const member = new Member(1, [2, 3, 4], { learners: [1] });
    member.receive({ type: "heartbeat", from: 2, term: 1, commit: 0, round: 1 });
    expect(member.tick(ELECTION_TICKS - 1)).toEqual([]);
    expect(member.raw.status().softState.lead).toBe(2);
    expect(member.tick(1)).toEqual([]);
    expect(member.raw.status().softState).toEqual({ role: "follower", lead: 0 });
  });

  test("a leader sends a heartbeat to every member at each heartbeat interval", () => {
    const { leader } = leaderOf(3, { heartbeatTicks: 2 });
    expect(leader.tick(1)).toEqual([]);
    const sent = leader.tick(1).map(({ type, to }) => `${type} to ${to}`);
    expect(sent).toEqual(["heartbeat to 2", "heartbeat to 3"]);
  });

  test("a follower without a leader starts a new term, votes for itself and asks all other members for their votes", () => {
    const member = new Member(1, [1, 2, 3], { term: 1 });
    const sent = member.tick(ELECTION_TICKS);
    expect({ role: member.role, hardState: member.hardState }).toEqual({
      role: "candidate",
      hardState: { term: 2, vote: 1, commit: 0 },
    });
    expect(sent.map(({ type, to, term }) => `${type} to ${to} in ${term}`)).toEqual([
      "vote to 2 in 2",
      "vote to 3 in 2",
    ]);
  });

  test.each([
    ["that is the only voter becomes leader", 1, 0, "leader"],
    ["with 2 of 3 votes becomes leader", 3, 1, "leader"],
    ["with 1 of 3 votes stays a candidate", 3, 0, "candidate"],
    ["with 3 of 5 votes becomes leader", 5, 2, "leader"],
    ["with 2 of 5 votes stays a candidate", 5, 1, "candidate"],
  ])("a candidate %s", (_name, size, others, role) => {
    const member = new Member(1, Array.from({ length: size }, (_, place) => place + 1));
    member.tick(ELECTION_TICKS);
    for (let from = 2; from <= others + 1; from++) member.receive(granted(from, 1));
    expect(member.role).toBe(role);
  });

  test("a candidate becomes a follower if a majority refuses to vote for it", () => {
    const member = new Member(1, [1, 2, 3, 4, 5]);
    member.tick(ELECTION_TICKS);
    member.receive(refused(2, 1));
    member.receive(refused(3, 1));
    expect(member.role).toBe("candidate");
    member.receive(refused(4, 1));
    expect(member.role).toBe("follower");
  });

  test("repeated votes of the same member count only once", () => {
    const member = new Member(1, [1, 2, 3, 4, 5]);
    member.tick(ELECTION_TICKS);
    for (let again = 0; again < 3; again++) member.receive(granted(2, 1));
    expect(member.role).toBe("candidate");
  });

  test("in each term, a member votes only for the first candidate that asks", () => {
    const voter = new Member(1, [1, 2, 3]);
    expect(voter.receive({ ...VOTE, from: 2, term: 1 })).toMatchObject([{ to: 2, reject: false }]);
    expect(voter.receive({ ...VOTE, from: 3, term: 1 })).toMatchObject([{ to: 3, reject: true }]);
    // If the first candidate repeats its request, the member grants the vote again.
    expect(voter.receive({ ...VOTE, from: 2, term: 1 })).toMatchObject([{ to: 2, reject: false }]);
  });

  test("a member remembers its vote after a restart", () => {
    const voter = new Member(1, [1, 2, 3], { term: 1, vote: 2 });
    expect(voter.receive({ ...VOTE, from: 3, term: 1 })).toMatchObject([{ to: 3, reject: true }]);
  });

  test("a candidate becomes a follower when it receives a message from a leader of its own term", () => {
    const member = new Member(1, [1, 2, 3]);
    member.tick(ELECTION_TICKS);
    member.receive({ type: "heartbeat", from: 3, term: 1, commit: 0, round: 1 });
    expect(member.raw.status().softState).toEqual({ role: "follower", lead: 3 });
  });

  test("a candidate ignores a leader of an older term", () => {
    const member = new Member(1, [1, 2, 3], { term: 4 });
    member.tick(ELECTION_TICKS);
    member.receive({ type: "heartbeat", from: 3, term: 4, commit: 0, round: 1 });
    expect(member.role).toBe("candidate");
  });

  test("if a candidate neither wins nor loses the election, it campaigns again in the next term", () => {
    const member = new Member(1, [1, 2, 3]);
    member.tick(ELECTION_TICKS);
    const sent = member.tick(ELECTION_TICKS);
    expect(member.term).toBe(2);
    expect(sent.map(({ type, term }) => `${type} in ${term}`)).toEqual(["vote in 2", "vote in 2"]);
  });

  test("a member chooses a new election timeout for every election", () => {
    const drawn: number[] = [];
    const member = new Member(1, [1, 2, 3], {
      electionTimeoutTicks: () => {
        drawn.push(ELECTION_TICKS + drawn.length);
        return ELECTION_TICKS + drawn.length - 1;
      },
    });
    for (let election = 0; election < 3; election++) {
      const wait = drawn.at(-1) ?? 0;
      const { term } = member;
      member.tick(wait - 1);
      expect(member.term).toBe(term);
      member.tick(1);
      expect(member.term).toBe(term + 1);
    }
    expect(drawn).toEqual([10, 11, 12, 13]);
  });

  test("staggered election timeouts resolve a split vote", () => {
    const waits = [10, 17, 19];
    const members = [1, 2, 3].map((id) =>
      new Member(id, [1, 2, 3], { electionTimeoutTicks: () => waits[id - 1] ?? 0 })
    );
    // All three members start an election at the same time, and each votes for itself.
    for (const member of members) member.raw.campaign();
    carry(members, []);
    expect(members.map(({ role }) => role)).not.toContain("leader");
    const sent = members.flatMap((member) => member.tick(10));
    carry(members, sent);
    expect(members.map(({ role }) => role)).toEqual(["leader", "follower", "follower"]);
  });
});
