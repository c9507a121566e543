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

test("the waiting calls of one instance do not earn another instance longer turns", async () => {
  let now = 0;
  const timers: (() => void)[] = [];
  const clock = {
    now: () => now,
    timer: (_: number, fire: () => void) => (timers.push(fire), { cancel() {} }),
  };
  for (const calls of [1, 2, 3].map(() => new PacedCalls(clock))) {
    for (let count = 0; count < 5_000; count++) {
      void calls.add("group", { run: () => void now++, bytes: 0, deadline: Infinity });
    }
  }
  await Promise.resolve();
  for (let turn = 0; turn < 20; turn++) {
    const startedAt = ++now;
    for (const fire of timers.splice(0)) fire();
    expect(now - startedAt).toBe(30);
  }
});

test.each([[0, 10], [50, 50], [500, 100]])(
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
