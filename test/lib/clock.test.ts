import { describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";

describe("systemClock", () => {
  test("a 0 ms timer fires in a later turn of the event loop, even if the runtime lacks setImmediate", async () => {
    const { setImmediate } = globalThis;
    const fired: string[] = [];
    for (const [name, immediate] of [["with", setImmediate], ["without", undefined]] as const) {
      Object.assign(globalThis, { setImmediate: immediate });
      try {
        systemClock.timer(0, () => void fired.push(`${name}, cancelled`)).cancel();
        const later = new Promise<void>((resolve) => void systemClock.timer(0, resolve))
          .then(() => fired.push(`${name}, later`));
        for (let microtask = 0; microtask < 10; microtask++) await Promise.resolve();
        fired.push(`${name}, now`);
        await later;
      } finally {
        Object.assign(globalThis, { setImmediate });
      }
    }
    expect(fired).toEqual(["with, now", "with, later", "without, now", "without, later"]);
  });
});
