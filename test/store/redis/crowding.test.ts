/** One room cannot fill Redis. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { errorOf } from "../../support/code_of.ts";
import { LogNodes, record } from "../../support/log_nodes.ts";
import { longTest } from "../../support/long_test.ts";
import { report } from "../../support/measure.ts";
import { asGuideUser, askRedis, guideUser, startRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { replicate, startServer } from "./replicated.ts";

const MIB = 1_048_576, WAIT_MS = 30_000;
const HISTORY = { entries: 100_000, ageMs: 86_400_000 };

async function start(held, policy, maxmemory, hasInfo = true) {
  const limits = ["--maxmemory", `${maxmemory}`, "--maxmemory-policy", policy];
  const redis = held.use(await startRedis(undefined, [...limits, ...guideUser()]));
  const all = held.use(
    await LogNodes.start(2, {
      engine: hasInfo ? redis.url : asGuideUser(redis.url),
      nodes: undefined,
      bootstrapExpect: undefined,
      channels: { "*": { history: HISTORY } },
      users: { history: HISTORY },
    }),
  );
  const [{ cluster }] = all.nodes;
  const bytesOf = async (name) =>
    (await cluster.node.logs.store.read(`/channels/${name}`, {
      direction: "forward",
      limit: 0,
      bytesMax: 0,
      isFresh: true,
    })).info.bytes;
  const used = async () =>
    Number(/used_memory:(\d+)/.exec(String(await askRedis(redis.url, "INFO", "memory")))[1]);
  const fill = async (write, count) => {
    for (let done = 0; done < count; done++) await write("x".repeat(MIB / 4));
  };
  return { redis, all, cluster, bytesOf, used, fill };
}

/** One client floods a room at the default limits, with long and short messages, while another room chats. */
async function flood(policy, seconds) {
  await using held = new AsyncDisposableStack();
  const { redis, all, cluster, bytesOf } = await start(held, policy, 64 * MIB);
  let consumed = 0;
  await cluster.consume("backend", { events: ["message"] }, (events) => {
    consumed += events.filter(({ channel }) => channel === "chat").length;
  }).ready;
  // The backlog of a backend that is down gets a copy of the flood.
  await cluster.consume("down", { events: ["message"] }, () => Promise.reject(new Error("down"))).ready;
  const hog = (await all.client(all.nodes[0])).channel("hog"), ann = await all.client(all.nodes[1]);
  const seen = record((await all.client(all.nodes[0])).channel("chat")), sent = [];
  await seen.channel.subscribe();
  await cluster.user("bob").publish("unread");
  const endsAt = performance.now() + seconds * 1_000;
  let floodedBytes = 0;
  const flooding = Array.from({ length: 8 }, async () => {
    while (performance.now() < endsAt) {
      const size = [1_000_000, 20_000][Math.floor((endsAt - performance.now()) / (seconds * 250)) % 2];
      await hog.publish("x".repeat(size)).then(() => floodedBytes += size, () => {});
    }
  });
  const refusals = [];
  while (performance.now() < endsAt) {
    sent.push(`${sent.length}`);
    await ann.channel("chat").publish(sent.at(-1)).catch(({ code }) => refusals.push(code));
    await sleep(150);
  }
  await Promise.all(flooding);
  expect(refusals).toEqual([]);
  await until("the chat", () => seen.data.length >= sent.length && consumed >= sent.length, WAIT_MS);
  const textsOf = async (audience) => (await audience.history({ last: 1_000 })).map(({ data }) => data);
  expect([seen.data, await textsOf(cluster.channel("chat")), seen.recovered]).toEqual([sent, sent, [false]]);
  expect(await textsOf(cluster.user("bob"))).toEqual(["unread"]);
  expect(String(await askRedis(redis.url, "INFO", "stats"))).toContain("evicted_keys:0");
  expect(floodedBytes).toBeGreaterThan(await bytesOf("hog"));
  expect(cluster.warnings.join()).toContain("have dropped their oldest messages");
  report(`flood with ${policy}`, { seconds, floodedBytes, chat: sent.length });
}

