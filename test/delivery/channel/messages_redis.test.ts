import { afterAll, beforeAll, describe } from "bun:test";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { messagesSuite } from "./messages_suite.ts";

describe.skipIf(withoutBrokers)("in Redis", () => {
  let redis;
  beforeAll(async () => void (redis = await someRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  describe("messages() with history", () => messagesSuite(() => redis.url));
});
