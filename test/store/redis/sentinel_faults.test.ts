import { describe, test } from "bun:test";
import { startRedisSentinels, withoutBrokers } from "../../support/redis.ts";
import { FAILOVER_MS_MAX, survivesFailover } from "./failover.ts";

describe.skipIf(withoutBrokers)("logs in a Redis with sentinels", () => {
  test("appends wait for a promoted replica in order, and readers are told of the lost tail", async () => {
    await using group = await startRedisSentinels();
    await survivesFailover(group);
  }, 2 * FAILOVER_MS_MAX);
});
