import { describe, expect, test } from "bun:test";
import { firstSeed, report } from "../../support/measure.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { runModel } from "./model.ts";
import { EmbeddedSite, RedisSite } from "./sites.ts";

const SEED = firstSeed(94);
const ALL_FAULTS = [
  "reconnect",
  "backend fails",
  "kill",
  "second consumer",
  "poison",
  "backend is busy",
  "deploy",
  "delete",
  "kill all",
  "cut off",
  "chat",
];
const anySteps = (count) => Array.from({ length: count });

describe("consumers hear what has happened, through deploys, crashes and failures of the backend", () => {
  test("on the embedded store", async () => {
    const seeds = scale(1, 200);
    let events = await runModel(EmbeddedSite, SEED, ALL_FAULTS);
    for (let at = 1; at <= seeds; at++) events += await runModel(EmbeddedSite, SEED + at, anySteps(20));
    report("consumer-model-embedded", { seeds, events });
    expect(events).toBeGreaterThan(50 * seeds);
  }, scale(120_000, 1_800_000));

  test.skipIf(withoutBrokers)("in Redis", async () => {
    const rounds = scale(0, 10);
    let events = await runModel(RedisSite, SEED, ALL_FAULTS);
    for (let round = 0; round < rounds; round++) {
      const runs = [1, 2, 3].map((at) => runModel(RedisSite, SEED + 3 * round + at, anySteps(20)));
      for (const count of await Promise.all(runs)) events += count;
    }
    report("consumer-model-redis", { seeds: 3 * rounds + 1, events });
    expect(events).toBeGreaterThan(30);
  }, scale(120_000, 1_800_000));
});
