import { describe, expect, test } from "bun:test";
import { type Answer, type Call, checkLinearizable, expectLinearizable, type Operation } from "./checker.ts";

/** An operation. `history()` gives each one its own client. If `returnedAt` is 0, the outcome is unknown. */
type Row = readonly [
  calledAt: number,
  returnedAt: number,
  call: Call,
  answer?: Answer | undefined,
  key?: string,
];

function history(...rows: readonly Row[]): Operation[] {
  return rows.map(([calledAt, returnedAt, call, answer, key = "k"], client) => {
    const unknown = returnedAt === 0;
    return { client, key, call, calledAt, returnedAt: unknown ? undefined : returnedAt, answer };
  });
}

const get: Call = { kind: "get" };
const remove: Call = { kind: "delete" };
const set = (value: string): Call => ({ kind: "set", value });
const compareAndSet = (expected: number, value: string): Call => ({
  kind: "compare-and-set",
  expected,
  value,
});
const found = (value: string, revision?: number): Answer => ({ kind: "found", value, revision });
const done = (revision?: number): Answer => ({ kind: "done", revision });
const conflict = (revision: number): Answer => ({ kind: "conflict", revision });
const absent: Answer = { kind: "not-found" };
const refused: Answer = { kind: "refused" };

const GOOD: Readonly<Record<string, readonly Row[]>> = {
  "no operations": [],
  "a read during a write that returns the old value": [
    [1, 2, set("a"), done(1)],
    [3, 9, set("b"), done(2)],
    [4, 5, get, found("a", 1)],
    [6, 7, get, found("b", 2)],
  ],
  "two concurrent writes whose order only the reads show": [
    [1, 9, set("a"), done()],
    [1, 9, set("b"), done()],
    [2, 3, get, found("b")],
    [4, 5, get, found("a")],
  ],
  "a read that starts when a write returns and does not see it": [
    [1, 5, set("a"), done(1)],
    [5, 6, get, absent],
  ],
  "a write of unknown outcome that never takes effect": [
    [1, 0, set("a")],
    [2, 9, get, absent],
  ],
  "a write of unknown outcome that takes effect late": [
    [1, 0, set("a")],
    [2, 3, set("b"), done(1)],
    [4, 5, get, found("b", 1)],
    [6, 7, get, found("a", 2)],
  ],
  "a write of unknown outcome that only a later revision reveals": [
    [1, 2, set("a"), done(1)],
    [3, 0, set("b")],
    [4, 5, compareAndSet(1, "c"), conflict(2)],
    [6, 7, compareAndSet(2, "d"), done(3)],
  ],
  "a delete of unknown outcome between two reads": [
    [1, 2, set("a"), done(1)],
    [3, 0, remove],
    [4, 5, get, found("a", 1)],
    [6, 7, get, absent],
    [8, 9, compareAndSet(0, "b"), done(3)],
  ],
  "a compare-and-set of unknown outcome after a delete of unknown outcome": [
    [1, 2, set("a"), done(1)],
    [3, 0, remove],
    [4, 0, compareAndSet(0, "b")],
    [5, 6, get, found("b", 3)],
  ],
  "a compare-and-set that fails because of a concurrent write": [
    [1, 2, set("a"), done(1)],
    [3, 9, set("b"), done(2)],
    [4, 8, compareAndSet(1, "c"), conflict(2)],
  ],
  "a delete and two compare-and-sets of a missing key": [
    [1, 2, remove, absent],
    [3, 4, compareAndSet(7, "a"), conflict(0)],
    [5, 6, compareAndSet(7, "b"), absent],
  ],
  "revisions that are shared by two keys": [
    [1, 4, set("a"), done(2)],
    [1, 4, set("b"), done(1), "other"],
    [5, 6, remove, done(3)],
  ],
};

