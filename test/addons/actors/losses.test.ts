/** Who hears that Redis has lost an actor's writes. */
import { describe, expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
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
