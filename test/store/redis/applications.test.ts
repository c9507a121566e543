import { afterAll, beforeAll, describe } from "bun:test";
import { historySuite } from "../../delivery/channel/history_suite.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { logsSuite } from "../log/logs_suite.ts";

describe.skipIf(withoutBrokers)("in Redis", () => {
  let redis;
  beforeAll(async () => void (redis = await someRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  describe("logs", () => logsSuite(() => redis.url));
  describe("history", () => historySuite(() => redis.url));
});
