/** Two clusters with one name in one Redis, and the deploys that look like that. */
import { afterAll, describe, expect, test } from "bun:test";
import { createCluster } from "../../../mod.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { startRedisCluster, startRedisSentinels, withoutBrokers } from "../../support/redis.ts";
import { backupOf } from "../../support/sim_stores.ts";
import { until } from "../../support/until.ts";
import {
  DAY_MS,
  expectOwner,
  expectStranger,
  ONE,
  OTHER,
  OWNER,
  REASON,
  Site,
  stop,
  TEST_MS,
  textsOf,
  TWO,
  WAIT_MS,
} from "./tenants.ts";

afterAll(removeFolders);

test("adoptStore is refused without a Redis", () => {
  expect(() => createCluster({ adoptStore: true })).toThrow("adoptStore has no effect");
});

describe.skipIf(withoutBrokers).each(["engine", "logs.store"])("in the Redis of %s", (option) => {
  test("a stranger neither reads nor writes, and is never ready", async () => {
    await using site = await Site.open(option);
    const production = await site.addOwner(ONE);
    await production.cluster.channel("room:1").publish("private");
    const staging = await site.add(OTHER, { proposalTimeoutMs: 500 });
    const { cluster } = staging;
    cluster.consume("webhook", { events: ["message"] }, () => {});
    let wasReady = false;
    await until(
      "the refusal",
      () => (wasReady ||= cluster.ready, REASON.test(cluster.warnings.join())),
      WAIT_MS,
    );
    await expectStranger(staging);
    const room = cluster.channel("room:1");
    const ofState = () => [
      cluster.state.get("key"),
      cluster.state.set("key", "a"),
      cluster.state.acquireLease("job", { ttlMs: 1_000 }),
    ];
    const calls = [
      room.history(),
      room.publish("test"),
      room.clearHistory(),
      cluster.log("probe").delete(),
      cluster.logs(),
      backupOf(cluster),
      ...option === "engine" ? ofState() : [],
    ];
    for (const error of await Promise.all(calls.map(failureOf))) expect(error?.message).toMatch(REASON);
    expect([wasReady, await textsOf(production), await production.cluster.consumers()])
      .toEqual([false, ["private"], []]);
    expect([production.cluster.warnings, await site.ask("HLEN", "flotilla:app:{tenants}:writers:1")])
      .toEqual([[], 1]);
  }, TEST_MS);

  test("only adoptStore gives the data to a stranger, once their owner has stopped", async () => {
    await using site = await Site.open(option);
    const old = await site.addOwner(ONE);
    await old.cluster.channel("room:1").publish("kept");
    const adopting = await site.addStranger(TWO, { adoptStore: true });
    await stop(old);
    await site.age(40 * DAY_MS);
    await site.addStranger(OTHER);
    await expectOwner(adopting);
    await stop(adopting);
    await site.addStranger(ONE);
    expect(await textsOf(await site.addOwner(TWO))).toEqual(["kept"]);
  }, TEST_MS);
});

describe.skipIf(withoutBrokers)("the owner of a Redis", () => {
  test.each(["rolling deploys", "complete stops"])("changes its secret in rounds, with %s", async (way) => {
    await using site = await Site.open();
    let node = await site.addOwner(ONE);
    await node.cluster.channel("room:1").publish("kept");
    for (const secret of [[ONE, TWO], [TWO, ONE], TWO]) {
      if (way === "complete stops") await stop(node).then(() => site.age(40 * DAY_MS));
      const next = await site.addOwner(secret);
      await stop(node);
      node = next;
      expect(node.cluster.warnings.join()).not.toContain("clusterName");
    }
    await stop(node);
    await site.age(DAY_MS);
    expect(await textsOf(await site.addOwner(TWO))).toEqual(["kept"]);
    await site.addStranger(ONE);
  }, TEST_MS);

  test("refuses a guest with another secret", async () => {
    await using site = await Site.open();
    await site.addOwner(ONE);
    expect((await failureOf(site.add(OTHER, { guest: true })))?.message).toMatch(REASON);
  }, TEST_MS);

  test(
    "keeps an emptied Redis from a stranger that has waited, and takes it back from a new one",
    async () => {
      await using site = await Site.open();
      const proxy = await site.proxy();
      const production = await site.addOwner(ONE, { url: proxy.redisUrl });
      const waiting = await site.addStranger(OTHER);
      const count = proxy.connections;
      for (let at = 0; at < count; at++) proxy.apply("stall", (at + 0.5) / count, 4_500);
      await site.ask("FLUSHALL");
      await until("the stranger's next check", async () => await site.ask("DBSIZE") > 0, WAIT_MS);
      await expectStranger(waiting);
      const late = await site.add(TWO);
      await expectStranger(late);
      await expectOwner(production);
    },
    TEST_MS,
  );

  test.each([["sentinels", startRedisSentinels], ["a Redis Cluster", startRedisCluster]])(
    "stays the same through a failover with %s",
    async (_, start) => {
      await using site = await Site.open("engine", start);
      const production = await site.addOwner(ONE);
      const staging = await site.addStranger(OTHER);
      await site.redis.kill(await site.redis.masterOf(OWNER));
      await until(
        "the state",
        async () => await failureOf(production.cluster.state.set("key", "a")) === undefined,
        WAIT_MS,
      );
      await expectOwner(production);
      await expectStranger(staging);
      await stop(production);
      await site.addStranger(TWO);
      await site.addOwner(ONE);
    },
    TEST_MS,
  );

  test("is not part of a backup", async () => {
    await using site = await Site.open();
    await using target = await Site.open();
    const source = await site.addOwner(ONE);
    await source.cluster.channel("room:1").publish("kept");
    const restored = await target.add(TWO);
    await restored.cluster.restore(new Blob([await backupOf(source.cluster)]).stream());
    await stop(restored);
    await target.addStranger(ONE);
    expect(await textsOf(await target.addOwner(TWO))).toEqual(["kept"]);
  }, TEST_MS);

  test("is read from a record of format 1", async () => {
    await using site = await Site.open();
    await site.restore("owner-1.json");
    await site.addStranger(OTHER);
    await site.addOwner(TWO);
  }, TEST_MS);

  test("is the cluster that was seen last if there is no record, and not an older one", async () => {
    await using site = await Site.open();
    await site.restore("first-1.json");
    await stop(await site.addOwner(TWO));
    await site.ask("DEL", OWNER);
    await site.age(DAY_MS);
    await site.addStranger(ONE);
    await site.addOwner(TWO);
  }, TEST_MS);
});
