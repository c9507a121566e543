import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { expectSample, fillSample, SAMPLE_OPTIONS } from "../backup/sample.ts";
import { LogNodes, numbers } from "../../support/log_nodes.ts";
import {
  askRedis,
  type Redis,
  type RedisGroup,
  startRedisCluster,
  withoutBrokers,
} from "../../support/redis.ts";
import { read, storeSuite, textsOf } from "../log/store_suite.ts";
import {
  CLUSTER_NAME,
  FAILOVER_MS_MAX,
  keepAppending,
  keyOf,
  survivesFailover,
  watchFor,
} from "./failover.ts";
import { append, OF_BOTH_SCRIPTS, openRedisStores } from "./stores.ts";

describe.skipIf(withoutBrokers)("logs in a Redis Cluster", () => {
  let group: RedisGroup;
  beforeAll(async () => void (group = await startRedisCluster()), FAILOVER_MS_MAX);
  afterAll(() => group[Symbol.asyncDispose](), FAILOVER_MS_MAX);

  storeSuite("without faults", (bytesMax = Infinity) => openRedisStores(group.url, { bytesMax }));
  storeSuite(
    "with histories",
    (bytesMax = Infinity) => openRedisStores(group.url, { bytesMax }),
    "/channels/",
  );

  test("a backup has the histories of all masters, also without their index, and is restored", async () => {
    const start = (clusterName) =>
      LogNodes.start(1, { ...SAMPLE_OPTIONS, clusterName, logs: { store: group.url } });
    await using from = await start("from");
    await using to = await start("to");
    await fillSample(from.clusters[0]);
    await Promise.all(numbers(0, 20).map((name) => from.clusters[0].user(name).publish(name)));
    for (const { url } of group.servers.slice(0, 3)) {
      for (const key of await askRedis(url, "KEYS", "*:histories")) await askRedis(url, "DEL", key);
    }
    expect((await to.clusters[0].restore(from.clusters[0].backup())).logs).toBe(27);
    await expectSample(to.clusters[0]);
  });

  describe("with faults", () => {
    test.each(OF_BOTH_SCRIPTS)(
      "no append is lost or reordered while the slot of %s moves, and watchers follow it",
      async (name) => {
        await using stores = await openRedisStores(group.url, { clusterName: CLUSTER_NAME });
        const { a, b } = stores, from = await group.masterOf(keyOf(name));
        const masters = group.servers.slice(0, 3), to = masters.find((each) => each !== from) as Redis;
        const { offset } = await append(a, name, ["first"]);
        const seesEnd = watchFor(b, name, "end"), appending = keepAppending(a, name);

        const slot = String(await askRedis(from.url, "CLUSTER", "KEYSLOT", keyOf(name)));
        const idOf = async ({ url }: Redis): Promise<string> =>
          String(await askRedis(url, "CLUSTER", "MYID"));
        await askRedis(to.url, "CLUSTER", "SETSLOT", slot, "IMPORTING", await idOf(from));
        await askRedis(from.url, "CLUSTER", "SETSLOT", slot, "MIGRATING", await idOf(to));
        // Earlier tests have left keys in the slot, and an append waits only five seconds for the move.
        const keys = await askRedis(from.url, "CLUSTER", "GETKEYSINSLOT", slot, "1000") as string[];
        for (const key of keys) {
          await askRedis(from.url, "MIGRATE", "127.0.0.1", new URL(to.url).port, key, "0", "5000");
          await sleep(600 / keys.length);
        }
        for (const { url } of new Set([to, from, ...masters])) {
          await askRedis(url, "CLUSTER", "SETSLOT", slot, "NODE", await idOf(to));
        }

        const codes = await appending.end();
        await append(a, name, ["end"]);
        await seesEnd();
        expect(new Set(codes)).toEqual(new Set(["resolved"]));
        const slice = await read(b, name, { offset });
        expect([slice.isCompacted, textsOf(slice)]).toEqual([false, [
          ...codes.map((_, index) => `${index}`),
          "end",
        ]]);
      },
      FAILOVER_MS_MAX,
    );

    test("appends wait for a promoted replica in order, and readers are told of the lost tail", async () => {
      await survivesFailover(group);
    }, 2 * FAILOVER_MS_MAX);
  });
});
