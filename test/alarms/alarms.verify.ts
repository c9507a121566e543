/** The judge of alarms, with as many seeds as fit into ALARMS_SECONDS on each store, or on ALARMS_STORE. */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { firstSeed, report } from "../support/measure.ts";
import { withoutBrokers } from "../support/redis.ts";
import { runSequence } from "./sequence.ts";
import { STORES } from "./stores.ts";

const SECONDS = Number(process.env["ALARMS_SECONDS"] ?? 600);
const only = process.env["ALARMS_STORE"];
const STEPS = process.env["ALARMS_STEPS"]?.split(",");
const DATA = process.env["ALARMS_DATA"]?.split(",");

describe.skipIf(withoutBrokers)("the judge of alarms", () => {
  for (const store of only === undefined ? STORES : [only]) {
    test(
      `on the store '${store}', what is confirmed is kept, each gap is told, and no graceful step causes an alarm`,
      async () => {
        const seed = firstSeed(1);
        const figures = { seed, seeds: 0, steps: 0 };
        for (
          const endsAt = performance.now() + SECONDS * 1_000;
          performance.now() < endsAt;
          figures.seeds++
        ) {
          const { steps, ...counts } = await runSequence(store, seed + figures.seeds, STEPS, DATA);
          figures.steps += steps.length;
          for (const [name, count] of Object.entries(counts)) figures[name] = (figures[name] ?? 0) + count;
        }
        report(`alarms on ${store}`, figures);
        expect(figures.steps).toBeGreaterThan(0);
      },
      (SECONDS + 600) * 1_000,
    );
  }
});
