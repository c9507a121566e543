import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { Deadlines } from "../../../src/lib/load/deadlines.ts";
import { errorOf } from "../../support/code_of.ts";
import { SimClock } from "../../support/sim_clock.ts";

describe("Deadlines", () => {
  test("each deadline fires once, in order, never early and at most 5 ms late", async () => {
    const clock = new SimClock();
    const fired: { at: number; now: number }[] = [];
    const deadlines = new Deadlines<number>(clock, (at) => fired.push({ at, now: clock.now() }));
    await clock.advance(3.7);
    for (const delayMs of [50, 10, 10.5, 0, 200, 49]) {
      deadlines.add(clock.now() + delayMs, clock.now() + delayMs);
    }
    expect(clock.timers).toBe(1);
    await clock.advance(300);
    expect(fired.map(({ at }) => at - 3.7)).toEqual([0, 10, 10.5, 49, 50, 200]);
    for (const { at, now } of fired) {
      expect(now).toBeGreaterThanOrEqual(at);
      expect(now - at).toBeLessThanOrEqual(5);
    }
    expect(deadlines.size).toBe(0);
    expect(clock.timers).toBe(0);
  });

  test("at most 10,000 deadlines fire in one turn of the event loop", async () => {
    const clock = new SimClock();
    let fired = 0;
    const deadlines = new Deadlines<number>(clock, () => fired++);
    for (let index = 0; index < 25_000; index++) deadlines.add(index, 100);
    await clock.runUntil(() => fired > 0);
    expect(fired).toBe(10_000);
    await clock.runUntil(() => fired === 25_000);
    expect(clock.now()).toBe(100);
  });

  test("cancelled deadlines do not fire, even if thousands are cancelled twice", async () => {
    const clock = new SimClock();
    let fired = 0;
    const deadlines = new Deadlines<number>(clock, () => fired++);
    for (let round = 0; round < 10; round++) {
      const added = Array.from({ length: 2_000 }, (_, index) => deadlines.add(index, clock.now() + 1_000));
      for (const deadline of added.slice(1)) deadlines.cancel(deadline);
      for (const deadline of added.slice(1)) deadlines.cancel(deadline);
      expect(deadlines.size).toBe(round + 1);
    }
    await clock.advance(1_004);
    expect(fired).toBe(10);
    expect(deadlines.size).toBe(0);
    expect(clock.timers).toBe(0);
  });

  test("the callback of a deadline can add and cancel other deadlines", async () => {
    const clock = new SimClock();
    const fired: string[] = [];
    const deadlines = new Deadlines<string>(clock, (name) => {
      fired.push(name);
      if (name !== "first") return;
      deadlines.cancel(second);
      deadlines.add("later", clock.now() + 20);
      deadlines.add("now", clock.now());
    });
    deadlines.add("first", 10);
    const second = deadlines.add("second", 10);
    await clock.advance(100);
    expect(fired).toEqual(["first", "now", "later"]);
    expect(clock.timers).toBe(0);
  });

  test("later deadlines still fire after a callback has thrown an error", async () => {
    const clock = new SimClock();
    const fired: string[] = [];
    const deadlines = new Deadlines<string>(clock, (name) => {
      fired.push(name);
      if (name === "throws") throw new Error("a bug of its owner");
    });
    for (const [at, name] of ["throws", "soon", "later"].entries()) deadlines.add(name, at * 10);
    expect((await errorOf(clock.advance(50))).message).toMatch("a bug of its owner");
    deadlines.add("added after it", 60);
    await clock.advance(100);
    expect(fired).toEqual(["throws", "soon", "later", "added after it"]);
  });

  test("a deadline can exceed the maximum timer delay", async () => {
    const clock = new SimClock();
    let fired = 0;
    const deadlines = new Deadlines<string>(clock, () => fired++);
    deadlines.add("far", 2 ** 33);
    await clock.advance(2 ** 33 - 10);
    expect(fired).toBe(0);
    await clock.advance(20);
    expect(fired).toBe(1);
  });

  test("stop() cancels the timer and returns the values of the pending deadlines, earliest first", async () => {
    const clock = new SimClock();
    const deadlines = new Deadlines<string>(clock, () => {});
    deadlines.add("b", 20);
    deadlines.cancel(deadlines.add("c", 5));
    deadlines.add("a", 10);
    expect(deadlines.stop()).toEqual(["a", "b"]);
    expect(clock.timers).toBe(0);
  });

  test("every deadline fires unless it was cancelled, for random sequences of calls", async () => {
    const step = fc.record({
      delayMs: fc.nat({ max: 100 }),
      cancel: fc.boolean(),
      passMs: fc.nat({ max: 30 }),
    });
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 40 }), async (steps) => {
        const clock = new SimClock();
        const fired: number[] = [];
        const expected: number[] = [];
        const deadlines = new Deadlines<number>(clock, (index) => fired.push(index));
        for (const [index, { delayMs, cancel, passMs }] of steps.entries()) {
          const deadline = deadlines.add(index, clock.now() + delayMs);
          if (cancel) deadlines.cancel(deadline);
          else expected.push(index);
          await clock.advance(passMs);
        }
        await clock.advance(110);
        expect(fired.sort((a, b) => a - b)).toEqual(expected);
      }),
      { numRuns: 50 },
    );
  });
});
