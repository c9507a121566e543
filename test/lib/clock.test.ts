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
