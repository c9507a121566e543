import { expect, test } from "bun:test";
import { PacedCalls } from "../../src/lib/paced_calls.ts";
import { SimClock } from "../support/sim_clock.ts";

test("after stop(), no call waits for a later turn", async () => {
  const clock = new SimClock();
  let count = 0;
  // Each call takes 100 ms.
  const calls = new PacedCalls({ now: () => 100 * count, timer: (ms, fire) => clock.timer(ms, fire) });
  const add = () => calls.add("group", { run: () => void count++, bytes: 0, deadline: Infinity });
  const outcomes = [add(), add()];
  calls.stop();
  outcomes.push(add());
  await clock.advance(10);
  expect([await Promise.all(outcomes), count]).toEqual([["called", "stopped", "stopped"], 1]);
});
