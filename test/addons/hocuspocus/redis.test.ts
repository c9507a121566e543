/** Documents with Redis as their store. That takes real time. */
import { describe, expect, test } from "bun:test";
import { longTest } from "../../support/long_test.ts";
import { askRedis, someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { never } from "./hooks.ts";
import { churn, keepingCases, SMALL_APPENDS } from "./keeping_cases.ts";
import { expectNewerRowsToWin, expectWaitForVisit } from "./restore_cases.ts";
import { Site } from "./site.ts";
import { upkeepCases } from "./upkeep_cases.ts";

const startEmbedded = (count, settings) => Site.start(count, settings);

async function startWithEngine(count, { cluster, ...settings } = {}) {
  const redis = await someRedis();
  const site = await Site.start(count, { ...settings, cluster: { engine: redis.url, ...cluster } });
  const dispose = site[Symbol.asyncDispose].bind(site);
  return Object.assign(site, {
    [Symbol.asyncDispose]: () => dispose().then(() => redis[Symbol.asyncDispose]()),
  });
}

describe.skipIf(withoutBrokers)("documents in the store engine", () => keepingCases(startWithEngine));

describe.skipIf(withoutBrokers)("with the store engine", () => upkeepCases(startWithEngine));

describe.skipIf(withoutBrokers)("a restore into the store engine", () => {
  test("keeps the newer rows of documents that were open in the backup, and saves an edit that no row has", () =>
    expectNewerRowsToWin(startEmbedded, startWithEngine));
  longTest(
    "waits beyond keepMs for a visit if the context is unknown, and only a newer row wins",
    () => expectWaitForVisit(startEmbedded, startWithEngine),
  );
});

describe.skipIf(withoutBrokers)("documents in Redis", () => {
  test("agree again after FLUSHALL, and a new page gets all of them", async () => {
    await using redis = await startRedis();
    await using site = await Site.start(3, {
      cluster: { engine: redis.url },
      hooks: { onStoreDocument: async () => {} },
    });
    const [a, b, c] = site.nodes, names = ["busy", "quiet", "deleting"];
    const pairs = names.map((name) => [site.page(a, name), site.page(b, name)]);
    for (const [ann, bob] of pairs) ann.type("one two"), await bob.shows("one two");
    pairs[2][1].text.delete(0, 4);
    await pairs[2][0].shows("two");
    await askRedis(redis.url, "FLUSHALL");
    pairs[0][1].type(" three");
    await pairs[0][0].shows("one two three");
    await until("the logs to be back", async () => (await site.logs()).length === 3);
    await Promise.all(
      ["one two three", "one two", "two"].map((words, at) => site.page(c, names[at]).shows(words)),
    );
    expect(pairs.flat().flatMap(({ ends }) => ends)).toEqual([]);
  }, 60_000);

  test("are restored from a backup into the other store", async () => {
    await using redis = await someRedis();
    const stores = [SMALL_APPENDS, { ...SMALL_APPENDS, engine: redis.url }];
    for (const [from, to] of [stores, stores.toReversed()]) {
      await using source = await Site.start(1, { cluster: from });
      const ann = source.page(source.nodes[0], "a//plan");
      ann.type("one");
      await churn(ann);
      await until("a snapshot", async () => (await source.log("a//plan")).info.bytes < 10_000);
      source.before.store = never;
      ann.type(" two");
      await ann.saved();
      const backup = await new Response(source.nodes[0].cluster.backup()).blob();
      await using target = await Site.start(1, { cluster: to });
      await target.nodes[0].cluster.restore(backup.stream());
      await target.page(target.nodes[0], "a//plan").shows("one two");
    }
  }, 60_000);
});
