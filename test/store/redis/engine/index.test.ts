/** The index in a real Redis: its script, and what nodes make of a Redis that is emptied, full, stalled or gone. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { INDEX_SHARDS, RedisIndex } from "../../../../src/store/redis/index/redis_index.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { silentLogger } from "../../../../src/lib/logger.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { LOG_SCRIPTS } from "../../../../src/store/redis/logs/scripts.ts";
import { Redis } from "../../../../src/store/redis/redis.ts";
import { FakeSink } from "../../../support/fake_sink.ts";
import { longTest } from "../../../support/long_test.ts";
import { askRedis, startRedis, startRedisCluster, withoutBrokers } from "../../../support/redis.ts";
import { serveNode } from "../../../support/served_node.ts";
import { until } from "../../../support/until.ts";
import { SECRET, Site, WAIT_MS } from "./site.ts";

const TEST_MS = 60_000;
const [A, B, C] = ["a", "b", "c"].map((digit) => digit.repeat(16));
const KEY = (name) => `flotilla:flotilla:index:{10}:${name}:1`;

async function indexOn(held, url, incarnation, secret = SECRET) {
  const options = { clusterName: "flotilla", secret };
  const context = { clock: systemClock, random: systemRandom, logger: silentLogger };
  const redis = new Redis({ url, bytesMax: 1e6, ...options, ...context }, LOG_SCRIPTS);
  held.defer(() => redis.stop());
  await redis.start();
  const index = new RedisIndex(options);
  index.use(redis);
  const shards = await index.open(incarnation);
  const run = (kind, ...names) => shards[0].run(names.map((name) => ({ kind, name })));
  return { index, shards, run, shard: shards[0] };
}

/** Nodes with direct links, so that they stay together while Redis is away. */
async function linked(held, engine, count) {
  const nodes = [];
  while (nodes.length < count) {
    const urls = nodes.map(({ url }) => url), channels = { "room:*": { presence: true } };
    const options = {
      engine,
      secret: SECRET,
      transportType: "ws",
      nodes: urls,
      channels,
      logger: silentLogger,
    };
    nodes.push(held.use(await serveNode({ nodeId: `n${nodes.length}`, ...options })));
  }
  const clusters = nodes.map(({ cluster }) => cluster);
  await until(
    "ready nodes",
    () => clusters.every((node) => node.ready && node.view().nodes.length === count),
    WAIT_MS,
  );
  await filled(clusters);
  return clusters;
}

const filled = (nodes) =>
  until("a filled index", () => nodes.every((node) => node.stats().index.isFilled), WAIT_MS);

async function member(node, id, channel) {
  const sink = new FakeSink(systemClock);
  node.registerConnection(id, { userId: `user ${id}` }, sink);
  await node.channel(channel).add(id);
  return sink;
}

/** Makes a member on `b`, and expects `a` to reach it and an `earlier` one in all ways. */
async function expectReach([a, b], earlier, tag) {
  const later = await member(b, `later ${tag}`, `room:later ${tag}`);
  for (const [sink, id] of [[earlier, `earlier ${tag}`], [later, `later ${tag}`]]) {
    expect(await a.channel(`room:${id}`).publish("room")).toEqual({ connections: 1, unknown: 0 });
    expect(await a.user(`user ${id}`).publish("user")).toEqual({ connections: 1, unknown: 0 });
    expect(await a.routeText(id, "direct")).toBe(true);
    expect(await a.channel(`room:${id}`).members()).toMatchObject([{ connectionId: id }]);
    expect(sink.received).toEqual(["room", "user", "direct"]);
  }
}