const BAD: Readonly<Record<string, readonly [why: string, ...Row[]]>> = {
  "a stale read": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 4, set("b"), done(2)],
    [5, 6, get, found("a", 1)],
  ],
  "a lost write": [
    "the key is a at revision 1",
    [1, 2, set("a"), done(1)],
    [3, 4, get, absent],
  ],
  "a read of a refused write": [
    "that write did not happen",
    [1, 2, set("a"), refused],
    [3, 4, get, found("a", 1)],
  ],
  "a read of a value that was never written": ["nobody wrote this value to this key", [
    1,
    2,
    get,
    found("a", 1),
  ]],
  "a read of a value that was written to another key": [
    "nobody wrote this value to this key",
    [1, 2, set("a"), done(1), "other"],
    [3, 4, get, found("a", 1)],
  ],
  "a read before the write was called": [
    "had not been called",
    [1, 2, get, found("a", 1)],
    [3, 4, set("a"), done(1)],
  ],
  "a write that is applied twice": [
    "the key is b at revision 2",
    [1, 2, set("a"), done(1)],
    [3, 4, set("b"), done(2)],
    [5, 6, get, found("a", 3)],
  ],
  "a write that is applied twice, which only its revision shows": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 4, get, found("a", 2)],
  ],
  "a read of an older value than the read before it": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 9, set("b"), done(2)],
    [4, 5, get, found("b", 2)],
    [6, 7, get, found("a", 1)],
  ],
  "two successful compare-and-sets that expected the same revision": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 5, compareAndSet(1, "b"), done(2)],
    [3, 5, compareAndSet(1, "c"), done(3)],
  ],
  "two successful creations of the same key": [
    "none of these can be next",
    [1, 5, compareAndSet(0, "b"), done(1)],
    [1, 5, compareAndSet(0, "c"), done(2)],
  ],
  "a compare-and-set that fails although the key has the expected revision": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 4, compareAndSet(1, "b"), conflict(1)],
  ],
  "a compare-and-set that fails with the revision of another key": [
    "two keys have the same revision",
    [1, 2, set("a"), done(1)],
    [1, 0, set("b"), undefined, "other"],
    [3, 4, compareAndSet(0, "c"), conflict(1), "other"],
  ],
  "a write of unknown outcome that is visible first and then not": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 0, set("b")],
    [4, 5, get, found("b", 2)],
    [6, 7, get, found("a", 1)],
  ],
  "a write of unknown outcome that is visible before its call": [
    "had not been called",
    [1, 2, get, found("a", 1)],
    [3, 0, set("a")],
  ],
  "a write of unknown outcome that takes effect twice": [
    "none of these can be next",
    [1, 0, set("a")],
    [2, 3, get, found("a", 1)],
    [4, 5, set("b"), done(2)],
    [6, 7, get, found("a", 3)],
  ],
  "a delete of unknown outcome that takes effect twice": [
    "none of these can be next",
    [1, 2, set("a"), done(1)],
    [3, 0, remove],
    [4, 5, get, absent],
    [6, 7, set("b"), done(3)],
    [8, 9, get, absent],
  ],
  "writes to two keys with the same revision": [
    "two writes have the same revision",
    [1, 2, set("a"), done(1)],
    [3, 4, set("b"), done(1), "other"],
  ],
  "a later write to another key with a lower revision": [
    "revisions contradict time",
    [1, 2, set("a"), done(2)],
    [3, 4, set("b"), done(1), "other"],
  ],
  "a read of a higher revision than that of a write called after the read": [
    "revisions contradict time",
    [1, 9, set("a"), done(2)],
    [2, 3, get, found("a", 2)],
    [4, 5, set("b"), done(1), "other"],
  ],
  "a read that misses a write although a write with a higher revision had returned": [
    "none of these can be next",
    [0, 10, set("a"), done(3)],
    [1, 2, set("b"), done(5), "other"],
    [3, 4, get, absent],
  ],
};

describe("checkLinearizable() accepts", () => {
  test.each(Object.entries(GOOD))("a history with %s is linearizable", (_, rows) => {
    expect(checkLinearizable(history(...rows))).toMatchObject({ ok: true });
  });
});

describe("checkLinearizable() rejects", () => {
  test.each(Object.entries(BAD))("a history with %s is not linearizable", (_, [why, ...rows]) => {
    expect(checkLinearizable(history(...rows as Row[]))).toMatchObject({
      ok: false,
      why: expect.stringContaining(why),
    });
  });
});

describe("the checker", () => {
  test("if a history is not linearizable, the checker shows a possible order and the operations that cannot follow it", () => {
    const verdict = checkLinearizable(history(
      [1, 2, set("a"), done(1)],
      [3, 4.5, set("b"), done(2)],
      [5, 6, get, found("a", 1)],
    ));
    expect(verdict).toEqual({
      ok: false,
      key: "k",
      why: [
        "2 operations can have happened in this order; the last of them:",
        "  client 0, 1 to 2: set a: done at 1",
        "  client 1, 3 to 4.500: set b: done at 2",
        "after them the key is b at revision 2, and none of these can be next:",
        "  client 2, 5 to 6: get: found a at 1",
      ].join("\n"),
    });
  });

  test("expectLinearizable() accepts a linearizable history, and otherwise throws an error with an explanation", () => {
    expect(() => expectLinearizable(history([1, 2, set("a"), done(1)]))).not.toThrow();
    expect(() => expectLinearizable(history([1, 2, get, found("a", 1)]))).toThrow(
      "not linearizable, key k: client 0, 1 to 2: get: found a at 1\nnobody wrote this value to this key",
    );
  });

  test("the checker gives up after the maximum number of search states, and names the key that it was checking", () => {
    const rows = Array.from({ length: 9 }, (_, index): Row => [1, 9, set(`v${index}`), done()]);
    const verdict = checkLinearizable(history(...rows, [10, 11, get, absent]), 20);
    expect(verdict).toEqual({ ok: "gave-up", key: "k", states: 20 });
  });

  test("the checker refuses a history that writes the same value twice", () => {
    const twice = history([1, 2, set("a"), done(1)], [3, 4, set("a"), done(2)]);
    expect(() => checkLinearizable(twice)).toThrow("must not write the value a twice");
  });
});
