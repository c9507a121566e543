import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { testActors } from "../../../src/testing.ts";
import { codeOf } from "../../support/code_of.ts";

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

test("a class that names its kind does not run as another kind", async () => {
  class Lobby extends Actor {
    kind = "lobby";
    onRequest = () => this.kind;
  }
  const errors = [];
  const logger = { ...silentLogger, error: (_, fields) => errors.push(JSON.stringify(fields)) };
  await using site = await testActors({ lobby: Lobby, hall: Lobby }, { logger });
  expect(await site.get("lobby", "1").request("")).toBe("lobby");
  expect(await codeOf(site.get("hall", "1").request(""))).toBe("handler-failed");
  expect(errors[0]).toMatch(/cannot use ..hall.. as a kind of actor: its class has the kind ..lobby../);
});

const DAY_MS = 86_400_000;

/** Notes what happens to its instances, with the seconds of the fake clock. A request sets or cancels its alarm. */
async function sleeperSite({ everyMs, ...options } = {}) {
  const notes = [];
  class Sleeper extends Actor {
    requests = 0;
    onStart = () => this.#note("start");
    onStop = () => this.#note("stop");
    onRequest(data) {
      if (data !== "") this.setAlarm(JSON.parse(data));
      return String(++this.requests);
    }
    onAlarm() {
      this.#note("alarm");
      if (everyMs !== undefined) this.setAlarm(this.now() + everyMs);
    }
    #note(what) {
      notes.push(`${what} ${this.now() / 1_000}`);
    }
  }
  const site = await testActors({ sleeper: Sleeper }, { now: 0, ...options });
  return Object.assign(site, { notes, ask: (data = "") => site.get("sleeper", "1").request(String(data)) });
}

test("an actor sleeps 30 seconds after its last use, and loses its fields", async () => {
  await using site = await sleeperSite();
  await site.ask();
  await site.advance(29_000);
  expect(await site.ask()).toBe("2");
  await site.advance(29_000);
  await site.advance(500);
  expect(site.notes).toEqual(["start 0"]);
  await site.advance(DAY_MS);
  expect(site.notes).toEqual(["start 0", "stop 59"]);
  expect(await site.ask()).toBe("1");
});

test("an actor stays awake while it has a client, and then for idleMs", async () => {
  await using site = await sleeperSite({ idleMs: 5_000 });
  const ann = await site.connect("sleeper", "1");
  await site.advance(100_000);
  await ann.close();
  await site.advance(100_000);
  expect(site.notes).toEqual(["start 0", "stop 105"]);
});

test("a sleeping actor starts shortly before its alarm", async () => {
  await using site = await sleeperSite();
  await site.ask(600_000);
  await site.advance(100_000);
  await site.restart();
  expect(site.notes).toEqual(["start 0", "stop 30"]);
  await site.advance(DAY_MS);
  expect(site.notes.slice(2)).toEqual(["start 580", "alarm 600", "stop 630"]);
});

test("an actor does not sleep shortly before its alarm", async () => {
  await using site = await sleeperSite();
  await site.ask(45_000);
  await site.advance(DAY_MS);
  expect(site.notes).toEqual(["start 0", "alarm 45", "stop 75"]);
});

test("an alarm that was put off rings once, at its new time", async () => {
  await using site = await sleeperSite();
  await site.ask(600_000);
  await site.ask(900_000);
  await site.advance(DAY_MS);
  expect(site.notes.filter((note) => note.startsWith("alarm"))).toEqual(["alarm 900"]);
});

test("an erased actor is not started for its alarm", async () => {
  await using site = await sleeperSite();
  await site.ask(600_000);
  await site.advance(100_000);
  await site.get("sleeper", "1").erase();
  await site.advance(DAY_MS);
  expect(site.notes).toEqual(["start 0", "stop 30"]);
});

test("a daily alarm wakes its actor on each day of a year", async () => {
  await using site = await sleeperSite({ everyMs: DAY_MS });
  await site.ask(DAY_MS);
  await site.advance(365 * DAY_MS);
  const count = (what) => site.notes.filter((note) => note.startsWith(what)).length;
  expect([count("start"), count("alarm"), count("stop")]).toEqual([366, 365, 365]);
}, 60_000);

test("an actor does not sleep while its job runs", async () => {
  const mayEnd = Promise.withResolvers();
  class Worker extends Actor {
    onRequest = () => this.setAlarm(this.now());
    onAlarm = () => mayEnd.promise;
  }
  await using site = await testActors({ worker: Worker });
  await site.get("worker", "1").request("");
  await site.advance(DAY_MS);
  expect((await site.list()).actors).toMatchObject([{ nodeId: "test" }]);
  mayEnd.resolve();
  await site.advance(DAY_MS);
  expect((await site.list()).actors).toEqual([]);
});

test("advance() goes on past the alarm of an actor that cannot start", async () => {
  await using site = await sleeperSite({ logger: silentLogger });
  await site.ask(600_000);
  await site.advance(100_000);
  await site.restart({
    sleeper: class extends Actor {
      onStart = () => Promise.reject(new Error("broken"));
    },
  });
  await site.advance(DAY_MS);
  expect((await site.get("sleeper", "1").inspect()).alarms).toMatchObject([{ time: 600_000 }]);
});

test("a daily job that onStart sets runs on each day, although its actor sleeps", async () => {
  let runs = 0;
  class Reporter extends Actor {
    onStart = () => this.setAlarm(this.now() + DAY_MS);
    onRequest() {}
    onAlarm() {
      runs++;
      this.setAlarm(this.now() + DAY_MS);
    }
  }
  await using site = await testActors({ reporter: Reporter });
  await site.get("reporter", "1").request("");
  await site.advance(5 * DAY_MS);
  expect(runs).toBe(5);
});
