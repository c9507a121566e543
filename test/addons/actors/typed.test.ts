/** Calls, events, views, named alarms, versions and the operator's tools, in virtual time. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, InvalidDataError } from "../../../src/addons/events/mod.ts";
import { resultOf } from "../../../src/addons/events/on_client.ts";
import { isViewMessage, ViewReader } from "../../../src/addons/events/views.ts";
import { encode } from "../../../src/addons/events/wire.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { inVirtualTime } from "./virtual_site.ts";

const events = defineEvents({
  calls: {
    vote: { input: z.number(), output: z.number() },
    later: { input: z.number(), output: z.string() },
    refuse: {},
    fail: {},
    ring: { input: z.unknown() },
  },
  serverCalls: {
    put: { input: z.tuple([z.string(), z.unknown()]) },
    get: { input: z.string(), output: z.unknown() },
  },
  serverEvents: { bell: z.null() },
});

const aborted = (signal) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

class Table extends Actor {
  static events = events;
  calls = {
    vote: (card, { userId }) => {
      this.storage.set(`vote ${userId}`, card);
      return this.storage.keys("vote ").length;
    },
    later: async (ms) => {
      await Promise.race([sleep(this.cluster.node.clock, ms), aborted(this.signal)]);
      return "done";
    },
    refuse: () => {
      throw new InvalidDataError("not your turn");
    },
    fail: () => {
      throw new Error("a secret");
    },
    ring: (data) => this.emit("bell", data),
  };
  serverCalls = { put: ([key, value]) => this.storage.set(key, value), get: (key) => this.storage.get(key) };
  onConnect(connection) {
    if (connection.userId === "refused") connection.close(4001);
  }
  view({ userId }) {
    if (userId === "cursed") throw new Error("no view");
    return { own: this.storage.get(`vote ${userId}`) ?? null, board: this.storage.get("board") ?? null };
  }
}

function player(site, node, user, key = "table/1") {
  const client = site.connect(node, key, user);
  const reader = new ViewReader();
  let read = 0;
  return {
    ...client,
    call: async (call, data) => resultOf(await client.request(encode({ call, data }))),
    get reader() {
      for (; read < client.heard.length; read++) {
        if (isViewMessage(client.heard[read])) reader.read(client.heard[read]);
      }
      return reader;
    },
  };
}

describe("a class with events", () => {
  test(
    "answers calls after the caller's view, and shows each client only its own",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: Table });
      const [ann, bob] = [player(site, site.nodes[0], "ann"), player(site, site.nodes[1], "bob")];
      await Promise.all([ann.hears(1), bob.hears(1)]);
      expect([await bob.call("vote", 777), bob.reader.view.own]).toEqual([1, 777]);
      expect([await ann.call("vote", 3), ann.reader.view.own]).toEqual([2, 3]);
      expect([ann.heard.join().includes("777"), ann.heard.length, bob.heard.length]).toEqual([false, 2, 2]);
    }),
  );

  test(
    "refuses bad input before any handler, and keeps the connection after a failure",
    inVirtualTime(async (site) => {
      await site.begin(1, { table: Table });
      const ann = player(site, site.nodes[0], "ann");
      const failures = [];
      for (
        const call of [["vote", "x"], ["put", ["a", 1]], ["constructor"], ["refuse"], ["fail"], ["ring", 1]]
      ) {
        const error = await failureOf(ann.call(...call));
        failures.push([error instanceof InvalidDataError, error.code]);
        expect(error.message).not.toContain("secret");
      }
      expect(failures).toEqual([
        [true, "malformed"],
        ...Array(2).fill([false, "unsupported"]),
        [true, "malformed"],
        ...Array(2).fill([false, "handler-failed"]),
      ]);
      await ann.call("ring", null);
      expect([ann.heard.at(-1), ann.ends, site.complaints.length]).toEqual([
        '{"event":"bell","data":null}',
        [],
        2,
      ]);
      expect(await site.nodes[0].all.get("table", "1").storage()).toBeUndefined();
    }),
  );

  test(
    "takes further calls during a slow one, which a handover interrupts",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: Table });
      await site.nodes[0].all.get("table", "1").call("get", "");
      const ann = player(site, site.nodes[1], "ann");
      const slow = failureOf(ann.call("later", 60_000));
      expect([await ann.call("later", 5), await ann.call("vote", 1)]).toEqual(["done", 1]);
      await site.stop(site.nodes[0]);
      expect([(await slow).code, await ann.call("vote", 2), ann.reader.view.own, ann.ends]).toEqual([
        "node-lost",
        1,
        2,
        [],
      ]);
    }),
  );

  test(
    "sends no view to a client that it refuses, and closes only the one whose view fails",
    inVirtualTime(async (site) => {
      await site.begin(1, { table: Table });
      const ann = player(site, site.nodes[0], "ann");
      const others = ["refused", "cursed"].map((user) => site.connect(site.nodes[0], "table/1", user));
      const codes = await Promise.all(others.map(async ({ closed }) => (await closed)[0]));
      expect([codes, others.flatMap(({ heard }) => heard), await ann.call("vote", 1)]).toEqual([
        [4001, 1011],
        [],
        1,
      ]);
    }),
  );

  test(
    "sends one changed field of a large view in a few bytes, and the rest keeps its identity",
    inVirtualTime(async (site) => {
      await site.begin(1, { table: Table });
      const board = Array.from({ length: 4_000 }, (_, id) => ({ id, text: "0123456789" }));
      await site.nodes[0].all.get("table", "1").call("put", ["board", board]);
      const ann = player(site, site.nodes[0], "ann");
      await site.until("the view", () => ann.reader.view !== undefined);
      const before = ann.reader.view;
      await ann.call("vote", 5);
      expect([ann.heard[0].length > 100_000, ann.heard[1].length < 100]).toEqual([true, true]);
      expect([before.own, ann.reader.view.own, ann.reader.view.board === before.board]).toEqual([
        null,
        5,
        true,
      ]);
    }),
  );

  test(
    "computes a view without a parameter once for all",
    inVirtualTime(async (site) => {
      let computed = 0;
      class Shared extends Table {
        view() {
          computed++;
          return this.storage.keys();
        }
      }
      await site.begin(1, { table: Shared });
      const players = [..."abcd"].map((user) => player(site, site.nodes[0], user));
      await site.until("all have a view", () => players.every(({ reader }) => reader.view !== undefined));
      computed = 0;
      await players[0].call("vote", 1);
      await site.until("all have the vote", () => players.every(({ reader }) => reader.view.length === 1));
      expect(computed).toBe(1);
    }),
  );

  test(
    "gives the connection to a view whose parameter has a default",
    inVirtualTime(async (site) => {
      class Hands extends Table {
        view(viewer = null) {
          return this.storage.keys(viewer === null ? "vote " : `vote ${viewer.userId}`);
        }
      }
      await site.begin(1, { table: Hands });
      const [ann, bob] = ["ann", "bob"].map((user) => player(site, site.nodes[0], user));
      await ann.call("vote", 1);
      await bob.call("vote", 2);
      expect([ann.reader.view, bob.reader.view]).toEqual([["vote ann"], ["vote bob"]]);
    }),
  );

  test(
    "keeps another actor's refusal from the client",
    inVirtualTime(async (site) => {
      class Asking extends Table {
        calls = { ...this.calls, fail: () => this.actors.get("table", "2").call("put", "a secret") };
      }
      await site.begin(1, { table: Asking });
      const ann = player(site, site.nodes[0], "ann");
      expect((await failureOf(ann.call("fail"))).code).toBe("handler-failed");
    }),
  );
});

test(
  "a class without events publishes neither calls nor a view",
  inVirtualTime(async (site) => {
    class Old extends Actor {
      calls = { vote: () => this.storage.set("voted", true) };
      view() {
        return "private";
      }
    }
    await site.begin(1, { table: Old });
    const ann = player(site, site.nodes[0], "ann");
    const errors = [
      await failureOf(ann.call("vote")),
      await failureOf(site.nodes[0].all.get("table", "1").call("vote")),
    ];
    expect([errors.map(({ code }) => code), ann.heard]).toEqual([["unsupported", "unsupported"], []]);
  }),
);

describe("alarms with names", () => {
  function jobsFor(log) {
    return class Jobs extends Actor {
      onRequest(text) {
        const [name, delayMs, data] = JSON.parse(text);
        this.setAlarm(delayMs === null ? null : this.now() + delayMs, { name, data });
      }
      async onAlarm({ name, data, signal }) {
        log.push(`${name} ${data}`);
        if (data === "long") await aborted(signal).finally(() => log.push(`${name} ended`));
      }
    };
  }
  const set = (node, ...alarm) => node.all.get("jobs", "1").request(JSON.stringify(alarm));

  test(
    "ring apart, with their data, and a cancel ends a running one",
    inVirtualTime(async (site) => {
      const log = [];
      await site.begin(1, { jobs: jobsFor(log) });
      const [node] = site.nodes;
      for (
        const alarm of [["job", 0, "long"], ["b", 300, 2], ["gone", 200, 0], ["a", 100, 1], ["gone", null]]
      ) {
        await set(node, ...alarm);
      }
      await site.until("three have rung", () => log.length === 3);
      await set(node, "job", null);
      await site.until(
        "nothing is kept",
        async () => await node.all.get("jobs", "1").inspect() === undefined,
      );
      expect([log, site.complaints]).toEqual([["job long", "a 1", "b 2", "job ended"], []]);
    }),
  );

  test(
    "that a deploy interrupts ring again on the next host",
    inVirtualTime(async (site) => {
      const log = [];
      await site.begin(3, { jobs: jobsFor(log) });
      await set(site.nodes[0], "job", 0, "long");
      await site.until("the job runs", () => log.length === 1);
      await site.stop(site.nodes[0]);
      await site.until("it runs again", () => log.length === 3);
      expect([log, site.complaints]).toEqual([["job long", "job ended", "job long"], []]);
    }),
  );
});

describe("versions", () => {
  const versioned = (version, migrate = () => {}) =>
    class extends Table {
      static version = version;
      onStart({ storedVersion }) {
        if (storedVersion < version) return migrate(this.storage, storedVersion);
      }
    };

  test(
    "a migration is kept as a whole, and an older class leaves the actor alone until a repair",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: versioned(1) }, { idleMs: 50 });
      const handle = site.nodes[0].all.get("table", "1");
      await handle.call("put", ["cents", 5]);
      await site.asleep();
      let attempts = 0;
      const migrate = async (storage) => {
        storage.set("cents", storage.get("cents") * 100);
        await storage.sync();
        await site.sleep(20);
        if (++attempts === 1) throw new Error("half done");
      };
      const newer = await site.add({ table: () => new (versioned(2, migrate))() });
      await site.until(
        "the migration",
        () => newer.all.get("table", "1").call("get", "cents").catch(() => false),
      );
      await site.asleep();
      expect([await handle.call("get", "cents"), (await handle.inspect()).version, attempts]).toEqual([
        500,
        2,
        2,
      ]);

      await site.stop(newer);
      const error = await failureOf(handle.call("get", "cents"));
      expect([error.code, /version 2.*version 1/.test(error.message)]).toEqual(["unsupported", true]);
      await handle.repair({ set: { cents: 5 }, version: 1 });
      expect([await handle.call("get", "cents"), (await site.journal("table/1")).contentType]).toEqual([
        5,
        "application/x-flotilla-actor.2;version=1",
      ]);
    }),
  );
});

describe("an operator", () => {
  class Fragile extends Table {
    onStart() {
      if (this.storage.get("poison") === true) throw new Error("poisoned");
      this.storage.set("starts", (this.storage.get("starts") ?? 0) + 1);
      this.setAlarm(this.now() + 3_600_000, { name: "tidy", data: "private" });
    }
  }

  test(
    "lists and reads actors without starting or creating any",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: Fragile }, { idleMs: 50 });
      const [{ all }, other] = site.nodes;
      for (const name of ["acme:1", "acme:2", "acme:3", "zeta:1"]) {
        await all.get("table", name).call("put", ["k", name]);
      }
      await site.asleep();
      await player(site, other, "ann", "table/acme:2").call("vote", 1);
      const first = await all.list({ prefix: "table/acme:", limit: 2 });
      const second = await all.list({ prefix: "table/acme:", limit: 2, after: first.next });
      expect([...first.actors, ...second.actors].map(({ name, nodeId }) => [name, nodeId !== null])).toEqual([
        ["acme:1", false],
        ["acme:2", true],
        ["acme:3", false],
      ]);
      expect([second.next, await other.all.get("table", "acme:1").storage()]).toEqual([null, {
        k: "acme:1",
        starts: 1,
      }]);
      expect([await all.get("table", "none").storage(), await all.get("table", "none").erase()]).toEqual([
        undefined,
        false,
      ]);
      expect([(await failureOf(all.get("table", "none").repair({}))).code, await site.journal("table/none")])
        .toEqual([
          "not-found",
          undefined,
        ]);
    }),
  );

  test(
    "repairs a running actor, and one whose onStart throws",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: Fragile });
      const ann = player(site, site.nodes[0], "ann");
      const handle = site.nodes[1].all.get("table", "1");
      await ann.call("vote", 1);
      await handle.repair({ set: { "vote ann": 9 } });
      await site.until("her view", () => ann.reader.view.own === 9);
      await handle.repair({ set: { poison: true } });
      expect((await failureOf(handle.call("get", "starts"))).code).toBe("handler-failed");
      await handle.repair({ delete: ["poison"] });
      expect([await ann.call("vote", 2), ann.ends]).toEqual([1, []]);
    }),
  );

  test(
    "erases an actor with its clients and alarms, and nothing brings it back",
    inVirtualTime(async (site) => {
      await site.begin(2, { table: Fragile });
      const players = site.nodes.map((node, at) => player(site, node, `user${at}`));
      for (const each of players) await each.call("vote", 123_456);
      const { all, cluster } = site.nodes[1];
      expect(await all.get("table", "1").erase()).toBe(true);
      await site.until(
        "the clients have ended",
        () => players.every(({ ends }) => ends.at(-1)?.code === 1000),
      );
      await site.asleep();
      const backup = await new Response(cluster.backup()).text();
      expect([await all.list(), await site.logs(), /vote|private/.test(backup)]).toEqual([
        { actors: [], next: null },
        ["./actors/table/1"],
        false,
      ]);
    }),
  );
});
