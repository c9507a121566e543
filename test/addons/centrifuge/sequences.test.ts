import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { systemClock } from "../../../src/lib/clock.ts";
import { emptyFolder } from "../../support/getting.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { sequences } from "./sequences.ts";
import { connectCommand, rawClient, startSite } from "./site.ts";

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
  await Promise.all([waiting.has(2), away.has(2)]);
  expect([waiting.data, waiting.subscribed.map(({ recovered }) => recovered)]).toEqual([[1, 2], [
    false,
    true,
    true,
  ]]);
  expect([away.data, away.subscribed[1].recovered]).toEqual([[1, 2], false]);
});

test("a client that starts afresh reads its inbox, and nobody else's", async () => {
  await using site = await startSite(1, { users: { history: { entries: 100 } } });
  for (const user of ["ann", "bob"]) await site.clusters[0].user(user).publish(`"for ${user}"`);
  const { client } = await site.visitor("json", site.nodes[0], { channels: {} }).connect();
  expect((await client.history("flotilla:inbox:ann", { limit: -1 })).publications).toMatchObject([{
    data: "for ann",
  }]);
  expect(await client.history("flotilla:inbox:bob", { limit: -1 }).catch(({ code }) => code)).toBe(103);
});

test(
  "a client that ignores a new epoch, as Python's does, recovers the server's subscriptions after a restart",
  async () => {
    await using folder = emptyFolder();
    await using site = await startSite(1, { dataDir: folder.path });
    const [epoch] = (await site.clusters[0].channel("room:1").publish("1")).offset.split("_");
    await site.clusters[0].shutdown();
    const node = await site.add("a"), room = node.cluster.channel("room:1");
    expect((await room.publish("2")).offset).not.toContain(epoch);
    await room.publish("3");
    const { connect } = await connectCommand({ channels: ["room:1"] });
    using client = await rawClient(node);
    client.send({ id: 1, connect: { ...connect, subs: { "room:1": { recover: true, epoch, offset: 2 } } } });
    expect((await client.replyTo(1)).connect.subs["room:1"]).toMatchObject({
      recovered: true,
      publications: [{ data: 3 }],
    });
  },
  20_000,
);
