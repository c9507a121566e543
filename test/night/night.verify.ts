/** The night, for NIGHT_SECONDS on each store, or on NIGHT_STORE. */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { STORES } from "../addons/hocuspocus/fleet.ts";
import { firstSeed, report } from "../support/measure.ts";
import { withoutBrokers } from "../support/redis.ts";
import { RUNTIMES } from "../support/runtimes.ts";
import { runNight } from "./night.ts";

const SECONDS = Number(process.env["NIGHT_SECONDS"] ?? 1_200);
const only = process.env["NIGHT_STORE"];

describe.skipIf(withoutBrokers)("the night", () => {
  for (const [at, store] of (only === undefined ? STORES : [only]).entries()) {
    test(`on the store '${store}', nothing leaks, and no reader has an untold gap`, async () => {
      const seed = firstSeed(1), steady = process.env["NIGHT_RUNTIME"] ?? RUNTIMES[(seed + at) % 3];
      const { figures, faults } = await runNight(store, steady, seed, SECONDS);
      report(`night on ${store}`, { seed, steady, ...figures });
      expect(faults.slice(0, 30).map((fault) => `seed ${seed}, with ${steady}: ${fault}`)).toEqual([]);
      expect(figures.visits).toBeGreaterThanOrEqual(SECONDS / 1_200 * 50_000);
      expect(Math.min(figures.deploy, figures.kill, figures.tunnel, figures.edits, figures.messages))
        .toBeGreaterThan(0);
      expect(figures.failover).toBe(store === "engine" ? 1 : 0);
    }, (SECONDS * 1.25 + 500) * 1_000);
  }
});
