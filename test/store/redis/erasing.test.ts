/** What erasing, listing and earlier formats do to the keys of Redis. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { createClient } from "redis";
import { expectSample, SAMPLE_OPTIONS } from "../backup/sample.ts";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";
import { startRedis, withoutBrokers } from "../../support/redis.ts";
import { backupOf, chunksOf } from "../../support/sim_stores.ts";
import { until } from "../../support/until.ts";

describe.skipIf(withoutBrokers)("in Redis", () => {
  let redis, client;
  const start = (options) => LogNodes.start(1, { ...SAMPLE_OPTIONS, logs: { store: redis.url }, ...options });
  /** A dump also has the entries that a stream has only marked as deleted. What lingers expires by itself. */
  async function lastingKeysWith(text) {
    const found = [];
    for (const key of await client.keys("*")) {
      const isExpiring = key.includes(":dropped:") && await client.pTTL(key) !== -1 &&
        await client.pTTL(key) <= 5_000;
      if (!isExpiring && (await client.sendCommand(["DUMP", key]))?.includes(text)) found.push(key);
    }
    return found;
  }
  /** Each fixture has the dumps of all keys of a cluster with its name: see fixtures/README.md. */
  async function startFrom(clusterName) {
    const dumps = JSON.parse(readFileSync(new URL(`fixtures/${clusterName}.json`, import.meta.url), "utf8"));
    for (const [key, dump] of Object.entries(dumps)) {
      await client.sendCommand(["RESTORE", key, "0", Buffer.from(dump, "base64")]);
    }
    return await start({ clusterName });
  }
  beforeAll(async () => {
    redis = await startRedis(undefined, ["--rdbcompression", "no"]);
    client = await createClient({ url: redis.url }).connect();
  });
  afterAll(async () => {
    client.destroy();
    await redis[Symbol.asyncDispose]();
  });

  test("a later erasure removes the traces of what a history has dropped since the one before", async () => {
    await using all = await start({ channels: { "*": { history: { entries: 3 } } } });
    const [cluster] = all.clusters, room = cluster.channel("twice");
    for (const userId of ["ann", "bob"]) {
      await room.publish(`dropped by ${userId}`, { userId });
      for (const text of numbers(0, 3)) await room.publish(text);
      await room.history();
      expect(await lastingKeysWith(`dropped by ${userId}`)).toHaveLength(1);
      await cluster.user(userId).erase();
      await cluster.user("nobody").erase();
      expect(await lastingKeysWith(`dropped by ${userId}`)).toEqual([]);
    }
    expect((await room.history()).map(({ data }) => data)).toEqual(numbers(0, 3));
  });

  test("erased texts are in no key and no new backup, while a long history goes on", async () => {
    await using all = await start({
      channels: { long: { history: { entries: 3_000, ageMs: 600_000 } }, "*": { history: { entries: 3 } } },
    });
    const [cluster] = all.clusters, ann = await all.client(all.nodes[0]), long = cluster.channel("long");
    await ann.channel("short").publish("secret that was dropped");
    await Promise.all(numbers(0, 3).map((text) => cluster.channel("short").publish(text)));
    await Promise.all(
      [cluster.user("ann"), cluster.channel("cleared"), ann.channel("room")].map((each) =>
        each.publish("secret")
      ),
    );
    const isSecret = (text) => text % 500 === 100;
    const published = await Promise.all(
      numbers(0, 3_000).map((text) => long.publish(isSecret(text) ? "secret" : text)),
    );
    expect((await lastingKeysWith("secret")).length).toBe(5);
    await Promise.all([cluster.user("ann").erase(), cluster.channel("cleared").clearHistory()]);
    const deletions = [];
    for (const { offset } of published.filter((_, at) => isSecret(at)).reverse()) {
      await long.publish(String(2_999 + deletions.push(long.deleteMessage(offset))));
    }
    await Promise.all(deletions);
    expect([
      await lastingKeysWith("secret"),
      await client.keys("*:spare:*"),
      (await backupOf(cluster)).includes("secret"),
    ]).toEqual([[], [], false]);
    expect((await long.history({ last: 9_000 })).map(({ data }) => data)).toEqual(
      numbers(6, 3_006).filter((text) => !isSecret(text)),
    );
    expect(await client.pTTL((await client.keys("*entries:/channels/long"))[0])).toBeGreaterThan(600_000);
  }, 20_000);

  test("only the first node searches for histories that are in no index, until Redis loses a record of that", async () => {
    const scansOfNewNode = async () => {
      await client.configResetStat();
      await using all = await start({ clusterName: "indexed" });
      await all.clusters[0].histories();
      return (await client.info("commandstats")).includes("cmdstat_scan:");
    };
    expect([await scansOfNewNode(), await scansOfNewNode()]).toEqual([true, false]);
    expect(await client.del("flotilla:indexed:logs:{7}:indexed:1")).toBe(1);
    expect([await scansOfNewNode(), await scansOfNewNode()]).toEqual([true, false]);
  });

  test("histories of format 1, which are in no index, are listed, erased and given another retention", async () => {
    await using all = await startFrom("format-1");
    const [cluster] = all.clusters,
      listed = async () => (await cluster.histories()).map(({ name, entries }) => [name, entries]);
    expect(await listed()).toEqual([["room:1", 3], ["ann", 1]]);
    expect((await cluster.user("ann").erase()).messages).toBe(2);
    expect([await listed(), await lastingKeysWith("of ann")]).toEqual([[["room:1", 2]], []]);
    const settings = { contentType: "text/plain", retain: { ageMs: 1 }, ttlMs: 1 };
    await cluster.node.logs.store.write("/channels/room:1", { kind: "configure", settings });
    await until(
      "the history to expire",
      async () => (await listed()).length + (await lastingKeysWith("room:1")).length === 0,
    );
  });

  test("histories of format 2 open whole", async () => {
    await using all = await startFrom("format-2");
    const file = readFileSync(new URL("../backup/fixtures/version-1.backup", import.meta.url));
    await all.clusters[0].restore(chunksOf(file), { only: "state" });
    await expectSample(all.clusters[0]);
  });

  test("a full Redis is reported, and its histories can be listed and erased", async () => {
    await using all = await start();
    const [cluster] = all.clusters, room = cluster.channel("room:full"), { offset } = await room.publish("0");
    await room.publish("1");
    await client.configSet("maxmemory", "1");
    await until("the warning", () => cluster.warnings.some((warning) => warning.includes("maxmemory")));
    expect([(await failureOf(room.publish("2"))).code, (await cluster.histories()).length]).toEqual([
      "store-full",
      1,
    ]);
    expect([await room.deleteMessage(offset), await room.clearHistory()]).toMatchObject([{ messages: 1 }, {
      messages: 1,
    }]);
    await client.configSet("maxmemory", "0");
  });
});
