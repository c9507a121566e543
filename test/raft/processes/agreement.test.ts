import { describe, expect, test } from "bun:test";
import { agreedLeader, isSettled } from "./agreement.ts";

type View = Exclude<Parameters<typeof agreedLeader>[0][number], undefined>;

const view = (nodeId: string, leaderId: string | null, term: number, commitIndex = 7): View => ({
  nodeId,
  leaderId,
  term,
  commitIndex,
  role: nodeId === leaderId ? "leader" : "follower",
});

describe("agreedLeader()", () => {
  test("agreedLeader() returns the leader that a majority reports in the same term", () => {
    expect(agreedLeader([view("a", "b", 3), view("b", "b", 3), undefined], 3)).toEqual({
      leaderId: "b",
      term: 3,
      agreeing: ["a", "b"],
    });
  });

  test("agreedLeader() ignores a leader that is not recognized by a majority", () => {
    expect(agreedLeader([view("a", null, 3), view("b", "b", 3), undefined], 3)).toBeUndefined();
    expect(agreedLeader([view("a", "a", 3), view("b", "a", 3), undefined, undefined], 4)).toBeUndefined();
  });

  test("agreedLeader() ignores a leader that does not answer", () => {
    expect(agreedLeader([view("a", "c", 3), view("b", "c", 3), undefined], 3)).toBeUndefined();
  });

  test("agreedLeader() does not count nodes that report the same leader in a different term", () => {
    expect(agreedLeader([view("a", "b", 2), view("b", "b", 3), view("c", "b", 2)], 3)).toBeUndefined();
  });

  test("agreedLeader() ignores a deposed leader that still considers itself the leader", () => {
    const views = [view("a", "a", 2), view("b", "b", 3), view("c", "b", 3)];
    expect(agreedLeader(views, 3)).toMatchObject({ leaderId: "b", term: 3 });
  });

  test("agreedLeader() returns undefined if Raft is turned off", () => {
    const off: View = { nodeId: "a", role: null, leaderId: null, term: null, commitIndex: null };
    expect(agreedLeader([off, { ...off, nodeId: "b" }], 2)).toBeUndefined();
  });
});

describe("isSettled()", () => {
  test("isSettled() returns true only if all nodes answer, agree on a leader and have the same commit index", () => {
    const views = [view("a", "b", 3), view("b", "b", 3)];
    expect(isSettled(views)).toBe(true);
    expect(isSettled([...views, undefined])).toBe(false);
    expect(isSettled([...views, view("c", null, 3)])).toBe(false);
    expect(isSettled([...views, view("c", "b", 3, 6)])).toBe(false);
  });
});
