import { expect, test } from "bun:test";
import { sleep } from "../../src/lib/clock.ts";
import { Slots } from "../../src/lib/slots.ts";
import { SimClock } from "../support/sim_clock.ts";

test("Slots starts the tasks of each key in order, whenever an earlier task has succeeded or failed", async () => {
  const clock = new SimClock();
  const slots = new Slots(2);
  const start = clock.now();
  const started: string[] = [];
  const run = (name: string, ms: number) =>
    slots.run(name.charAt(0), async () => {
      started.push(`${name} at ${clock.now() - start}`);
      await sleep(clock, ms);
      if (name === "a1") throw new Error("failed");
      return name;
    }).catch(() => "failed");
  const results = Promise.all([run("a1", 10), run("a2", 30), run("a3", 10), run("a4", 10), run("b1", 10)]);
  await clock.advance(100);
  expect(started).toEqual(["a1 at 0", "a2 at 0", "b1 at 0", "a3 at 10", "a4 at 20"]);
  expect(await results).toEqual(["failed", "a2", "a3", "a4", "b1"]);
});
