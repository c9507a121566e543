import { describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";

describe("systemClock", () => {
  test("a 0 ms timer fires in a later turn of the event loop, unless it is cancelled", async () => {
    const fired: string[] = [];
    systemClock.timer(0, () => void fired.push("cancelled")).cancel();
    const later = new Promise<void>((resolve) => void systemClock.timer(0, resolve)).then(() =>
      fired.push("later")
    );
    for (let microtask = 0; microtask < 10; microtask++) await Promise.resolve();
    fired.push("now");
    await later;
    expect(fired).toEqual(["now", "later"]);
  });
});

test("a timer of hours fires after its whole delay, unless it is cancelled in its last minute", () => {
  const { setTimeout, clearTimeout } = globalThis, pending = new Set(), fired = [];
  let now = 0;
  const advanceTo = (time) => {
    for (const timer of pending) if (timer.at <= time) pending.delete(timer), now = timer.at, timer.fire();
  };
  globalThis.setTimeout = (fire, ms) => [...pending.add({ fire, at: now + ms })].at(-1);
  globalThis.clearTimeout = (timer) => void pending.delete(timer);
  try {
    systemClock.timer(7_212_345, () => fired.push(now));
    const cancelled = systemClock.timer(7_212_345, () => fired.push("cancelled"));
    advanceTo(7_212_344);
    cancelled.cancel();
    advanceTo(Infinity);
  } finally {
    Object.assign(globalThis, { setTimeout, clearTimeout });
  }
  expect(fired).toEqual([7_212_345]);
});