describe.skipIf(withoutBrokers)("the index in Redis", () => {
  test("keeps its format, and no name", async () => {
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis()), { index, run } = await indexOn(held, url, A);
    await run("enter", "croom:1");
    await index.attend({ connections: 7, change: 9 }, 0);
    const hash = async (name) => Object.entries(await askRedis(url, "HGETALL", KEY(name))).flat().join(" ");
    expect(await askRedis(url, "HGET", KEY("names"), "UTcGQmhyEEzcY43k")).toBe(`,${A}`);
    expect([await hash("nodes"), await hash("leases")].join()).toMatch(
      /a{16}.* \d{13},.*a{16}.* \d{13},7,9$/,
    );
  });

  test("nodes find each other while the secret changes, and not under another secret", async () => {
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis()), next = SECRET.toUpperCase();
    const [old, both, fresh] = [
      await indexOn(held, url, A),
      await indexOn(held, url, B, [next, SECRET]),
      await indexOn(held, url, C, next),
    ];
    await old.run("enter", "x");
    await fresh.run("enter", "x", "y");
    expect((await both.run("enter", "x", "y", "z")).nodes).toEqual([`,${C},${A}`, `,${C}`, ""]);
    expect([(await old.run("read", "x")).nodes, (await fresh.run("read", "x")).nodes]).toEqual([[`,${B}`], [
      `,${B}`,
    ]]);
    await both.run("leave", "x");
    expect((await old.run("read", "x")).nodes).toEqual([""]);
  });

  test("a sweep removes a dead node's entries, and tells a node that was only away", async () => {
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis());
    const [sweeper, dead, away] = await Promise.all([A, B, C].map((node) => indexOn(held, url, node)));
    const names = Array.from({ length: 2_000 }, (_, at) => `name ${at}`);
    await Promise.all([
      sweeper.run("enter", "name 0"),
      dead.run("enter", ...names),
      away.run("enter", "name 1"),
    ]);
    expect(await sweeper.shard.sweep([A])).toBeUndefined();
    await askRedis(url, "HSET", KEY("nodes"), A, "1", B, "1", C, "1");
    let cursor = await sweeper.shard.sweep([A]);
    expect(await away.run("read", "name 1")).toMatchObject({ isStranger: true, sweeps: 1 });
    expect(await away.run("enter", "name 1")).toMatchObject({ isStranger: true });
    while (cursor !== undefined) cursor = await sweeper.shard.sweep([A], cursor);
    expect(await away.run("read", "name 0")).toMatchObject({ isStranger: false, nodes: [`,${A}`] });
    expect([await askRedis(url, "HLEN", KEY("names")), await askRedis(url, "HEXISTS", KEY("nodes"), B)])
      .toEqual([2, 0]);
  });

  test("nodes reach everybody while Redis is emptied, full, stalled and restarted", async () => {
    await using held = new AsyncDisposableStack();
    const redis = held.use(await startRedis()), { url } = redis, nodes = await linked(held, url, 3);
    const faults = {
      emptied: [() => askRedis(url, "FLUSHALL"), () => {}],
      full: [
        () => askRedis(url, "CONFIG", "SET", "maxmemory", "1"),
        () => askRedis(url, "CONFIG", "SET", "maxmemory", "0"),
      ],
      stalled: [() => askRedis(url, "CLIENT", "PAUSE", "1500"), () => {}],
      restarted: [() => redis.server.restart(), () => {}],
    };
    for (const [tag, [begin, end]] of Object.entries(faults)) {
      const earlier = await member(nodes[1], `earlier ${tag}`, `room:earlier ${tag}`);
      await begin();
      await expectReach(nodes, earlier, tag);
      await end();
      await filled(nodes);
    }
    // The third node has had no part in any of this.
    await until("a node without names", () => nodes[2].stats().index.names === 0, WAIT_MS);
    await until("the counts", () => nodes[2].view().connections.total === 8, WAIT_MS);
  }, TEST_MS);

  test("a guest finds what it sends to, and nodes that stop leave nothing in the index", async () => {
    await using redis = await startRedis();
    await using site = new Site(redis.url, {
      clusterName: "flotilla",
      channels: { "room:*": { presence: true } },
    });
    const [a, b] = await site.ready(2), earlier = await member(b, "earlier 1", "room:earlier 1");
    for (let at = 0; at < 300; at++) {
      a.registerConnection(`${at}`, { userId: `${at}` }, new FakeSink(systemClock));
    }
    const guest = await site.start({ guest: true });
    await expectReach([guest, b], earlier, "1");
    expect(guest.stats().index.names).toBeLessThan(10);
    await until("the guest's count", () => guest.view().connections.total === 302, WAIT_MS);
    await Promise.all(site.nodes.map((node) => node.shutdown({ force: true })));
    expect(await askRedis(redis.url, "EXISTS", KEY("names"), KEY("nodes"), KEY("leases"))).toBe(0);
  }, TEST_MS);

  longTest("in a Redis Cluster, the shards are spread evenly, and a killed master loses nobody", async () => {
    await using held = new AsyncDisposableStack();
    const group = held.use(await startRedisCluster()), nodes = await linked(held, group.url, 2);
    const masters = group.servers.slice(0, 3), ids = Array.from({ length: 30 }, (_, at) => `${at}`);
    for (const { url } of masters) {
      expect(Math.abs((await askRedis(url, "KEYS", "*:index:*:nodes:1")).length - INDEX_SHARDS / 3))
        .toBeLessThan(2);
    }
    await askRedis(masters[1].url, "ACL", "SETUSER", "default", "-psync", "-sync");
    await askRedis(masters[1].url, "CLIENT", "KILL", "TYPE", "replica");
    const earlier = await Promise.all(
      ids.map((id) => member(nodes[1], `earlier ${id}`, `room:earlier ${id}`)),
    );
    await group.kill(masters[1]);
    for (const id of ids) await sleep(100).then(() => expectReach(nodes, earlier[id], id));
    await filled(nodes);
  }, TEST_MS);
});
