/** Histories and internal logs whose entries reach the nodes in notices. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { LogStore, Slice } from "../../../src/store/log/store.ts";
import { LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { eraOf } from "../../../src/lib/offset.ts";
import { askRedis, type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { startRedisAddress } from "../../support/redis_address.ts";
import { until } from "../../support/until.ts";
import { append, read, TEXT, textsOf } from "../log/store_suite.ts";
import { startServer } from "./replicated.ts";
import { openRedisStores } from "./stores.ts";

const NAME = "/room";
const follow = (store: LogStore, offset: string) =>
  read(store, NAME, { offset, isFresh: false, isLive: true, mayLag: true });

/** Watches the history. The result makes a change, and waits until the watcher was told. */
async function watching(store: LogStore) {
  let told = 0;
  store.watch(NAME, () => told++);
  await until("the subscription", () => told > 0);
  return async <Result>(change: () => Promise<Result>): Promise<Result> => {
    const before = told, result = await change();
    await until("the notice", () => told > before);
    return result;
  };
}

const DOCUMENT = "./documents/1";
const EDIT = { settings: { ...TEXT, ttlMs: 600_000 }, replacesSettings: true, mediaType: "text/plain" };

/** Follows the internal log from its beginning, and reads only when it is told of a change. */
async function following(store: LogStore) {
  const seen: { texts: string[]; slice?: Slice } = { texts: [] };
  let offset: string | undefined, reads = Promise.resolve();
  store.watch(DOCUMENT, () => {
    reads = reads.then(async () => {
      const slice = seen.slice = await read(store, DOCUMENT, {
        offset,
        isFresh: false,
        isLive: true,
        mayLag: true,
      });
      seen.texts.push(...textsOf(slice));
      offset = slice.entries.at(-1)?.offset ?? offset;
    }).catch(() => {});
  });
  await until("the first slice", () => seen.slice !== undefined);
  return seen;
}

