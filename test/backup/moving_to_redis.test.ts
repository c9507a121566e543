import { afterAll, describe, expect, test } from "bun:test";
import { emptyFolder, removeFolders } from "../raft/storage/folders.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../support/redis.ts";
import { backupOf, chunksOf } from "../support/sim_stores.ts";
import { until } from "../support/until.ts";

afterAll(removeFolders);

const history = { entries: 10 }, OPTIONS = { channels: { room: { history } }, users: { history } };

describe.skipIf(withoutBrokers)("a cluster that moves to Redis", () => {
  test("erases also in the logs that have stayed in its folders", async () => {
    await using redis = await someRedis();
    await using all = await LogNodes.start(1, { ...OPTIONS, dataDir: emptyFolder() });
    const [before] = all.clusters, { offset } = await before.channel("room").publish("secret");
    await before.channel("room").publish("harmless");
    await before.user("ann").publish("private");
    const file = await backupOf(before);
    await before.shutdown();
    const { cluster: moved } = await all.add("a", { logs: { store: redis.url } });
    await moved.restore(chunksOf(file), { only: "logs" });
    expect((await moved.channel("room").deleteMessage(offset)).messages).toBe(1);
    expect((await moved.user("ann").erase()).messages).toBe(1);
    await moved.shutdown();
    const { cluster: back } = await all.add("a");
    expect(await back.channel("room").history()).toMatchObject([{ data: "harmless" }]);
    expect(await back.user("ann").history()).toEqual([]);
  }, 30_000);

  test("warns while its nodes use different stores", async () => {
    await using redis = await someRedis();
    await using all = await LogNodes.start(1, OPTIONS);
    await all.add("b", { logs: { store: redis.url } });
    await until(
      "both warn",
      () => all.clusters.every(({ warnings }) => /different stores/.test(warnings.join())),
    );
  }, 30_000);
});
