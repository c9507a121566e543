import { afterAll, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { eraOf } from "../../../src/lib/offset.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { startRedis } from "../../support/redis.ts";
import { importRelease, releaseFolder } from "../../support/release.ts";
import { ROOT } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { append, read, TEXT, textsOf } from "../store_suite.ts";
import { openRedisStores } from "./stores.ts";

afterAll(removeFolders);

test(
  "stores of release 0.3 and of today wake each other, stay in one era, and both see a history expire",
  async () => {
    const folder = emptyFolder(), file = join(folder, "release.tar");
    execFileSync("git", ["archive", "-o", file, "d91c66d4", "package.json", "src"], { cwd: ROOT });
    execFileSync("tar", ["xf", file], { cwd: folder });
    symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
    const { RedisLogStore } = await import(join(folder, "src/log/redis/store.ts"));
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis()), clusterName = "mixed";
    const { a: today } = held.use(await openRedisStores(url, { clusterName }));
    const old = new RedisLogStore({
      url,
      clusterName,
      bytesMax: Infinity,
      clock: systemClock,
      random: systemRandom,
      logger: silentLogger,
    });
    held.defer(() => old.stop());
    await old.start();
    const ends: (string | undefined)[] = [], eras = new Set<number>();
    [old, today].forEach((store, at) =>
      store.watch(
        "/room",
        () => read(store, "/room").then(({ info }) => ends[at] = info?.lastOffset, () => {}),
      )
    );
    for (const ttlMs of [600_000, 2_000]) {
      for (const store of [today, today, old, today, today]) {
        const { offset } = await append(store, "/room", ["x"], {
          settings: { ...TEXT, ttlMs },
          replacesSettings: true,
        });
        eras.add(eraOf(offset));
        await until("both to be woken", () => ends[0] === offset && ends[1] === offset);
      }
    }
    await until("both to see the expiry", () => ends.every((end) => end === undefined), 10_000);
    expect([eras.size, (await read(old, "/room")).generation]).toEqual([
      1,
      (await read(today, "/room")).generation,
    ]);
  },
  60_000,
);

test.each([["0.3", "d91c66d4"], ["0.4", "35a97691"]])(
  "release %s and today give a history that does not exist the same generation, whichever reads it first",
  async (_, commit) => {
    const { RedisLogStore } = await import(join(releaseFolder(commit), "src/log/redis/store.ts"));
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis()), clusterName = "mixed";
    const context = { clock: systemClock, random: systemRandom, logger: silentLogger };
    const old = new RedisLogStore({ url, clusterName, secret: "secret", bytesMax: Infinity, ...context });
    held.defer(() => old.stop());
    await old.start();
    const generationsIn = (store) =>
      Promise.all(["/before", "/after"].map(async (name) => (await read(store, name)).generation));
    await read(old, "/before");
    const { a: today } = held.use(await openRedisStores(url, { clusterName }));
    expect(await generationsIn(today)).toEqual(await generationsIn(old));
  },
  60_000,
);

test.each([["0.3", "d91c66d4"], ["0.4", "35a97691"]])(
  "release %s and today write one full history in turns, and read the same",
  async (_, commit) => {
    const { RedisLogStore } = await import(join(releaseFolder(commit), "src/log/redis/store.ts"));
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await startRedis()), clusterName = "mixed";
    const context = { clock: systemClock, random: systemRandom, logger: silentLogger };
    const old = new RedisLogStore({ url, clusterName, secret: "secret", bytesMax: Infinity, ...context });
    held.defer(() => old.stop());
    await old.start();
    const { a: today } = held.use(await openRedisStores(url, { clusterName }));
    const settings = { ...TEXT, ttlMs: 900_000, retain: { entries: 50, ageMs: 600_000 } };
    const texts = [], eras = new Set();
    for (let sequence = 0; sequence < 1_200; sequence++) {
      const store = sequence % 97 < 80 ? today : old;
      const producer = sequence < 100
        ? undefined
        : { id: "p", epoch: 0, sequence: sequence - 100, checksum: 0 };
      const { outcome, offset } = await append(store, "/room", [`${sequence}`], { settings, producer });
      expect(outcome).toBe("done");
      texts.push(`${sequence}`);
      eras.add(eraOf(offset));
      if (sequence % 61 > 0) continue;
      for (const reader of [old, today]) {
        expect(textsOf(await read(reader, "/room"))).toEqual(texts.slice(-50));
      }
    }
    expect(eras.size).toBe(1);
  },
  60_000,
);

test.each(["embedded", "Redis"])(
  "beside a node of release 0.4, trim() changes nothing until its upgrade, and all copies refuse a wrong type: %s",
  async (store) => {
    await using redis = await startRedis();
    await using all = await LogNodes.start(2, { logs: { store: store === "Redis" ? redis.url : store } });
    const old = await all.add("c", {}, await importRelease("35a97691")), log = all.clusters[0].log("orders");
    const { offset } = await log.append("tea");
    await until("the older node to have the log", () => old.cluster.log("orders").info());
    await until("all to be connected", () => all.clusters.every(({ ready }) => ready));
    const [refusal] = await Promise.all([failureOf(log.trim(offset)), log.append("milk")]);
    expect([refusal.code, refusal.message]).toEqual(["unsupported", expect.stringContaining(": c.")]);
    expect((await old.cluster.log("orders").info()).entries).toBe(2);
    const settings = { contentType: "x/y" }, edit = { replacesSettings: true, mediaType: "text/plain" };
    const stores = all.clusters.map(({ serving }) => serving.logs.store);
    await append(stores[0], "./documents/1", ["first"], edit);
    await append(stores[0], "./documents/1", ["second"], edit);
    await append(stores[0], "./documents/1", ["last"], { settings, replacesSettings: true });
    expect((await append(stores[1], "./documents/1", ["late"], edit)).outcome).toBe("wrong-type");
    for (const each of stores) {
      expect(textsOf(await read(each, "./documents/1"))).toEqual(["first", "second", "last"]);
    }
    await old.cluster.shutdown();
    const { cluster } = await all.add("c");
    await until("the trim", async () => await failureOf(log.trim(offset)) === undefined, 20_000);
    expect((await cluster.log("orders").info()).entries).toBe(1);
  },
  60_000,
);