describe.skipIf(withoutBrokers)("notices in Redis", () => {
  let redis: Redis;
  beforeAll(async () => void (redis = await startRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  const ask = (...words: string[]) => askRedis(redis.url, ...words);

  test("a subscriber gets small messages without reads, and all in order around long ones and a lost subscription", async () => {
    await using all = await LogNodes.start(1, {
      logs: { store: redis.url },
      channels: { room: { history: { entries: 1_000 } } },
    });
    const room = all.clusters[0].channel("room"),
      seen = record((await all.client(all.nodes[0])).channel("room"));
    const sent: string[] = [];
    const publish = async (...texts: string[]) => {
      sent.push(...texts);
      for (const text of texts) await room.publish(text);
      await until("the messages", () => seen.data.length >= sent.length);
    };
    await seen.channel.subscribe();
    await publish("first");
    await ask("CONFIG", "RESETSTAT");
    for (const text of numbers(0, 30)) await publish(text);
    expect(Number(/xrange:calls=(\d+)/.exec(String(await ask("INFO", "commandstats")))?.[1] ?? 0))
      .toBeLessThan(5);
    await publish("before", "x".repeat(40_000), "after");
    await ask("CLIENT", "KILL", "TYPE", "pubsub");
    await publish(...numbers(30, 200));
    expect([seen.data, seen.recovered.length]).toEqual([sent, 1]);
  });

  test("a visit reads its history twice, also with `last`", async () => {
    await using relay = await startRedisAddress(redis.url);
    await using all = await LogNodes.start(1, {
      logs: { store: relay.url },
      channels: { "*": { history: { entries: 30 } } },
    });
    const client = await all.client(all.nodes[0]);
    await client.channel("earlier").subscribe();
    for (const last of [0, 20, 40]) {
      const name = `room-${last}`, seen = record(client.channel(name));
      for (const text of numbers(0, 50)) await all.clusters[0].channel(name).publish(text);
      await sleep(100);
      let reads = 0;
      relay.holds = (chunk) => void (reads += chunk.split('"kind":"read"').length - 1);
      await seen.channel.subscribe({ last });
      await until("the look", () => reads >= 2);
      await all.clusters[0].channel(name).publish("50");
      await until("the new message", () => seen.data.includes("50"));
      expect(seen.data).toEqual(numbers(50 - Math.min(last, 30), 51));
      // On a slow machine, the node may look before the client asks.
      expect(reads).toBeLessThanOrEqual(last === 0 ? 2 : 3);
    }
  });

  test("a subscriber that resumes again and again has one search under way", async () => {
    await using relay = await startRedisAddress(redis.url);
    await using all = await LogNodes.start(1, {
      logs: { store: relay.url },
      channels: { "*": { history: { entries: 30 } } },
    });
    const client = await all.client(all.nodes[0]), { channel, data } = record(client.channel("room"));
    for (const text of numbers(0, 30)) await all.clusters[0].channel("room").publish(text);
    await channel.subscribe();
    let reads = 0;
    relay.holds = (chunk) => (reads += chunk.split('"kind":"read"').length - 1) > 0;
    for (let last = 30; last >= 3; last--) {
      channel.follower.seek(undefined, last);
      channel.follower.subscribed();
    }
    // Its reply follows those of the requests to resume.
    await client.channel("other").unsubscribe();
    await sleep(50);
    relay.release();
    relay.holds = (chunk) => void (reads += chunk.split('"kind":"read"').length - 1);
    await until("the messages", () => data.length >= 3);
    expect(data).toEqual(numbers(27, 30));
    expect(reads).toBeLessThan(6);
  });

  test.each([0, 5])("a message before the node's SUBSCRIBE arrives, with last: %d", async (last) => {
    await using relay = await startRedisAddress(redis.url);
    await using all = await LogNodes.start(1, {
      logs: { store: relay.url },
      channels: { "*": { history: { entries: 30 } } },
    });
    const room = all.clusters[0].channel("room"),
      seen = record((await all.client(all.nodes[0])).channel("room"));
    if (last > 0) await room.publish("earlier");
    relay.holds = (chunk) => /subscribe[^]*room/i.test(chunk);
    await seen.channel.subscribe({ last });
    await room.publish("unannounced");
    relay.release();
    await until("the message", () => seen.data.includes("unannounced"));
    expect([seen.data, seen.recovered]).toEqual([last > 0 ? ["earlier", "unannounced"] : ["unannounced"], [
      false,
    ]]);
  });

  test("a notice gives what a read gives, and nothing that was erased since", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, settings = { ...TEXT, ttlMs: 60_000, retain: { entries: 3 } };
    const first = await append(a, NAME, ["0"], { settings }), told = await watching(b);
    const second = await told(() => append(a, NAME, ["1", "2 ü", "3"]));
    const own = { dueInMs: 0, noticeGeneration: 0, clockShiftMs: 0, appendedAt: 0 };
    expect({ ...await follow(b, first.offset), ...own })
      .toEqual({ ...await read(a, NAME, { offset: first.offset }), ...own });
    const { offset } = await told(() => append(a, NAME, ["secret"]));
    await told(() => a.write(NAME, { kind: "erase", offsets: [offset] }));
    const texts = textsOf(await follow(b, second.offset));
    expect([texts.length, texts.includes("secret")]).toEqual([2, false]);
  });

  test("the follower of an internal log gets small appends without reads, and the same info as a reader", async () => {
    await using stores = await openRedisStores(redis.url);
    const { a, b } = stores, sent = ["first"];
    await append(a, DOCUMENT, sent, EDIT);
    const seen = await following(b);
    const send = async (text: string, more = {}) => {
      const written = await append(a, DOCUMENT, [text], { ...EDIT, ...more });
      sent.push(text);
      await until("the entry", () => seen.slice?.info?.lastOffset === written.offset);
      return written;
    };
    await ask("CONFIG", "RESETSTAT");
    for (const text of numbers(10, 50)) await send(text, text.endsWith("0") ? { version: text } : {});
    const stats = String(await ask("INFO", "commandstats"));
    const callsOf = (command: string) => Number(new RegExp(`_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0);
    expect(callsOf("xrange")).toBeLessThan(5);
    // Only the short script calls MSET.
    expect(callsOf("mset")).toBeGreaterThan(30);
    expect((await append(a, DOCUMENT, ["late"], { ...EDIT, version: "40" })).outcome).toBe("out-of-order");
    await a.write(DOCUMENT, { kind: "trim", offset: (await send("x".repeat(40_000))).offset });
    await until("the trim", () => seen.slice?.info?.entries === 0);
    await send("after");
    const { info, generation, eraFloor, isIntact } = await read(a, DOCUMENT);
    expect(seen.slice).toMatchObject({ info, generation, eraFloor, isIntact, isCompacted: false });
    expect(seen.texts).toEqual(sent);
  });

  test("the short script neither lets an internal log's entries linger nor forgets its producers", async () => {
    await using stores = await openRedisStores(redis.url, { clusterName: "internal" });
    const settings = { ...EDIT.settings, retain: { entries: 2 } };
    for (let sequence = 0; sequence < 10; sequence++) {
      const producer = { id: "p", epoch: 0, sequence, checksum: 0 };
      await append(stores.a, DOCUMENT, [`${sequence}`], { ...EDIT, settings, producer });
    }
    const [head = ""] = await ask("KEYS", "flotilla:internal:*:head:*") as string[];
    expect(await ask("KEYS", "flotilla:internal:*:dropped:*")).toEqual([]);
    expect(String(await ask("GET", head))).not.toContain("checkpoint1");
    expect(textsOf(await read(stores.b, DOCUMENT))).toEqual(["8", "9"]);
  });

  test.each(["FLUSHALL", "a lossy restart"])("the follower of a quiet internal log sees %s", async (loss) => {
    await using held = new AsyncDisposableStack();
    const { url, server } = await startServer(held), { a, b } = held.use(await openRedisStores(url));
    await append(a, DOCUMENT, ["kept"], EDIT);
    await askRedis(url, "SAVE");
    const seen = await following(b), { offset } = await append(a, DOCUMENT, ["lost"], EDIT);
    await until("the entries", () => seen.texts.length === 2);
    const { generation } = seen.slice as Slice;
    await (loss === "FLUSHALL" ? askRedis(url, loss) : server.restart());
    await until("the loss", () => seen.slice?.generation !== generation);
    const { info, isCompacted, eraFloor = 0 } = seen.slice as Slice;
    expect([info?.entries, isCompacted, eraFloor > eraOf(offset)])
      .toEqual(loss === "FLUSHALL" ? [undefined, true, false] : [1, true, true]);
  }, 30_000);

  test("a copy of the history in another database does not reach this one's readers", async () => {
    await using own = await openRedisStores(redis.url, { clusterName: "twins" });
    const { offset } = await append(own.a, NAME, ["shared"]), told = await watching(own.b);
    for (const key of await ask("KEYS", "flotilla:twins:*") as string[]) {
      await ask("COPY", key, key, "DB", "1");
    }
    await using other = await openRedisStores(`${redis.url}/1`, { clusterName: "twins" });
    await told(() => append(other.a, NAME, ["foreign"]));
    expect(textsOf(await follow(own.b, offset))).toEqual([]);
  });
});
