/** What readers learn when Redis has lost or evicted keys, and that they learn nothing otherwise. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eraOf } from "../../../src/lib/offset.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import {
  asGuideUser,
  askRedis,
  guideUser,
  type Redis,
  startRedis,
  withoutBrokers,
} from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { append, read as readNow, TEXT, textsOf } from "../log/store_suite.ts";
import { openRedisStores } from "./stores.ts";

const read = (store, name, query = {}) => readNow(store, name, { ...query, awaitsLossCheck: true });

describe.skipIf(withoutBrokers)("losses in Redis", () => {
  let redis: Redis, folder: string;
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "redis-"));
    redis = await startRedis(undefined, [
      "--dir",
      folder,
      "--maxmemory-policy",
      "volatile-lru",
      ...guideUser(),
    ]);
  });
  afterAll(async () => {
    await redis[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true });
  });
  const ask = (...words: string[]) => askRedis(redis.url, ...words);
  const keysLike = (pattern: string) => ask("KEYS", pattern) as Promise<string[]>;
  const open = (clusterName: string, url = asGuideUser(redis.url)) => openRedisStores(url, { clusterName });
  const startNode = () =>
    LogNodes.start(1, {
      raft: false,
      bootstrapExpect: undefined,
      logs: { store: asGuideUser(redis.url) },
      channels: { "*": { history: { ageMs: 600_000 } } },
    });
  async function restore(fixture) {
    const dumps = JSON.parse(readFileSync(new URL(`fixtures/${fixture}.json`, import.meta.url), "utf8"));
    for (const [key, dump] of Object.entries<string>(dumps)) {
      await askRedis(redis.url, "RESTORE", key, "0", Buffer.from(dump, "base64"));
    }
  }
  async function evictAll(): Promise<void> {
    await ask("CONFIG", "SET", "maxmemory", "1");
    await until("the evictions", async () => String(await ask("INFO", "keyspace")).includes("expires=0"));
    await ask("CONFIG", "SET", "maxmemory", "0");
  }

  test("without INFO, deploys keep the generation and the era, and a restart between two of them changes both", async () => {
    const deploy = async () => {
      await using stores = await open("deploys");
      const { generation } = await read(stores.b, "log");
      return [eraOf((await append(stores.a, "log", ["x"])).offset), generation];
    };
    const first = await deploy();
    await ask("SAVE");
    expect([await deploy(), await deploy()]).toEqual([first, first]);
    await redis.server.restart();
    const second = await deploy();
    expect(second.filter((each) => first.includes(each))).toEqual([]);
    expect(await deploy()).toEqual(second);
  });

  test("without INFO, a new node keeps the generation that began when Redis was emptied", async () => {
    await using stores = await open("emptied");
    await append(stores.a, "log", ["x"]);
    await ask("FLUSHALL");
    const { generation } = await read(stores.a, "log");
    expect((await read(stores.b, "log")).generation).toBe(generation);
  });

  test("without INFO, lost connections begin a new era, and are no loss", async () => {
    await using stores = await open("connections");
    const { a, b } = stores, before = await append(a, "log", ["x"]), { generation } = await read(b, "log");
    await ask("CLIENT", "KILL", "USER", "app");
    const after = await Promise.all([a, b].map(async (store) => (await read(store, "log")).generation));
    expect(after).toEqual([generation, generation]);
    expect(eraOf((await append(a, "log", ["y"])).offset)).toBeGreaterThan(eraOf(before.offset));
  });

  test("nodes with and without INFO agree on the generation", async () => {
    await using blind = await open("mixed");
    await using seeing = await open("mixed", redis.url);
    const found: number[] = [];
    for (const store of [seeing.a, blind.a, seeing.a, blind.b, seeing.b, blind.a]) {
      await append(store, "log", ["x"]);
      found.push((await read(store, "log")).generation);
    }
    expect(new Set(found.slice(1)).size).toBe(1);
  });

  test.each(["with", "without"])(
    "%s INFO, data that go back or vanish on an open connection change the generation",
    async (way) => {
      await using stores = await open(way, way === "with" ? redis.url : undefined);
      const { a, b } = stores, generations = [(await read(a, "log")).generation];
      await append(a, "log", ["kept"]);
      const keys = await keysLike(`flotilla:${way}:logs:*`);
      for (const key of keys) await ask("COPY", key, `copy:${key}`);
      const lost = await append(a, "log", ["lost"]);
      for (const key of keys) await ask("RENAME", `copy:${key}`, key);
      expect(eraOf((await append(a, "log", ["new"])).offset)).toBeGreaterThan(eraOf(lost.offset));
      generations.push((await read(a, "log")).generation);
      await ask("FLUSHALL");
      await read(b, "log");
      generations.push((await read(a, "log")).generation);
      expect([new Set(generations).size, (await read(b, "log")).generation]).toEqual([3, generations[2]]);
    },
  );

  test("a stamp of format 1 opens, and loses its old fence", async () => {
    await restore("stamp-1");
    const stamps = async () => String(await ask("MGET", ...await keysLike("flotilla:stamp-1:*:stamp")));
    expect(await stamps()).toContain("departed");
    await using stores = await open("stamp-1");
    expect(textsOf(await read(stores.a, "log"))).toEqual(["kept"]);
    expect(await stamps()).not.toContain("departed");
  });

  test("boundaries of format 1 open with their result, and the next one awaits the writers of format 1", async () => {
    await restore("boundaries-1");
    await using stores = await open("boundaries-1", redis.url);
    const slice = await readNow(stores.a, "log");
    expect([textsOf(slice), slice.generation, slice.eraFloor, slice.isCheckingLoss])
      .toEqual([["kept"], 179903696062697, 1842213847681822, true]);
    const [leases] = await keysLike("flotilla:boundaries-1:*:writers:1");
    await until("the leases of the new stores", async () => await ask("HLEN", leases) === 4);
  });

  test("a head with a digest of format 1 opens, hides its surplus, and goes on", async () => {
    await restore("digest-1");
    await using stores = await open("digest-1");
    const more = (sequence) => ({
      settings: { ...TEXT, retain: { entries: 10 } },
      producer: { id: "p", epoch: 0, sequence, previous: -1, checksum: 0 },
    });
    expect((await append(stores.a, "/room", ["12"], more(12))).outcome).toBe("duplicate");
    // This forgets the producer, whose last write is old.
    expect(textsOf(await read(stores.a, "/room"))).toEqual(numbers(3, 13));
    for (const sequence of [13, 14]) await append(stores.a, "/room", [`${sequence}`], more(sequence));
    expect(textsOf(await read(stores.b, "/room"))).toEqual(numbers(5, 15));
  });

  test("a history with a checkpoint of format 1 forgets its old producers, and loses nothing", async () => {
    await restore("checkpoint-1");
    await using stores = await open("checkpoint-1");
    const [head] = await keysLike("flotilla:checkpoint-1:*:head:/room");
    const marks = () => ask("HKEYS", head.replace("head:", "producers:"));
    const setTimes = (lastTime) =>
      ask(
        "EVAL",
        `local head = cmsgpack.unpack(redis.call('GET', KEYS[1]))
        head.lastTime, head.checkpoint1[1], head.digest1 = ${lastTime}, 0, nil
        redis.call('SET', KEYS[1], cmsgpack.pack(head))`,
        "1",
        head,
      );
    const repeat = (id) =>
      append(stores.a, "/room", [id], {
        settings: { ...TEXT, retain: { entries: 10 } },
        producer: { id, epoch: 0, sequence: 0, checksum: 0 },
      });
    await setTimes(Date.now());
    await read(stores.a, "/room");
    expect([await marks(), (await repeat("q")).outcome]).toEqual([['"q"'], "duplicate"]);
    const { offset } = await repeat("r");
    await setTimes(0);
    await read(stores.a, "/room");
    expect(await keysLike("flotilla:checkpoint-1:*:[pr][re][oc]*:/room")).toEqual([]);
    expect(eraOf((await repeat("s")).offset)).toBe(eraOf(offset));
    expect([textsOf(await read(stores.b, "/room")), stores.a.redis.warnings]).toEqual([
      ["p", "q", "r", "s"],
      [],
    ]);
  });

  test("a log that lacks any of its keys begins a new era, and tells a reader who has missed entries", async () => {
    await using stores = await open("subsets");
    const { a, b } = stores, kinds = ["head", "entries", "producers", "recency"];
    const settings = { ...TEXT, ttlMs: 600_000 }, producer = { id: "p", epoch: 0, sequence: 0, checksum: 0 };
    for (let subset = 1; subset < 16; subset++) {
      const name = `log-${subset}`, evicted = kinds.filter((_, bit) => subset >> bit & 1);
      const { offset } = await append(a, name, ["seen"], { settings, producer });
      await append(a, name, ["missed"]);
      for (const kind of evicted) await ask("DEL", ...await keysLike(`*:${kind}:${name}`));
      expect(eraOf((await append(a, name, ["new"], { settings })).offset)).toBeGreaterThan(eraOf(offset));
      const slice = await read(b, name, { offset }), whole = await read(b, name);
      expect([evicted, slice.isCompacted, whole.isCompacted, textsOf(slice), slice.info?.entries]).toEqual(
        subset & 3 ? [evicted, true, true, ["new"], 1] : [evicted, false, false, ["missed", "new"], 3],
      );
      await a.write(name, { kind: "trim", offset });
      expect((await read(b, name)).isCompacted).toBe(whole.isCompacted);
      await a.write(name, { kind: "trim", offset: whole.start });
      expect((await read(b, name)).isCompacted).toBe(false);
    }
  });

  test("a client who has missed evicted messages is told each time, and one in another room is not", async () => {
    await using all = await startNode();
    const [cluster] = all.clusters, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const rooms = ["gone", "again", "quiet"].map((name) => record(client.channel(name)));
    for (const { channel } of rooms) await channel.subscribe();
    for (const round of [1, 2]) {
      await leave();
      for (const name of ["gone", "again"]) await cluster.channel(name).publish("missed");
      await evictAll();
      await cluster.channel("again").publish("new");
      comeBack();
      await until(
        "the return",
        () => rooms.every(({ recovered }) => recovered.length > round) && rooms[1].data.length === round,
      );
      expect(rooms.map(({ recovered }) => recovered[round])).toEqual([false, false, true]);
    }
    await leave();
    await cluster.channel("gone").publish("kept");
    comeBack();
    await until("the message", () => rooms[0].data.length > 0 && rooms[0].recovered.length > 3);
    expect([rooms[0].data, rooms[0].recovered.slice(3)]).toEqual([["kept"], [true]]);
    expect(cluster.warnings.join()).toContain("has evicted");
  });

  test("what an eviction has left of a history is erased, and what it has left of a log does not look complete", async () => {
    await using all = await startNode();
    const [cluster] = all.clusters, log = cluster.log("answer");
    await cluster.channel("private").publish("secret");
    await log.create({ ttlMs: 600_000 });
    await log.append("word");
    await log.close();
    await ask("DEL", ...await keysLike("*:head:*private"), ...await keysLike("*:entries:answer"));
    await cluster.channel("private").clearHistory();
    expect(await keysLike("*private")).toEqual([]);
    expect((await failureOf(Array.fromAsync(log.read()))).code).toBe("compacted");
  });
});
