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

// The timer is set after the first round of 5 ms, so the measured time of the other work is that much too short.
test.each([[0, 10], [50, 45], [500, 100]])(
  "if other work takes %d ms in each turn, the waiting calls get %d ms",
  async (otherMs, expectedMs) => {
    let now = 0;
    const timers: (() => void)[] = [];
    const calls = new PacedCalls({
      now: () => now,
      timer: (_, fire) => (timers.push(fire), { cancel() {} }),
    });
    for (let count = 0; count < 1_000; count++) {
      void calls.add("group", { run: () => void now++, bytes: 0, deadline: Infinity });
    }
    await Promise.resolve();
    for (let turn = 0; turn < 3; turn++) {
      const startedAt = now += otherMs;
      timers.shift()?.();
      if (turn > 0) expect(now - startedAt).toBe(expectedMs);
    }
  },
);
