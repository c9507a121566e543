/** Plain appends, which take the short script. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { countOf, eraOf } from "../../../src/lib/offset.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { LINGER_MS } from "../../../src/store/log/store.ts";
import { bucketOf, bucketPrefix } from "../../../src/store/redis/calls/keys.ts";
import { codeOf } from "../../support/code_of.ts";
import { numbers } from "../../support/log_nodes.ts";
import { longTest } from "../../support/long_test.ts";
import { firstSeed } from "../../support/measure.ts";
import { askRedis, type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { append, read, TEXT, textsOf } from "../log/store_suite.ts";
import { openRedisStores } from "./stores.ts";

const RULES = [
  { ...TEXT, retain: { entries: 40 } },
  { ...TEXT, retain: { entries: 1 } },
  { ...TEXT, retain: { bytes: 300 } },
  { ...TEXT, retain: { entries: 10, ageMs: 600_000 }, ttlMs: 900_000 },
];
const AS_AN_OLDER_RELEASE = `
local packed = redis.call('GET', KEYS[1])
if packed then redis.call('SET', KEYS[1], cmsgpack.pack(cmsgpack.unpack(packed)), 'KEEPTTL') end`;
const ROOMS = numbers(0, 6).map((each) => `/channels/${each}`);

describe.skipIf(withoutBrokers)("the short script", () => {
  let redis: Redis;
  beforeAll(async () => void (redis = await startRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  const ask = (...words: string[]) => askRedis(redis.url, ...words);
  const callsOf = async (command) =>
    Number(new RegExp(`_${command}:calls=(\\d+)`).exec(String(await ask("INFO", "commandstats")))?.[1] ?? 0);

  /** Runs random steps, and returns all that writers, readers and a consumer have seen. */
  async function play(seed, more) {
    const clusterName = crypto.randomUUID();
    await using stores = await openRedisStores(redis.url, { clusterName });
    const random = seededRandom(seed), below = (count) => Math.floor(random.float() * count);
    const seen = [], rules = ROOMS.map((_, at) => RULES[at % RULES.length]), sequences = new Map();
    const keyOf = (kind, name) => `${bucketPrefix(clusterName, bucketOf(name))}${kind}:${name}`;
    const terms = JSON.stringify({ kinds: "md", channels: ["*"], bytesMax: 1e8 });
    if (seed % 2 === 0) await stores.a.write("/consumers/quietly", { kind: "enrol", consumer: "c", terms });
    const publish = async (store, room) => {
      const id = `p${below(3)}`, key = `${room} ${id}`, latest = sequences.get(key) ?? -1;
      // Mostly the next number, but also a repetition or a gap.
      const sequence = Math.max(latest + [1, 1, 1, 1, 1, 1, 0, 2][below(8)], 0);
      if (sequence === latest + 1) sequences.set(key, sequence);
      const { outcome, offset, producer } = await append(store, ROOMS[room], [
        "m".repeat(below(40)) + below(99),
      ], {
        settings: rules[room],
        replacesSettings: true,
        producer: below(3) > 0 || sequence === latest + 1
          ? { id, epoch: 0, sequence, checksum: sequence }
          : undefined,
        once: below(4) === 0 ? { key: `ü${below(500)}`, checksum: 5 } : undefined,
        ...more,
      });
      return [outcome, countOf(offset), producer && { ...producer, offset: countOf(producer.offset) }];
    };
    const look = async (store, name) => {
      const slice = await read(store, name), { info } = slice;
      return [textsOf(slice).map((text) => text.replace(/\d{16}_/g, "")), info?.entries, info?.bytes];
    };
    for (let step = 0; step < 250; step++) {
      const store = below(2) === 0 ? stores.a : stores.b, room = below(ROOMS.length), name = ROOMS[room];
      const kind = below(40);
      if (kind === 0) rules[room] = RULES[below(RULES.length)];
      else if (kind === 1) seen.push((await store.write(name, { kind: "clear" })).deleted);
      else if (kind === 2) {
        const offsets = (await read(store, name)).entries.slice(-2).map(({ offset }) => offset);
        seen.push((await store.write(name, { kind: "erase", offsets })).deleted);
      } else if (kind === 3) {
        await ask("DEL", keyOf(["entries", "producers", "recency", "head"][below(4)], name));
        for (const id of ["p0", "p1", "p2"]) sequences.delete(`${room} ${id}`);
      } else if (kind === 5) await ask("EVAL", AS_AN_OLDER_RELEASE, "1", keyOf("head", name));
      else if (kind === 4) seen.push(await look(store, name));
      else {seen.push(
          await Promise.all(Array.from({ length: 1 + below(12) }, () => publish(store, below(6)))),
        );}
    }
    for (const name of ROOMS) {
      seen.push(await look(stores.b, name));
      const lives = await Promise.all(
        ["head", "entries", "producers"].map((kind) => ask("PTTL", keyOf(kind, name))),
      );
      seen.push(lives.map((ms) => ms < 0 ? ms : ms > 800_000));
      const events = await ask("HVALS", `${bucketPrefix(clusterName, bucketOf(name))}backlogs`) as string[];
      seen.push(events.length);
      if (seed % 2 === 0) expect(events.length).toBeGreaterThan(20);
    }
    return seen;
  }

  test.each(Array.from({ length: scale(4, 100) }, (_, at) => firstSeed(1) + at))(
    "gives writers, readers and consumers what the full script gives, seed %d",
    async (seed) => {
      await ask("CONFIG", "RESETSTAT");
      // A media type changes nothing, but only the full script compares it.
      const expected = await play(seed, { mediaType: "text/plain" });
      expect(await callsOf("mset")).toBe(0);
      expect(await play(seed, {})).toEqual(expected);
      expect(await callsOf("mset")).toBeGreaterThan(100);
    },
  );

  test("an application's log keeps its own settings, and its watchers hear of each append", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, settings = { ...TEXT, ttlMs: 600_000, retain: { entries: 5 } };
    let last;
    await a.write("log", { kind: "create", settings, entries: [] });
    const stop = b.watch("log", async () => last = textsOf(await read(b, "log")).at(-1));
    await ask("CONFIG", "RESETSTAT");
    for (const text of numbers(0, 40)) {
      await append(a, "log", [text]);
      await until("the watcher to hear of it", () => last === text);
    }
    stop();
    const slice = await read(b, "log");
    expect([textsOf(slice), slice.info.ttlMs]).toEqual([numbers(35, 40), 600_000]);
    expect(await callsOf("mset")).toBeGreaterThan(30);
    await a.write("log", { kind: "append", entries: [], close: { failure: null } });
    expect((await append(a, "log", ["late"])).outcome).toBe("closed");
  });

  test("a producer's new epoch begins at its first sequence, and fences the earlier one", async () => {
    await using stores = await openRedisStores(redis.url);
    const outcomes = [];
    for (
      const [epoch, sequence] of [[0, 0], [0, 1], [0, 2], [1, 0], [1, 1], [0, 3], [1, 2], [1, 3], [2, 1]]
    ) {
      const producer = { id: "host", epoch, sequence, checksum: 0 };
      outcomes.push((await append(stores.a, "./journal", [`${epoch}.${sequence}`], { producer })).outcome);
    }
    expect(outcomes.filter((outcome) => outcome !== "done")).toEqual(["fenced", "gap"]);
    expect(textsOf(await read(stores.b, "./journal")).join(" ")).toBe("0.0 0.1 0.2 1.0 1.1 1.2 1.3");
  });

  test("appends to many buckets share a call, and a history holds little more than it may", async () => {
    await using stores = await openRedisStores(redis.url, { clusterName: "shared" });
    const names = numbers(0, 100).map((each) => `/channels/${each}`), settings = RULES[0];
    const round = (text) => Promise.all(names.map((name) => append(stores.a, name, [text], { settings })));
    await round("first");
    await stores.a.list({ prefix: "", after: "", limit: 1 });
    await ask("CONFIG", "RESETSTAT");
    for (const text of numbers(0, 120)) await round(text);
    expect(await callsOf("evalsha")).toBeLessThan(120 * 10);
    const key = `${bucketPrefix("shared", bucketOf(names[0]))}entries:${names[0]}`;
    expect(await ask("XLEN", key)).toBeLessThanOrEqual(60);
    expect(textsOf(await read(stores.b, names[0]))).toEqual(numbers(80, 120));
  });

  test("a live reader gets every entry once, although the history keeps few", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, name = ROOMS[0], settings = RULES[1], texts = [];
    let { offset } = await append(a, name, ["first"], { settings });
    for (const text of numbers(0, 100)) {
      await append(a, name, [text], { settings });
      while (Number(text) % 10 === 9 && texts.at(-1) !== text) {
        const { entries, isCompacted } = await read(b, name, { offset, isLive: true });
        expect(isCompacted).toBe(false);
        texts.push(...entries.map(({ bytes }) => fromUtf8(bytes)));
        offset = entries.at(-1).offset;
      }
    }
    expect(texts).toEqual(numbers(0, 100));
  });

  longTest("a live reader that is catching up gets old entries that a burst has just dropped", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, name = ROOMS[0], settings = RULES[0];
    const { offset } = await append(a, name, ["first"], { settings });
    await append(a, name, numbers(0, 39), { settings });
    await sleep(LINGER_MS + 100);
    await Promise.all(numbers(39, 100).map((text) => append(a, name, [text], { settings })));
    const slice = await read(b, name, { offset, isLive: true, limit: 10 });
    expect([slice.isCompacted, textsOf(slice)]).toEqual([false, numbers(0, 10)]);
  });

  longTest(
    "after a pause, a trim copies nothing, and a live reader gets what the latest append has displaced",
    async () => {
      await using stores = await openRedisStores(redis.url, { clusterName: "pausing" });
      const { a, b } = stores, name = ROOMS[0], settings = { ...TEXT, retain: { entries: 80 } };
      const offsets = [];
      for (const text of numbers(0, 95)) offsets.push((await append(a, name, [text], { settings })).offset);
      await sleep(LINGER_MS + 100);
      await append(a, name, ["95"], { settings });
      const prefix = bucketPrefix("pausing", bucketOf(name));
      expect(await askRedis(redis.url, "XLEN", `${prefix}entries:${name}`)).toBe(81);
      expect(await askRedis(redis.url, "EXISTS", `${prefix}dropped:${name}`)).toBe(0);
      const live = await read(b, name, { offset: offsets[14], isLive: true, limit: 1 });
      expect([live.isCompacted, textsOf(live)]).toEqual([false, ["15"]]);
      expect(textsOf(await read(b, name, { limit: 100 }))).toEqual(numbers(16, 96));
    },
  );

  test("a history never expires earlier than its ttlMs after the latest append", async () => {
    await using stores = await openRedisStores(redis.url, { clusterName: "expiring" });
    const name = ROOMS[0], settings = { ...TEXT, ttlMs: 640, retain: { entries: 5 } };
    const key = `${bucketPrefix("expiring", bucketOf(name))}head:${name}`;
    for (let round = 0; round < 60; round++) {
      await append(stores.a, name, ["x"], { settings });
      const [{ time }] = (await read(stores.b, name, { direction: "backward", limit: 1 })).entries;
      expect(await ask("PEXPIRETIME", key)).toBeGreaterThanOrEqual(time + 640);
    }
    await until("the history to expire", async () => (await ask("KEYS", `*expiring*:${name}`)).length <= 1);
    expect((await read(stores.b, name)).info).toBeUndefined();
  });

  test(
    "an append notices that Redis has gone back on the same connection, and no offset is given twice",
    async () => {
      await using stores = await openRedisStores(redis.url, { clusterName: "back" });
      const { a } = stores, name = ROOMS[0];
      for (const text of ["first", "kept"]) await append(a, name, [text]);
      const keys = await ask("KEYS", `${bucketPrefix("back", bucketOf(name))}*`),
        before = await read(a, name);
      for (const key of keys) await ask("COPY", key, `saved:${key}`);
      const lost = await append(a, name, ["lost"]);
      await ask(
        "EVAL",
        "for _, key in ipairs(ARGV) do redis.call('RENAME', 'saved:' .. key, key) end",
        "0",
        ...keys,
      );
      expect(eraOf((await append(a, name, ["in doubt"])).offset)).toBeGreaterThan(eraOf(lost.offset));
      const { generation, eraFloor } = await read(a, name, { awaitsLossCheck: true });
      expect(generation).not.toBe(before.generation);
      // Otherwise its readers would be told of the loss again.
      expect(eraOf((await append(a, name, ["later"])).offset)).toBeGreaterThanOrEqual(eraFloor);
    },
    20_000,
  );

  test("an append is refused while a restore holds the store", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, name = ROOMS[0];
    await append(a, name, ["first"]);
    await b.archive.hold("token");
    expect(await codeOf(append(a, name, ["held"]))).toBe("unavailable");
    await b.archive.release("token");
    await append(a, name, ["last"]);
    expect(textsOf(await read(b, name))).toEqual(["first", "last"]);
  });

  test("works on a provider that refuses keys of several slots without being a Redis Cluster", async () => {
    const relay = net.createServer((near) => {
      const far = net.connect(Number(new URL(redis.url).port), "127.0.0.1").on("error", () => {});
      far.on(
        "data",
        (data) =>
          near.write(
            data.toString("latin1").replace(/-ERR unknown command 'refused'/g, "-CROSSSLOT"),
            "latin1",
          ),
      );
      near.on("error", () => {}).on("close", () => far.destroy()).on("data", (data) => {
        const commands = data.toString("latin1").split(/(?=\*\d+\r\n\$7\r\nEVALSHA)/);
        const isMixed = (command) => new Set(command.match(/logs:\{\d+\}/g)).size > 1;
        far.write(
          commands.map((each) => isMixed(each) ? each.replace("EVALSHA", "refused") : each).join(""),
          "latin1",
        );
      });
    });
    await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
    try {
      await using stores = await openRedisStores(`redis://127.0.0.1:${relay.address().port}`);
      await stores.a.list({ prefix: "", after: "", limit: 1 });
      for (const text of numbers(0, 5)) {
        await Promise.all(ROOMS.map((name) => append(stores.a, name, [text])));
      }
      for (const name of ROOMS) expect(textsOf(await read(stores.b, name))).toEqual(numbers(0, 5));
      expect(await ask("INFO", "errorstats")).toContain("errorstat_ERR");
    } finally {
      relay.close();
    }
  });
});
