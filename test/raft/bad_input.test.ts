/** Messages from faulty or hostile members: the core ignores or refuses them and never throws. */
import { describe, expect, test } from "bun:test";
import { CONF_STEPS_MAX, POSITION_MAX, TERMS_AHEAD_MAX } from "../../src/raft/core/message_check.ts";
import type { ConfChange, ConfState, Entry, Message, StepResult } from "../../src/raft/core/types.ts";
import { entry, followerOf, leaderOf, Member } from "./members.ts";

const NOTHING = new Uint8Array();
const STRANGER = 77;

/** Returns all member state that a message could change. */
function stateOf(member: Member): unknown {
  const progress = [...member.raw.progress()].map(([id, { match, next, state }]) => [id, match, next, state]);
  return { ...member.raw.status(), terms: member.terms, applied: member.applied.length, progress };
}

/** Passes `message` to the member, checks that the member does not change, and returns the result. */
function stepWithoutEffect(member: Member, message: Message): StepResult {
  const before = stateOf(member);
  const result = member.raw.step(message);
  member.settle();
  expect(stateOf(member)).toEqual(before);
  return result;
}

const APPEND = {
  type: "append",
  from: 2,
  to: 1,
  term: 3,
  index: 3,
  logTerm: 3,
  entries: [],
  commit: 0,
} as const;

describe("wrong terms and indexes", () => {
  test.each([
    ["below 0", -1],
    ["0", 0],
    ["a fraction", 3.5],
    ["NaN", NaN],
    ["infinite", Infinity],
    ["not a safe integer", 2 ** 53],
    ["above the limit", POSITION_MAX + 1],
    ["too far ahead", 3 + TERMS_AHEAD_MAX + 1],
  ])("a message whose term is %s is malformed", (_name, term) => {
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, term })).toBe("malformed");
    expect(stepWithoutEffect(followerOf(2), { type: "heartbeat", from: 2, to: 1, term, commit: 0, round: 0 }))
      .toBe(
        "malformed",
      );
    const vote = {
      type: "vote",
      from: 3,
      to: 1,
      term,
      index: 9,
      logTerm: 1,
      transfer: true,
      commit: 0,
      commitTerm: 0,
    } as const;
    expect(stepWithoutEffect(followerOf(2), vote)).toBe("malformed");
  });

  test.each([["-1", -1], ["1.5", 1.5], ["NaN", NaN], ["more than the limit", POSITION_MAX + 1]])(
    "a message with an index of %s is malformed",
    (_name, index) => {
      expect(stepWithoutEffect(followerOf(2), { ...APPEND, index })).toBe("malformed");
      expect(stepWithoutEffect(followerOf(2), { ...APPEND, commit: index })).toBe("malformed");
    },
  );

  test("a heartbeat commits nothing if its commit index is beyond the end of the log", () => {
    const commit = 900;
    expect(stepWithoutEffect(followerOf(2), { type: "heartbeat", from: 2, to: 1, term: 3, commit, round: 2 }))
      .toBe(
        "taken",
      );
  });
});

describe("wrong entries", () => {
  const wrong: readonly (readonly [string, readonly Entry[]])[] = [
    ["a gap before its entries", [entry(3, 5)]],
    ["a gap between its entries", [entry(3, 4), entry(3, 6)]],
    ["the same entry twice", [entry(3, 4), entry(3, 4)]],
    ["entries whose terms decrease", [entry(3, 4), entry(2, 5)]],
    ["an entry of a later term than the leader's", [entry(4, 4)]],
    ["an entry of an earlier term than the previous entry", [entry(2, 4)]],
    ["an entry with term 0", [entry(0, 4)]],
  ];
  test.each(wrong)("an append with %s is malformed", (_name, entries) => {
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, entries })).toBe("malformed");
  });

  test("an append does not replace committed entries", () => {
    const member = new Member(1, [1, 2, 3], { terms: [1, 2, 3], term: 3, commit: 2 });
    member.receive({ type: "heartbeat", from: 2, term: 3, commit: 2, round: 1 });
    member.receive({ ...APPEND, commit: 3 });
    const entries = [entry(4, 2)];
    // This message would overwrite committed entries. The member keeps its log and answers with its commit
    // index.
    const before = member.terms;
    member.receive({ ...APPEND, term: 4, index: 1, logTerm: 1, entries });
    expect(member.terms).toEqual(before);
  });
});

