/** The test of sequences, with as many seeds as fit into DOCUMENTS_SECONDS on each store, or on DOCUMENTS_STORE. */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { firstSeed, report } from "../../support/measure.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { STORES } from "./fleet.ts";
import { runSequence } from "./sequences.ts";

const SECONDS = Number(process.env["DOCUMENTS_SECONDS"] ?? 600);
const only = process.env["DOCUMENTS_STORE"];

describe.skipIf(withoutBrokers)("the test of sequences for documents", () => {
  for (const store of only === undefined ? STORES : [only]) {
    test(
      `on the store '${store}', all copies agree, and have each edit that was shown as saved`,
      async () => {
        const seed = firstSeed(1),
          figures = { seed, seeds: 0, steps: 0, saved: 0, pastes: 0, trimmed: 0, refusals: 0 };
        for (
          const endsAt = performance.now() + SECONDS * 1_000;
          performance.now() < endsAt;
          figures.seeds++
        ) {
          const counts = await runSequence(store, seed + figures.seeds);
          for (const [name, count] of Object.entries(counts)) figures[name] += count;
        }
        report(`documents on ${store}`, figures);
        expect(Math.min(figures.saved, figures.pastes, figures.trimmed)).toBeGreaterThan(0);
      },
      (SECONDS + 600) * 1_000,
    );
  }
});
