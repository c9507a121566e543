import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { collect } from "../log/logs_suite.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { backupOf, chunksOf, SimStores } from "../../support/sim_stores.ts";
import { until } from "../../support/until.ts";
import { expectSample, fillSample, SAMPLE_OPTIONS } from "./sample.ts";

afterAll(removeFolders);

const LONG = numbers(0, 12).map((text) => text.padEnd(200_000));
const codeOf = async (call) => (await failureOf(call))?.code;
const cut = () => Promise.reject(new Error("the upload has ended"));

async function contentOf(cluster) {
  const histories = await cluster.histories(), logs = (await cluster.logs()).map((name) => cluster.log(name));
  return JSON.parse(JSON.stringify({
    histories,
    messages: await Promise.all(histories.map(({ kind, name }) => cluster[kind](name).history())),
    logs: await Promise.all(logs.map(async (log) => [log.name, await log.info(), await log.last(100)])),
    keys: await cluster.state.keys(),
  }, withoutPositions));
}

/** A restore raises the positions, also that at the beginning of a log, and keeps the offsets. */
function withoutPositions(key, value) {
  return key === "position" || (typeof value === "string" && /^\d{16}_0{16}$/.test(value))
    ? undefined
    : value;
}

function suite(from, to) {
  let redis, old, source, file;
  const start = (store, logs = {}) =>
    LogNodes.start(1, {
      ...SAMPLE_OPTIONS,
      bootstrapExpect: undefined,
      logs: { store: store === "Redis" ? redis.url : store, ...logs },
    });
  beforeAll(async () => {
    redis = await someRedis();
    old = await start(from);
    [source] = old.clusters;
    await fillSample(source);
    await source.log("long").create({ ttlMs: 600_000 });
    await Promise.all(LONG.map((text) => source.log("long").append(text)));
    file = await backupOf(source);
  });
  afterAll(async () => {
    await old[Symbol.asyncDispose]();
    await redis?.[Symbol.asyncDispose]();
  });

  test("everything is restored beside leases and internal logs, numbers jump ahead, and a second restore is refused", async () => {
    await using all = await start(to);
    const [target] = all.clusters,
      progress = [],
      lease = (cluster, name) => cluster.state.acquireLease(name, { ttlMs: 9_000 });
    await Promise.all([lease(target, "own"), target.log("socket.io/%2F").create()]);
    const { token } = await lease(source, "job");
    const summary = await target.restore(source.backup(), { onProgress: (each) => progress.push(each) });
    await target.log("socket.io/%2F").delete();
    expect(await contentOf(target)).toEqual(await contentOf(source));
    expect(progress.at(-1)).toMatchObject({ ...summary, logs: 8, entries: 19, keys: 2, bytes: file.length });
    expect(Math.abs(progress[0].totalBytes / file.length - 1)).toBeLessThan(0.01);
    expect((await target.state.get("text")).revision).toBeGreaterThan(source.state.revision);
    expect((await lease(target, "job")).token).toBeGreaterThan(token);
    expect(await codeOf(target.restore(chunksOf(file)))).toBe("conflict");
    await expectSample(target);
  });

  test("a backup of version 1 is restored", async () => {
    await using all = await start(to);
    await all.clusters[0].restore(
      chunksOf(readFileSync(new URL("fixtures/version-1.backup", import.meta.url))),
    );
    await expectSample(all.clusters[0]);
  });

  test(
    "offsets in the backup stay valid, each returning client is told of a gap, and no offset is used again",
    async () => {
      await using all = await start(to);
      const [target] = all.clusters,
        [first] = await source.channel("room:1").history(),
        { offset: lost } = await source.channel("room:1").publish("lost");
      const resume = async (after) => {
        const seen = record((await all.client(all.nodes[0])).channel("room:1"));
        await seen.channel.subscribe({ after });
        return seen;
      };
      let early;
      await target.restore(chunksOf(file, async () => {
        early = resume(first.offset);
        await until(
          "the client to wait",
          async () => (await target.channel("room:1").members()).length === 1,
        );
      }));
      expect(await early).toMatchObject({ data: ["last"], recovered: [false] });
      expect((await target.channel("room:1").publish("new")).offset > lost).toBe(true);
      expect(await resume(lost)).toMatchObject({ data: ["new"], recovered: [false] });
      await using third = await start(from);
      await third.clusters[0].restore(target.backup());
      expect(await contentOf(third.clusters[0])).toEqual(await contentOf(target));
    },
    60_000,
  );

  test("a damaged file or one that does not fit leaves the cluster empty and in service", async () => {
    await using all = await start(to);
    await using small = await start(to, { bytesMax: 1_000_000 });
    const flipped = Buffer.from(file);
    flipped[file.length - 40] ^= 1;
    for (
      const bad of [
        flipped,
        file.subarray(0, -9),
        Buffer.concat([file, file]),
        Buffer.alloc(99),
        Buffer.alloc(0),
      ]
    ) {
      expect(await codeOf(all.clusters[0].restore(chunksOf(bad)))).toBe("malformed");
    }
    expect(await codeOf(all.clusters[0].restore("backup.bin"))).toBe("invalid-option");
    expect(await codeOf(small.clusters[0].restore(chunksOf(file)))).toBe("store-full");
    for (const target of [...all.clusters, ...small.clusters]) {
      expect(await contentOf(target)).toEqual({ histories: [], messages: [], logs: [], keys: [] });
      await Promise.all([target.state.set("k", "v"), target.channel("room:1").publish("hi")]);
    }
  }, 60_000);

  test(
    "an interrupted restore holds writes back until it is repeated, and a later one overtakes it",
    async () => {
      await using all = await start(to);
      const [target] = all.clusters, stop = new AbortController();
      expect(await codeOf(target.restore(chunksOf(file, cut)))).toBe("aborted");
      const calls = [
        target.channel("room:1").publish("hi"),
        target.state.set("k", "v"),
        target.log("long").info(),
        backupOf(target),
      ];
      expect(await Promise.all(calls.map(codeOf))).toEqual(Array(4).fill("unavailable"));
      expect(target.warnings).toEqual([expect.stringContaining("repeat it")]);
      const stalled = chunksOf(file, () => new Promise(() => stop.abort()));
      expect(await codeOf(target.restore(stalled, { signal: stop.signal }))).toBe("aborted");
      expect(await codeOf(target.restore(chunksOf(file, () => target.restore(chunksOf(file)))))).toBe(
        "conflict",
      );
      await expectSample(target);
      expect(await collect(target.log("long").read({ live: false }))).toEqual(LONG);
    },
    60_000,
  );

  test("`only` needs only its own part to be empty", async () => {
    await using all = await start(to);
    const [target] = all.clusters;
    await target.state.set("own", "1");
    for (const only of [undefined, "state"]) {
      expect(await codeOf(target.restore(chunksOf(file), { only }))).toBe("conflict");
    }
    expect(await target.restore(chunksOf(file), { only: "logs" })).toMatchObject({ logs: 8, keys: 0 });
    await target.state.delete("own");
    expect(await target.restore(chunksOf(file), { only: "state" })).toMatchObject({ logs: 0, keys: 2 });
    await expectSample(target);
  });

  test("internal logs, and logs that are trimmed before or during their backup, are restored without a hole", async () => {
    await using first = await start(from);
    await using second = await start(to);
    const [source] = first.clusters, [target] = second.clusters, chunks = [], name = "./documents/a //{b}/..";
    const { store } = source.node.logs, log = source.log("trimmed");
    const written = await Promise.all(LONG.map((text) => append(store, name, [text])));
    const [, dropped, third] = await Promise.all(numbers(0, 5).map((text) => log.append(text)));
    await log.trim(dropped.offset);
    await source.log("emptied").trim((await source.log("emptied").append("x")).offset);
    for await (const chunk of source.backup()) {
      if (chunks.push(chunk) === 2) await store.write(name, { kind: "trim", offset: written[8].offset });
    }
    await target.restore(chunksOf(Buffer.concat(chunks)));
    expect(await contentOf(target)).toEqual(await contentOf(source));
    const slice = await read(target.node.logs.store, name);
    expect([slice.isCompacted, slice.start, textsOf(slice)]).toEqual([
      false,
      written[8].offset,
      LONG.slice(9),
    ]);
    // The position that a reader gets after a loss sorts after all entries, but stands for its own place.
    const { firstOffset } = await failureOf(collect(target.log("trimmed").read({ after: third.offset })));
    for (let time = 0; time < 2; time++) await target.log("trimmed").trim(firstOffset);
    expect(await collect(target.log("trimmed").read({ live: false }))).toEqual(["3", "4"]);
    for (const each of await target.logs()) await target.log(each).delete();
    expect(await codeOf(target.restore(chunksOf(file)))).toBe("conflict");
  });

  test.each([
    ["appended to", (room) => room.publish("later"), LONG],
    ["erased in", (room, offset) => room.deleteMessage(offset), LONG.slice(0, -1)],
    ["cleared", (room) => room.clearHistory().then(() => room.publish("later")), ["later"]],
  ])("a history that is %s during its backup is restored without a hole", async (_, change, expected) => {
    await using first = await start(from);
    await using second = await start(to);
    const room = first.clusters[0].channel("room:1"), [target] = second.clusters, chunks = [];
    const { offset } = (await Promise.all(LONG.map((text) => room.publish(text)))).at(-1);
    const writer = first.clusters[0].log("answer").writable().getWriter();
    await until("the log", () => first.clusters[0].log("answer").info());
    for await (const chunk of first.clusters[0].backup()) {
      if (chunks.push(chunk) === 2) await change(room, offset);
    }
    await writer.close();
    await target.restore(chunksOf(Buffer.concat(chunks)));
    expect((await target.channel("room:1").history()).map(({ data }) => data)).toEqual(expected);
    expect([(await target.histories())[0].entries, (await target.log("answer").info()).state]).toEqual([
      expected.length,
      "failed",
    ]);
  });
}

