import { describe, expect, test } from "bun:test";
import { sleep } from "../../src/lib/clock.ts";
import { Slots } from "../../src/lib/semaphore.ts";
import { SimClock } from "../support/sim_clock.ts";

/**
 * Runs tasks of 10 ms in two slots per key, and returns how each ended. A task's key is the first letter of its name.
 * A task whose name ends with "!" takes both slots.
 */
async function endsOf(names: string[], failing?: string): Promise<string[]> {
  const clock = new SimClock();
  const slots = new Slots(2);
  const startedAt = clock.now();
  const ends = names.map(async (name) => {
    const result = await slots.run(name.charAt(0), name.endsWith("!") ? 2 : 1, async () => {
      await sleep(clock, 10);
      if (name === failing) throw new Error(`${name} failed`);
      return name;
    }).catch(({ message }) => message);
    return `${result} at ${clock.now() - startedAt}`;
  });
  await clock.advance(100);
  return await Promise.all(ends);
}

describe("Slots", () => {
  test("each key has its own slots, and its further tasks wait in order", async () => {
    expect(await endsOf(["a1", "a2", "a3", "a4", "a5", "b1"]))
      .toEqual(["a1 at 10", "a2 at 10", "a3 at 20", "a4 at 20", "a5 at 30", "b1 at 10"]);
  });

  test("a task waits until enough slots are free, and smaller tasks do not overtake it", async () => {
    expect(await endsOf(["a1", "a2!", "a3", "a4"])).toEqual([
      "a1 at 10",
      "a2! at 20",
      "a3 at 30",
      "a4 at 30",
    ]);
  });

  test("a failed task also fails the waiting tasks of its key, but not the running ones", async () => {
    expect(await endsOf(["a1", "a2", "a3", "b1", "b2", "b3"], "a1"))
      .toEqual(["a1 failed at 10", "a2 at 10", "a1 failed at 10", "b1 at 10", "b2 at 10", "b3 at 20"]);
  });
});