describe.skipIf(withoutBrokers)("a Redis that is nearly full", () => {
  for (const policy of ["noeviction", "volatile-lru"]) {
    longTest(`loses no message of other rooms to a flood of one client, with ${policy}`, async () => {
      await flood(policy, scale(10, 120));
    }, 200_000);
  }

  test("leaves a large history alone below 80%, and then shortens it although it is quiet", async () => {
    await using held = new AsyncDisposableStack();
    const { cluster, bytesOf, used, fill } = await start(held, "noeviction", 80 * MIB);
    await fill((text) => cluster.channel("large").publish(text), 80);
    await fill((text) => cluster.channel("small").publish(text), 8);
    const before = await bytesOf("large");
    expect([before > 20 * MIB, cluster.warnings]).toEqual([true, []]);
    await fill((text) => cluster.log("log").append(text), 120);
    await until("room", async () => await used() < 0.8 * 80 * MIB, WAIT_MS);
    const after = await bytesOf("large");
    expect([after < before, after > before / 2, await bytesOf("small") > 2 * MIB]).toEqual([
      true,
      true,
      true,
    ]);
    expect((await cluster.log("log").info()).entries).toBe(120);
  }, 60_000);

  test.each([[60, 250_000], [400, 40_000], [40, 900_000]])(
    "shortens the largest of %d rooms with messages of %d bytes until it is below 80 percent",
    async (rooms, size) => {
      await using held = new AsyncDisposableStack();
      const { redis, cluster, bytesOf, used } = await start(held, "noeviction", 0);
      await cluster.channel("chat").publish("x".repeat(20_000));
      await cluster.user("bob").publish("unread");
      for (let at = 0; at * size < 32e6; at++) {
        await cluster.channel(`hog-${at % rooms}`).publish("x".repeat(size));
      }
      const maxmemory = await used() - MIB;
      await askRedis(redis.url, "CONFIG", "SET", "maxmemory", String(maxmemory));
      await until("room", async () => await used() < 0.8 * maxmemory, WAIT_MS);
      await cluster.channel("chat").publish("after");
      const kept = (await cluster.histories({ prefix: "hog-", limit: 1_000 })).map(({ bytes }) => bytes);
      expect(kept.reduce((sum, bytes) => sum + bytes)).toBeGreaterThan(12e6);
      expect(await bytesOf("chat")).toBeGreaterThan(20_000);
      expect(await cluster.user("bob").history({ last: 1 })).toMatchObject([{ data: "unread" }]);
    },
    60_000,
  );

  test("refuses no message while one client floods many rooms", async () => {
    await using held = new AsyncDisposableStack();
    const { all, cluster } = await start(held, "noeviction", 40 * MIB);
    const hog = await all.client(all.nodes[1]);
    for (let at = 0; at < 400; at++) {
      await hog.channel(`hog-${at % 30}`).publish("x".repeat(150_000));
      await cluster.channel("chat").publish(String(at));
    }
    expect(await cluster.channel("chat").history({ last: 1_000 })).toHaveLength(400);
  }, 60_000);

  test("leaves small histories alone if logs fill it", async () => {
    await using held = new AsyncDisposableStack();
    const { redis, cluster, bytesOf, used, fill } = await start(held, "noeviction", 0);
    await fill((text) => cluster.channel("chat").publish(text), 4);
    await fill((text) => cluster.log("log").append(text), 80);
    await askRedis(redis.url, "CONFIG", "SET", "maxmemory", String(Math.round(await used() / 0.9)));
    await until("the warning", () => cluster.warnings.length > 0, WAIT_MS);
    await cluster.node.logs.archive.relieve();
    expect(await bytesOf("chat")).toBeGreaterThan(MIB);
  }, 60_000);

  test("keeps all that the application imports quickly, below 80%", async () => {
    await using held = new AsyncDisposableStack();
    const { cluster, bytesOf, fill } = await start(held, "noeviction", 80 * MIB);
    await fill((text) => cluster.channel("large").publish(text, { userId: "ann" }), 160);
    expect([await bytesOf("large") > 40 * MIB, cluster.warnings]).toEqual([true, []]);
  }, 60_000);

  test("is not one whose replica has yet to take its buffer", async () => {
    await using held = new AsyncDisposableStack();
    const { redis, cluster, bytesOf, used, fill } = await start(held, "noeviction", 32 * MIB);
    const replica = await startServer(held);
    await askRedis(redis.url, "CONFIG", "SET", "repl-diskless-sync-delay", "0");
    await replicate(replica, redis);
    replica.server.pause();
    held.defer(() => replica.server.resume());
    while (await used() < 40 * MIB) await askRedis(redis.url, "SET", "other", "x".repeat(MIB / 4));
    await fill((text) => cluster.channel("large").publish(text), 32);
    expect(await bytesOf("large")).toBeGreaterThan(8 * MIB);
  }, 60_000);

  test("without INFO, shortens a history above 16 MiB once it refuses writes", async () => {
    await using held = new AsyncDisposableStack();
    const { cluster, bytesOf, fill } = await start(held, "noeviction", 48 * MIB, false);
    expect((await errorOf(fill((text) => cluster.channel("large").publish(text), 200))).message).toMatch(
      "Redis",
    );
    await until("room", () => cluster.channel("other").publish("hi").then(() => true, () => false), WAIT_MS);
    expect(await bytesOf("large")).toBeGreaterThan(15 * MIB);
  }, 60_000);
});
