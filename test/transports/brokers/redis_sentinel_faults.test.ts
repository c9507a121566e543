/** The transport and the witness behind three sentinels. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { startRedisSentinels, withoutBrokers } from "../../support/redis.ts";
import { PATIENCE_MS, replacesWitness } from "./redis_failover.ts";
import { refusalOf } from "./refusal_of.ts";

describe.skipIf(withoutBrokers)("Redis behind sentinels", () => {
  let redis: Awaited<ReturnType<typeof startRedisSentinels>>;
  beforeAll(async () => {
    redis = await startRedisSentinels();
  }, PATIENCE_MS);
  afterAll(() => redis?.[Symbol.asyncDispose]());

  test.each([
    ["the name of the master", () => redis.url.replace("/main", "/other"), "name of the master"],
    ["the password of the sentinels", () => redis.url.replace("a+b", "wrong"), "sentinel_password"],
    ["the scheme", () => redis.sentinels[0].url, "redis+sentinel://"],
  ])("a node names the remedy if %s is wrong", async (_what, url, remedy) => {
    expect(await refusalOf({ transportType: "redis", redisConnectionString: url() })).toContain(remedy);
  });

  test(
    "nodes and their witness follow the sentinels to a new master, although one sentinel hangs",
    async () => {
      redis.sentinels[0].server.pause();
      await replacesWitness(redis);
    },
    3 * PATIENCE_MS,
  );
});
