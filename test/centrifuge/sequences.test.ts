import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { someRedis, withoutBrokers } from "../support/redis.ts";
import { sequences } from "./sequences.ts";
import { startSite } from "./site.ts";

describe("in the embedded store", () => sequences(() => "embedded"));

describe.skipIf(withoutBrokers)("in Redis", () => {
  let redis;
  beforeAll(async () => void (redis = await someRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  sequences(() => redis.url);
});

test("a client that has waited in an empty room for months still recovers, and one that was away so long does not", async () => {
  let aheadMs = 0;
  await using site = await startSite(1, { clock: { ...systemClock, wallTime: () => Date.now() + aheadMs } });
  const [ann, bob] = await Promise.all(
    ["json", "protobuf"].map((encoding) => site.visitor(encoding, site.nodes[0]).connect()),
  );
  const [waiting, away] = [await ann.join("brief"), await bob.join("brief")],
    room = site.clusters[0].channel("brief");
  bob.client.disconnect();
  aheadMs = 100 * 86_400_000;
  await room.publish("1");
  await waiting.has(1);
  ann.client.disconnect();
  await room.publish("2");
  await Promise.all([ann.connect(), bob.connect()]);
  await Promise.all([waiting.has(2), away.has(2, "subscribed")]);
  expect([waiting.data, waiting.subscribed.map(({ recovered }) => recovered)]).toEqual([[1, 2], [
    false,
    true,
    true,
  ]]);
  expect([away.data, away.subscribed[1].recovered]).toEqual([[], false]);
});
