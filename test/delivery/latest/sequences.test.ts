import { describe, expect, test } from "bun:test";
import { firstSeed } from "../../support/measure.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { runSequence } from "./sequence.ts";

describe.skipIf(withoutBrokers)("latest values", () => {
  for (const store of ["the embedded store", "Redis"]) {
    test(`end as the newest on every client, and none goes back, with ${store}`, async () => {
      await using redis = await someRedis();
      for (let seed = firstSeed(1), end = seed + scale(1, 15); seed < end; seed++) {
        const { published } = await runSequence(seed, {
          engine: store === "Redis" ? redis.url : undefined,
          steps: scale(6, 12),
        });
        expect(published).toBeGreaterThan(100);
      }
    }, scale(120_000, 1_200_000));
  }
});
