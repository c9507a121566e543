import { describe, expect, test } from "bun:test";
import { type Job, PacedJobs } from "../../src/lib/paced_jobs.ts";
import { SimClock } from "../support/sim_clock.ts";

/** Runs jobs with the given step costs, and returns the names of the jobs that had a step in each turn. */
function turnsOf(turnBudget: number, costs: Record<string, number[]>): string[] {
  const timers: (() => void)[] = [];
  const jobs = new PacedJobs({
    timer(_ms, fire) {
      timers.push(fire);
      return { cancel() {} };
    },
  }, turnBudget);
  const turns = [""];
  function* job(name: string, steps: number[]): Job {
    for (const cost of steps) {
      turns[turns.length - 1] += name;
      yield cost;
    }
  }
  for (const [name, steps] of Object.entries(costs)) jobs.run(job(name, steps));
  for (const fire of timers) {
    turns.push("");
    fire();
  }
  return turns;
}

describe("PacedJobs", () => {
  test("all jobs share the budget of a turn, and a short job does not wait for the end of a long one", () => {
    expect(turnsOf(3, { a: [1, 1, 1, 1, 1, 1, 1], b: [1] })).toEqual(["aaa", "aba", "aa", ""]);
  });

  test("a step that costs more than the budget ends its turn", () => {
    expect(turnsOf(3, { a: [9, 9] })).toEqual(["a", "a", ""]);
  });

  test("the calls of one group run in order, and take turns with other groups", async () => {
    const clock = new SimClock();
    const jobs = new PacedJobs(clock, 1);
    const order: string[] = [];
    const calls = ["a1", "a2", "a3", "a4", "b1", "b2"].map((name) =>
      jobs.call(() => {
        order.push(name);
        if (name === "a2") throw new Error("a failed call does not end its group");
        return { result: name, cost: 1 };
      }, name[0]).catch(() => "failed")
    );
    await clock.advance(100);
    expect(order).toEqual(["a1", "a2", "b1", "a3", "b2", "a4"]);
    expect(await Promise.all(calls)).toEqual(["a1", "failed", "a3", "a4", "b1", "b2"]);
  });

  test("steps without a cost start no timer", () => {
    expect(turnsOf(1, { a: [0, 0], b: [0] })).toEqual(["aab"]);
  });
});
