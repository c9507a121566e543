import { afterAll, beforeAll, describe } from "bun:test";
import { type SomeBroker, someRedis, withoutBrokers } from "../../support/redis.ts";
import { storeSuite } from "../log/store_suite.ts";
import { openRedisStores } from "./stores.ts";

describe.skipIf(withoutBrokers)("logs in Redis", () => {
  let redis: SomeBroker;
  beforeAll(async () => void (redis = await someRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());

  storeSuite("on one server", (bytesMax = Infinity) => openRedisStores(redis.url, { bytesMax }));
  storeSuite(
    "with histories",
    (bytesMax = Infinity) => openRedisStores(redis.url, { bytesMax }),
    "/channels/",
  );
});
