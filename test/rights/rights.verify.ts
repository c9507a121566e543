/** The test of rights, with as many seeds as fit into RIGHTS_SECONDS on each store, or on RIGHTS_STORE. */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { STORES } from "../alarms/stores.ts";
import { firstSeed, report } from "../support/measure.ts";
import { withoutBrokers } from "../support/redis.ts";
import { runSequence } from "./sequence.ts";

const SECONDS = Number(process.env["RIGHTS_SECONDS"] ?? 600);
const only = process.env["RIGHTS_STORE"];

describe.skipIf(withoutBrokers)("the test of rights", () => {
  for (const store of only === undefined ? STORES : [only]) {
    test(
      `on the store '${store}', a ban holds, and no late order throws out who was let back in`,
      async () => {
        const seed = firstSeed(1), figures = { seed, seeds: 0, rounds: 0, ordered: 0 };
        for (
          const endsAt = performance.now() + SECONDS * 1_000;
          performance.now() < endsAt;
          figures.seeds++
        ) {
          const { rounds, ordered } = await runSequence(store, seed + figures.seeds);
          figures.rounds += rounds;
          figures.ordered += ordered;
        }
        report(`rights on ${store}`, figures);
        expect(figures.rounds).toBeGreaterThan(0);
      },
      (SECONDS + 600) * 1_000,
    );
  }
});