describe("wrong senders", () => {
  test.each(
    [
      ["append-response", { type: "append-response", index: 3, reject: false, hint: 0, hintTerm: 0 }],
      ["heartbeat-response", { type: "heartbeat-response", round: 1 }],
      ["vote-response", { type: "vote-response", reject: false, commit: 0, commitTerm: 0 }],
      ["pre-vote-response", { type: "pre-vote-response", reject: true, commit: 0, commitTerm: 0 }],
      ["read-index-response", { type: "read-index-response", index: 3, context: 1 }],
    ] as const,
  )("a %s from outside the configuration is refused in every term", (_name, body) => {
    for (const term of [1, 9]) {
      const { leader } = leaderOf(3);
      expect(stepWithoutEffect(leader, { ...body, from: STRANGER, to: 1, term })).toBe("unknown-peer");
    }
  });

  test("a message is malformed if it is for another member, from id 0 or from the receiver itself", () => {
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, to: 2 })).toBe("malformed");
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, from: 0 })).toBe("malformed");
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, from: 1 })).toBe("malformed");
  });

  test("messages from a second leader in the same term are malformed", () => {
    expect(stepWithoutEffect(followerOf(2), { ...APPEND, from: 3, entries: [entry(3, 4)] })).toBe(
      "malformed",
    );
    expect(stepWithoutEffect(followerOf(2), { type: "timeout-now", from: 3, to: 1, term: 3 })).toBe(
      "malformed",
    );
  });

  test("a leader does not advance its commit index for acknowledgements beyond the end of its log", () => {
    const { leader } = leaderOf(3);
    for (const from of [2, 3]) {
      leader.receive({
        type: "append-response",
        from,
        term: 1,
        index: 500,
        reject: false,
        hint: 0,
        hintTerm: 0,
      });
    }
    expect(leader.commit).toBe(0);
  });

  test("a response to a heartbeat that the leader never sent does not confirm a read", () => {
    const { leader } = leaderOf(3);
    leader.receive({
      type: "append-response",
      from: 2,
      term: 1,
      index: 1,
      reject: false,
      hint: 0,
      hintTerm: 0,
    });
    leader.raw.readIndex(5);
    leader.settle();
    leader.raw.step({ type: "heartbeat-response", from: 2, to: 1, term: 1, round: 10_000 });
    expect(leader.raw.ready().readStates).toEqual([]);
    leader.raw.advance();
    leader.raw.step({ type: "heartbeat-response", from: 2, to: 1, term: 1, round: 1 });
    expect(leader.raw.ready().readStates).toEqual([{ index: 1, context: 5 }]);
  });
});

function snapshot(
  changes: Partial<ConfState>,
  index = 9,
  term = 3,
): Extract<Message, { type: "snapshot" }>["snapshot"] {
  const confState = {
    voters: [1, 2, 3],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  return { index, term, confState: { ...confState, ...changes }, data: NOTHING };
}

describe("wrong configurations", () => {
  const changes: readonly (readonly [string, ConfChange])[] = [
    ["an id below 0", { transition: "auto", steps: [{ operation: "add-voter", id: -4 }], context: NOTHING }],
    ["an id that is not an integer", {
      transition: "auto",
      steps: [{ operation: "remove", id: 0.5 }],
      context: NOTHING,
    }],
    [
      "too many steps",
      {
        transition: "implicit",
        steps: new Array(CONF_STEPS_MAX + 1).fill({ operation: "add-learner", id: 5 }),
        context: NOTHING,
      },
    ],
  ];
  test.each(changes)(
    "a configuration change with %s is malformed, whether proposed or replicated",
    (_name, change) => {
      const { leader } = leaderOf(3);
      const before = leader.terms;
      expect(leader.raw.proposeConfChange(change)).toBe("malformed");
      const proposals = [{ type: "conf-change", change }] as const;
      expect(stepWithoutEffect(leader, { type: "propose", from: 2, to: 1, term: 0, proposals })).toBe(
        "malformed",
      );
      expect(leader.terms).toEqual(before);
      const entries = [{ type: "conf-change", term: 3, index: 4, change }] as const;
      expect(stepWithoutEffect(followerOf(2), { ...APPEND, entries })).toBe("malformed");
    },
  );

  test("an invalid configuration change has no effect, even if it is committed", () => {
    const member = followerOf(2);
    const before = member.raw.status().configuration;
    const steps = [1, 2, 3].map((id) => ({ operation: "remove", id }) as const);
    const change: ConfChange = { transition: "explicit", steps, context: NOTHING };
    member.receive({ ...APPEND, entries: [{ type: "conf-change", term: 3, index: 4, change }], commit: 4 });
    expect(member.applied.at(-1)).toMatchObject({ type: "conf-change", index: 4 });
    expect(member.raw.status().configuration).toEqual(before);
  });

  test.each([
    ["without voters", snapshot({ voters: [] })],
    ["with a member that is both voter and learner", snapshot({ learners: [3] })],
    ["with the same voter twice", snapshot({ voters: [1, 1, 2] })],
    ["with a future learner that is not an outgoing voter", snapshot({ learnersNext: [4] })],
    ["with autoLeave but without a joint configuration", snapshot({ autoLeave: true })],
    ["with an id of 0", snapshot({ voters: [0, 1, 2] })],
    ["of a later term than its leader's", snapshot({}, 9, 4)],
    ["with index 0 and term 0", snapshot({}, 0, 0)],
  ])("a snapshot %s is malformed", (_name, of) => {
    expect(stepWithoutEffect(followerOf(2), { type: "snapshot", from: 2, to: 1, term: 3, snapshot: of }))
      .toBe(
        "malformed",
      );
  });

  test("a snapshot changes nothing if this member has already committed all entries that the snapshot covers", () => {
    const old = snapshot({ voters: [1] }, 2, 2);
    expect(stepWithoutEffect(followerOf(2), { type: "snapshot", from: 2, to: 1, term: 3, snapshot: old }))
      .toBe(
        "taken",
      );
  });
});
