import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { testActors } from "../../../src/testing.ts";

/** Rings each second from its first request on. */
class Ticker extends Actor {
  static events = defineEvents({});
  onRequest() {
    this.setAlarm(this.now() + 1_000, { name: "tick" });
  }
  async onAlarm() {
    await sleep(150);
    this.storage.set("ticks", (this.storage.get("ticks") ?? 0) + 1);
    this.onRequest();
  }
  view() {
    return this.storage.get("ticks") ?? 0;
  }
}

test("advance() rings each alarm that a slow handler sets", async () => {
  await using site = await testActors({ ticker: Ticker });
  await site.get("ticker", "1").request("");
  await site.advance(4_000);
  expect(await site.get("ticker", "1").storage()).toEqual({ ticks: 4 });
});

test("a repaired actor shows its new view, and its alarms ring", async () => {
  await using site = await testActors({ ticker: Ticker });
  const ann = await site.connect("ticker", "1");
  for (const name of ["1", "2"]) {
    await site.get("ticker", name).request("");
    await site.get("ticker", name).repair({ set: { ticks: 10 } });
  }
  expect(ann.view).toBe(10);
  await site.advance(1_000);
  expect([ann.view, await site.get("ticker", "2").storage()]).toEqual([11, { ticks: 11 }]);
});

test.each([
  ["does not ring again if it has not taken a signal", () => {}, 1],
  ["rings again if it may have stopped for its signal", (alarm) => alarm.signal, 2],
  ["rings again if it may have stopped for the actor's signal", (_alarm, actor) => actor.signal, 2],
])("an alarm whose handler resolves during a handover %s", async (_, take, expected) => {
  const started = Promise.withResolvers();
  const mayEnd = Promise.withResolvers();
  class Payer extends Actor {
    onRequest() {
      this.setAlarm(this.now(), { name: "pay" });
    }
    async onAlarm(alarm) {
      take(alarm, this);
      started.resolve();
      await mayEnd.promise;
      this.storage.set("paid", (this.storage.get("paid") ?? 0) + 1);
    }
  }
  await using site = await testActors({ payer: Payer });
  await site.get("payer", "1").request("");
  await started.promise;
  const restarted = site.restart();
  await sleep(20);
  mayEnd.resolve();
  await restarted;
  await site.advance(0);
  expect(await site.get("payer", "1").storage()).toEqual({ paid: expected });
});
