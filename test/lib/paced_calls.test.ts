import { expect, test } from "bun:test";
import type { Timer } from "../../src/lib/clock.ts";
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

/** An event loop whose time passes only when a test adds to `time`. */
class ManualLoop {
  time = 0;
  readonly #timers: (() => void)[] = [];

  now(): number {
    return this.time;
  }

  timer(_delayMs: number, fire: () => void): Timer {
    this.#timers.push(fire);
    return { cancel() {} };
  }

  /** Creates a `PacedCalls` with a long backlog. Each call takes `callMs`, and then `microtaskMs` in a microtask. */
  addBacklog({ callMs = 1, microtaskMs = 0 } = {}): void {
    const calls = new PacedCalls(this);
    const run = (): void => {
      this.time += callMs;
      queueMicrotask(() => this.time += microtaskMs);
    };
    for (let count = 0; count < 5_000; count++) {
      void calls.add("group", { run, bytes: 0, deadline: Infinity });
    }
  }

  /** Runs 20 turns with `otherMs` of other work in each. Returns how long the calls took in the last turn. */
  async run(otherMs: number): Promise<number> {
    let startedAt = 0;
    for (let turn = 0; turn < 20; turn++) {
      await Promise.resolve();
      startedAt = this.time += otherMs;
      for (const fire of this.#timers.splice(0)) await Promise.resolve(fire());
    }
    return this.time - startedAt;
  }
}

// The calls get 45 ms instead of 50, because the measurement starts after their first round of 5 ms.
test.each([[0, 10], [50, 45], [500, 100]])(
  "if other work takes %d ms in each turn, the waiting calls get %d ms",
  async (otherMs, expectedMs) => {
    const loop = new ManualLoop();
    loop.addBacklog();
    expect(await loop.run(otherMs)).toBe(expectedMs);
  },
);

test("the short calls of another instance do not count as other work", async () => {
  const loop = new ManualLoop();
  for (let count = 0; count < 3; count++) loop.addBacklog();
  expect(await loop.run(1)).toBe(3 * 10);
});

test("if another instance exceeds its budget, the excess counts as other work", async () => {
  const loop = new ManualLoop();
  loop.addBacklog({ callMs: 80 });
  loop.addBacklog();
  expect(await loop.run(0)).toBe(80 + 65);
});

test("the microtasks of the calls do not count as other work", async () => {
  const loop = new ManualLoop();
  loop.addBacklog({ microtaskMs: 3 });
  expect(await loop.run(1)).toBe(10 * (1 + 3));
});
