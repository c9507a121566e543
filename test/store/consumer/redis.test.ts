/** Consumers while Redis loses data, fills up or fails over, and while the logs move there. */
import { afterAll, describe, expect, test } from "bun:test";
import { Site as MoveSite } from "../move/site.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { numbers } from "../../support/log_nodes.ts";
import { longTest } from "../../support/long_test.ts";
import {
  asGuideUser,
  askRedis,
  guideUser,
  startRedis,
  startRedisCluster,
  withoutBrokers,
} from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { ALL_EVENTS, Backend, RedisSite } from "./sites.ts";

const TEST_MS = 90_000;
const EVENTS = { events: ["message", "online", "offline"] };

afterAll(removeFolders);

describe.skipIf(withoutBrokers)("consumers and the faults of Redis", () => {
  test("an emptied Redis causes a gap, and those who are connected come online again", async () => {
    await using redis = await startRedis(undefined, guideUser());
    await using site = await RedisSite.open(2, 1, {}, { url: asGuideUser(redis.url) });
    const backend = await site.consume(EVENTS);
    site.connect(site.running[1], "ann");
    await backend.heard(1);
    await askRedis(redis.url, "FLUSHALL");
    await site.until("a gap and ann", () => backend.of("gap").length > 0 && backend.of("online").length > 1);
    await site.any.channel("room:1").publish("after");
    await site.until("the message", () => backend.of("message").length > 0);
    await site.pass(site.quietMs);
    expect([...new Set(backend.lines.slice(1))].sort()).toEqual([
      "gap",
      "message room:1 after",
      "online ann",
    ]);
  }, TEST_MS);

  test("a dead consumer gives up half of its backlog before that fills Redis", async () => {
    await using redis = await startRedis();
    await using site = await RedisSite.open(
      1,
      1,
      { channels: { "room:*": { history: { entries: 1 } } } },
      redis,
    );
    const backend = await site.consume(EVENTS, "archive", true);
    const used = async () =>
      Number(/used_memory:(\d+)/.exec(String(await askRedis(redis.url, "INFO", "memory")))[1]);
    const publish = (at) => site.any.channel(`room:${at % 10}`).publish(`${at}`.padEnd(20_000));
    await askRedis(redis.url, "CONFIG", "SET", "maxmemory", "200mb");
    for (const at of numbers(0, 1_000)) await publish(at);
    const maxmemory = Math.round(await used() / 0.95);
    await askRedis(redis.url, "CONFIG", "SET", "maxmemory", String(maxmemory));
    await site.until("a shorter backlog", async () => (await site.any.consumers())[0].backlog.events <= 500);
    await Promise.all(numbers(1_000, 1_020).map(publish));
    backend.isDown = false;
    await site.until("the last message", () => backend.events.some(({ data }) => data?.startsWith("1019 ")));
    await site.until("a gap", () => backend.of("gap").length > 0);
  }, TEST_MS);

  longTest("after a failover in a Redis Cluster, the consumer is told, and ends with the truth", async () => {
    await using redis = await startRedisCluster();
    await using site = await RedisSite.open(2, 1, { peerTimeoutMs: 3_000 }, {
      url: redis.url,
      isGroup: true,
    });
    const backend = await site.consume(EVENTS), users = numbers(0, 40);
    const clients = users.map((userId, at) => site.connect(site.running[at % 2], userId));
    await backend.heard(40);
    const master = await redis.masterOf("{0}");
    let goal;
    await until("the replica to have the presence records", async () => {
      const info = String(await askRedis(master.url, "INFO", "replication"));
      return /,offset=(\d+)/.exec(info)?.[1] >= (goal ??= Number(/master_repl_offset:(\d+)/.exec(info)[1]));
    });
    // The replica misses the next writes, so that the failover loses something.
    await askRedis(master.url, "ACL", "SETUSER", "default", "-psync", "-sync");
    await askRedis(master.url, "CLIENT", "KILL", "TYPE", "replica");
    await Promise.all(users.map((name) => site.any.log(name).append("lost")));
    await redis.kill(master);
    for (const client of clients.slice(20)) client.close();
    await site.until("a gap", () => backend.of("gap").length > 0);
    await Promise.all(users.map((name) => site.any.channel(`room:${name}`).publish(name)));
    const online = () =>
      users.filter((name) => backend.events.findLast(({ userId }) => userId === name).type === "online");
    await site.until("the truth", () => String(online()) === String(users.slice(0, 20)));
    await site.until("the messages", () => backend.of("message").length === 40);
    expect(backend.fault).toBeUndefined();
  }, TEST_MS);

  test("a move to Redis takes along the backlog, who is online, and the ids of messages", async () => {
    await using site = await MoveSite.open(2, {
      users: { leaveDelayMs: 3_000 },
      peerTimeoutMs: 2_000,
      pingIntervalMs: 300,
    });
    const backend = Object.assign(new Backend(), { isDown: true }), seen = new Map();
    const consume = (cluster) =>
      cluster.consume("archive", { events: ALL_EVENTS, channels: ["room:*"] }, (events) => {
        for (const { id, data } of events) if (data !== null) seen.set(data, [...seen.get(data) ?? [], id]);
        backend.handler(events);
      });
    // A failure shortens the batches, so the handler must not run before all early messages wait.
    const first = consume(site.any);
    await first.ready;
    await first.stop();
    const ann = await site.all.client(site.nodes, {}, "ann"), texts = numbers(0, 60);
    await ann.channel("room:0").subscribe();
    const publish = (text) => site.any.channel(`room:${text % 7}`).publish(text, { messageId: text });
    const early = await Promise.all(texts.slice(0, 30).map(publish));
    await Promise.all(site.nodes.map(({ cluster }) => consume(cluster).ready));
    await until("a first delivery", () => seen.size === 30);
    for (const nodeId of ["a", "b"]) {
      await site.restart([nodeId]);
      await consume(site.any).ready;
    }
    const publishing = texts.slice(30).reduce(
      (before, text) => before.then(() => publish(text)),
      Promise.resolve(),
    );
    await Promise.all([site.moved(), publishing]);
    expect(await Promise.all(texts.slice(0, 30).map(publish))).toEqual(early);
    await ann.close();
    backend.isDown = false;
    await until("ann to go offline", () => backend.events.length >= 66, 40_000);
    expect(backend.lines.filter((line) => !line.startsWith("message")).sort()).toEqual(
      [
        "join room:0 ann",
        "leave room:0 ann",
        "occupied room:0",
        "offline ann",
        "online ann",
        "vacated room:0",
      ],
    );
    for (let room = 0; room < 7; room++) {
      expect(
        backend.of("message").filter(({ channel }) => channel === `room:${room}`).map(({ data }) => data),
      )
        .toEqual(texts.filter((text) => text % 7 === room));
    }
    expect([...seen.values()].filter((ids) => new Set(ids).size > 1)).toEqual([]);
  }, TEST_MS);
});