describe.skipIf(withoutBrokers)("from the embedded store into Redis", () => suite("embedded", "Redis"));
describe.skipIf(withoutBrokers)("from Redis into the embedded store", () => suite("Redis", "embedded"));

test("an interrupted restore outlasts restarts and a new member, and its repetition the loss of the leader", async () => {
  await using old = await SimStores.start("a", SAMPLE_OPTIONS);
  await old.settle(fillSample(old.nodes.a));
  await old.publish("a", "room:long", LONG);
  const file = await old.settle(backupOf(old.nodes.a));
  await using sim = await SimStores.start("abc", { ...SAMPLE_OPTIONS, disks: true });
  expect(await codeOf(sim.settle(sim.nodes.a.restore(chunksOf(file, cut))))).toBe("aborted");
  await sim.clock.advance(12_000);
  for (const nodeId of "abc") await sim.restart(nodeId);
  sim.folders.d = emptyFolder();
  const d = await sim.run("d");
  await sim.inService();
  const writes = [d.state.set("k", "v"), d.log("x").append("y")].map(codeOf);
  expect(await sim.settle(Promise.all(writes))).toEqual(["unavailable", "unavailable"]);
  const { leaderId } = d;
  await sim.settle(d.restore(chunksOf(file, () => sim.nodes[leaderId].shutdown({ force: true }))));
  await sim.restart(leaderId);
  for (const [nodeId, node] of Object.entries(sim.nodes)) {
    await sim.settle(expectSample(node));
    expect(await sim.kept(nodeId, "room:long")).toEqual(LONG);
  }
});
