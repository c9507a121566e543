/** Who hears that Redis has lost an actor's writes. */
import { describe, expect, test } from "bun:test";
import { createCluster, silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { PREFIX as WAKE_UPS } from "../../../src/addons/actors/wake_ups.ts";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { askRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

describe.skipIf(withoutBrokers)("after a loss in Redis", () => {
  /** `starts` has what `onStart` was told, by the actor's name. */
  function counters() {
    const starts = {};
    class Counter extends Actor {
      onStart({ recovered }) {
        (starts[this.name] ??= []).push(recovered);
      }
      onMessage() {
        this.onRequest("add");
      }
      onRequest(text) {
        if (text === "add") this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
        return String(this.storage.get("count") ?? 0);
      }
    }
    return { starts, kinds: { counter: Counter } };
  }

  const ask = ({ all }, name, text = "") => all.get("counter", name).request(text);

  test("a silent client is closed with 1013, and onStart is told once", async () => {
    const { starts, kinds } = counters();
    await using redis = await startRedis(undefined, ["--dir", emptyFolder()]);
    await using site = await Site.start(1, kinds, { idleMs: 200, cluster: { engine: redis.url } });
    const [a] = site.nodes;
    const ann = await site.sdk(a, "counter/played", { reconnect: false });
    await ann.client.send("", { acknowledge: true });
    await ask(a, "asleep", "add");
    await askRedis(redis.url, "SAVE");
    await ann.client.send("", { acknowledge: true });
    await ask(a, "asleep", "add");
    await until("one actor to sleep", () => a.cluster.node.tally.actors.running === 1);
    await redis.server.restart();

    await until("the close", () => ann.ends.length > 0);
    expect(ann.ends[0].code).toBe(1013);
    for (const _ of [1, 2]) {
      expect([await ask(a, "played"), await ask(a, "asleep")]).toEqual(["1", "1"]);
      await site.asleep();
    }
    for (const told of [starts.played, starts.asleep]) {
      expect([told[0], told.filter((recovered) => !recovered).length, told.at(-1)]).toEqual([true, 1, true]);
    }
  }, 60_000);

  test("an instance with lost writes does not let the wake-up go that the store's alarm needs", async () => {
    class Timer extends Actor {
      onRequest(delayMs) {
        this.setAlarm(this.now() + Number(delayMs));
      }
    }
    await using redis = await startRedis(undefined, ["--dir", emptyFolder()]);
    await using cluster = createCluster({ dev: true, engine: redis.url, logger: silentLogger });
    const node = new ActorNode(cluster, new Map([["timer", Timer]]), 30_000, { userBytesPerHour: 1e9 });
    await cluster.start();
    await node.finder.get("timer", "1").request("15000");
    const [log] = await cluster.node.logs.store.list({ prefix: WAKE_UPS, after: "", limit: 1 });
    await askRedis(redis.url, "SAVE");
    await node.finder.get("timer", "1").request("14000");
    await redis.server.restart();

    const wake = { key: "timer/1", wakeUp: log.slice(WAKE_UPS.length).split("/")[0] };
    expect(await node.call("wake", wake, 10_000).catch(() => false)).toBe(false);
  }, 60_000);

  test("onStart is told if the whole actor is gone", async () => {
    const { starts, kinds } = counters();
    await using redis = await startRedis();
    await using site = await Site.start(1, kinds, { idleMs: 50, cluster: { engine: redis.url } });
    const [a] = site.nodes;
    await ask(a, "1", "add");
    await site.asleep();
    await askRedis(redis.url, "FLUSHALL");
    await until("an answer", async () => await ask(a, "1").catch(() => {}) === "0");
    expect(starts[1].slice(0, 2)).toEqual([true, false]);
  }, 60_000);
});
