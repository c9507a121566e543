import { describe, expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { askRedis, someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";
import { inVirtualTime } from "./virtual_site.ts";

const MIB = 1_048_576;

/** Runs the function that a test has given it, and records its alarms. */
function boxes() {
  const jobs = [], rung = [], hooks = {};
  class Box extends Actor {
    onStart() {
      return hooks.onStart?.(this);
    }
    async onRequest(number) {
      return JSON.stringify(await jobs[number](this) ?? null);
    }
    onAlarm() {
      rung.push({ name: this.name, at: Date.now() });
      return hooks.onAlarm?.(this);
    }
    onStop() {
      return hooks.onStop?.(this);
    }
  }
  const run = async (node, name, job, options) =>
    JSON.parse(await node.all.get("box", name).request(String(jobs.push(job) - 1), options));
  return { kinds: { box: Box }, run, rung, hooks };
}

describe.each(withoutBrokers ? ["embedded"] : ["embedded", "engine"])("actors in the store %s", (store) => {
  async function start(count, kinds, { cluster, ...settings } = {}) {
    const redis = store === "engine" ? await someRedis() : undefined;
    const site = await Site.start(count, kinds, {
      ...settings,
      cluster: { ...redis && { engine: redis.url }, ...cluster },
    });
    const dispose = site[Symbol.asyncDispose].bind(site);
    return Object.assign(site, {
      [Symbol.asyncDispose]: () => dispose().then(() => redis?.[Symbol.asyncDispose]()),
    });
  }

  test(
    "keep values, deletions and the writes of onStop through their sleep, and write nothing for a read",
    async () => {
      const { kinds, run, hooks } = boxes();
      await using site = await start(2, kinds, { idleMs: 300, cluster: { logs: { appendBytesMax: 1_024 } } });
      const [a, b] = site.nodes, long = "ü".repeat(5_000);
      await run(a, "1", ({ storage }) => {
        for (
          const [key, value] of Object.entries({
            "b": [1, { x: null }],
            "a/1": long,
            "a/2": Uint8Array.of(7),
            "gone": 0,
          })
        ) storage.set(key, value);
      });
      await run(b, "1", ({ storage }) => (storage.get("b").push("only a copy"), storage.delete("gone")));
      const { lastOffset } = await site.journal("box/1");
      await run(b, "1", ({ storage }) => storage.keys());
      expect((await site.journal("box/1")).lastOffset).toBe(lastOffset);
      await site.asleep();
      hooks.onStop = async ({ storage }) => storage.set("stopped", await Promise.resolve(true));
      await run(a, "1", () => {});
      await site.asleep();
      expect(
        await run(
          b,
          "1",
          (
            { storage },
          ) => [
            storage.keys(),
            storage.keys("a/"),
            storage.get("a/1"),
            storage.get("a/2")[0],
            storage.get("b"),
          ],
        ),
      )
        .toEqual([["a/1", "a/2", "b", "stopped"], ["a/1", "a/2"], long, 7, [1, { x: null }]]);
    },
    30_000,
  );

  test("list their keys in order while these change", async () => {
    const { kinds, run } = boxes();
    await using site = await start(1, kinds);
    const lists = await run(site.nodes[0], "1", ({ storage }) => {
      for (const key of ["b/2", "a", "b/1"]) storage.set(key, 1);
      const before = storage.keys("b/");
      storage.delete("b/2");
      for (const key of ["b/1", "", "b/0", "c"]) storage.set(key, 2);
      return [before, storage.keys("b/"), storage.keys()];
    });
    expect(lists).toEqual([["b/1", "b/2"], ["b/0", "b/1"], ["", "a", "b/0", "b/1", "c"]]);
  });

  test("are created once when three nodes ask at the same time", async () => {
    const { kinds, run } = boxes();
    await using site = await start(3, kinds);
    const names = Array.from({ length: 30 }, (_, at) => String(at));
    const count = (
      { storage },
    ) => (storage.set("count", (storage.get("count") ?? 0) + 1), storage.get("count"));
    const counts = await Promise.all(
      names.map((name) => Promise.all(site.nodes.map((node) => run(node, name, count)))),
    );
    expect(counts.map((each) => each.sort())).toEqual(names.map(() => [1, 2, 3]));
  }, 30_000);

  test("have a journal below three times their storage plus 128 KiB", async () => {
    const { kinds, run } = boxes(), writes = scale(1_500, 100_000), value = (at) => String(at).padStart(200);
    await using site = await start(1, kinds, { idleMs: 100, cluster: { logs: { appendBytesMax: 4_096 } } });
    const [a] = site.nodes;
    for (let from = 0; from < writes; from += 500) {
      await run(a, "1", async ({ storage }) => {
        for (let at = from; at < from + 500; at++) {
          storage.set(`key ${at % 50}`, value(at)), await storage.sync();
        }
      });
      expect((await site.journal("box/1")).bytes).toBeLessThan(3 * 50 * 200 + 131_072);
    }
    await site.asleep();
    expect(await run(a, "1", ({ storage }) => [storage.keys().length, storage.get("key 0")])).toEqual([
      50,
      value(writes - 50),
    ]);
  }, 600_000);

  test("leave a journal that expires only while they are empty", async () => {
    const { kinds, run } = boxes();
    await using site = await start(1, kinds, { idleMs: 50 });
    const [a] = site.nodes, expiries = [];
    for (
      const job of [
        () => {},
        () => {},
        (box) => box.storage.set("x", 1),
        () => {},
        (box) => box.storage.delete("x"),
        (box) => box.setAlarm(8e15),
      ]
    ) {
      await run(a, "1", job);
      await site.asleep();
      expiries.push((await site.journal("box/1")).ttlMs !== undefined);
    }
    expect(expiries).toEqual([true, true, false, false, true, false]);
  }, 30_000);

  test(
    "ring the alarms that became due while all nodes were down: none early, none that was cancelled",
    async () => {
      const { kinds, run, rung } = boxes();
      await using site = await start(1, kinds, {
        cluster: store === "engine" ? {} : { dataDir: emptyFolder() },
      });
      const [a] = site.nodes,
        soon = Date.now() + 1_500,
        times = {
          due: [soon],
          cancelled: [soon, null],
          earlier: [8e15, soon],
          later: [soon, soon + 2_000],
          far: [soon, 8e15],
        };
      for (const [name, each] of Object.entries(times)) {
        for (const time of each) await run(a, name, (box) => box.setAlarm(time));
      }
      await site.stop(a, { force: true });
      await until("the alarms to be due", () => Date.now() > soon);
      expect(rung).toEqual([]);
      await site.restart(1);
      await until("three alarms", () => rung.length === 3);
      expect(rung.map(({ name, at }) => [name, at >= times[name].at(-1)]).sort()).toEqual([["due", true], [
        "earlier",
        true,
      ], ["later", true]]);
      expect(await run(site.running[0], "far", (box) => box.getAlarm())).toBe(8e15);
    },
    60_000,
  );
});

test("keeps the writes of a slow onStop when all nodes with folders stop together", async () => {
  const { kinds, run, hooks } = boxes();
  await using site = await Site.start(3, kinds, { cluster: { dataDir: emptyFolder() } });
  await run(site.nodes[0], "1", ({ storage }) => storage.set("stopped", false));
  hooks.onStop = async ({ storage }) => {
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    storage.set("stopped", true);
  };
  await Promise.all(site.running.map((node) => site.stop(node)));
  hooks.onStop = undefined;
  await site.restart(3);
  expect(await run(site.running[0], "1", ({ storage }) => storage.get("stopped"))).toBe(true);
  expect(site.complaints).toEqual([]);
}, 30_000);

describe("a handler", () => {
  test(
    "that stores too much, or no JSON, gets an error and changes nothing",
    inVirtualTime(async (site) => {
      const { kinds, run } = boxes();
      await site.begin(1, kinds);
      const codeOf = (action) => {
        try {
          action();
        } catch ({ code, message }) {
          return message.includes("box/1") && code;
        }
      };
      expect(
        await run(site.nodes[0], "1", async (box) => {
          const { storage } = box, part = new Uint8Array(MIB - 100);
          const codes = [undefined, new Map(), { bytes: part }, 1n, new Uint8Array(16 * MIB)].map((value) =>
            codeOf(() => storage.set("x", value))
          );
          for (let at = 0; at < 16; at++) storage.set(`part ${at}`, part), await storage.sync();
          return [
            ...codes,
            codeOf(() => storage.set("x", part)),
            codeOf(() => box.setAlarm("soon")),
            codeOf(() => box.broadcast({})),
            storage.keys("x"),
          ];
        }),
      ).toEqual([
        ...Array(4).fill("invalid-option"),
        "too-large",
        "too-large",
        "invalid-option",
        "invalid-option",
        [],
      ]);
    }),
  );

  test(
    "that hangs holds up neither other actors nor a deploy, and its caller is told",
    inVirtualTime(async (site) => {
      const { kinds, run, hooks } = boxes();
      hooks.onStop = async ({ storage }) => (await storage.sync(), storage.set("stopped", true));
      await site.begin(3, kinds);
      const [a, b] = site.nodes;
      let signal;
      const hanging = failureOf(
        run(a, "1", (box) => (signal = box.signal, box.storage.set("x", 1), new Promise(() => {}))),
      );
      expect((await failureOf(run(a, "2", () => new Promise(() => {}), { timeoutMs: 50 }))).code).toBe(
        "timeout",
      );
      expect(await run(a, "3", () => "fine")).toBe("fine");
      await site.stop(a);
      expect(site.complaints.join()).toMatch(/stopped before its handlers.*box\/1.*onRequest/);
      expect(await run(b, "1", ({ storage }) => storage.get("stopped"))).toBe(true);
      expect([(await hanging).code, signal.aborted, await run(b, "1", ({ storage }) => storage.get("x"))])
        .toEqual(["node-lost", true, 1]);
    }),
  );

  test(
    "that fails in onStart is not called again at once, on any node, and the log names the actor",
    inVirtualTime(async (site) => {
      const { kinds, run, hooks } = boxes();
      await site.begin(2, kinds);
      let starts = 0;
      hooks.onStart = ({ name }) => {
        if (name === "bad" && starts++ === 0) throw new Error("a fault");
      };
      for (const node of site.nodes) {
        expect((await failureOf(run(node, "bad", () => {}))).code).toBe("handler-failed");
      }
      expect([starts, await run(site.nodes[0], "good", () => "fine"), site.complaints[0]]).toEqual([
        1,
        "fine",
        expect.stringMatching(/box\/bad.*onStart.*a fault/),
      ]);
      await site.until(
        "the next start",
        async () => await failureOf(run(site.nodes[1], "bad", () => {})) === undefined,
      );
    }),
  );

  test(
    "that fails in onAlarm is called again",
    inVirtualTime(async (site) => {
      const { kinds, run, rung, hooks } = boxes();
      await site.begin(1, kinds, { idleMs: 50 });
      hooks.onAlarm = async () => {
        if (rung.length === 1) throw new Error("a fault");
      };
      await run(site.nodes[0], "1", (box) => box.setAlarm(new Date(box.now())));
      await site.until("the second ring", () => rung.length === 2);
      expect(await run(site.nodes[0], "1", (box) => box.getAlarm())).toBe(null);
    }),
  );

  test("runs on a peer for a guest, and for a node that lacks the kind", async () => {
    const { kinds, run } = boxes();
    await using site = await Site.start(1, kinds);
    const others = [await site.add({ guest: true, bootstrapExpect: undefined }), await site.add({}, {})];
    expect(await Promise.all(others.map((node, at) => run(node, String(at), ({ name }) => name)))).toEqual([
      "0",
      "1",
    ]);
    expect(site.nodes.map(({ cluster }) => cluster.node.tally.actors.running)).toEqual([2, 0, 0]);
  }, 30_000);
});

describe.skipIf(withoutBrokers)("actors in Redis", () => {
  test("are restored from a backup into the other store, with the alarms that they had in it", async () => {
    const wakeUpsAt = ({ cluster }) =>
      cluster.node.logs.store.list({ prefix: "./wake-ups/", after: "", limit: 9 });
    async function move(fromRedis) {
      await using redis = await startRedis();
      const stores = [{}, { engine: redis.url }], [from, to] = fromRedis ? stores.toReversed() : stores;
      const before = boxes(), { kinds, run, rung } = boxes();
      // An alarm stays set while its handler fails.
      before.hooks.onAlarm = () => Promise.reject(new Error("not here"));
      await using source = await Site.start(1, before.kinds, { cluster: from });
      const [node] = source.nodes;
      for (const name of ["cancelled", "set"]) {
        await before.run(node, name, (box) => {
          box.storage.set("x", name.repeat(100_000));
          box.setAlarm(Date.now() + 1_000);
        });
      }
      const backup = node.cluster.backup().values(), chunks = [(await backup.next()).value];
      // The backup has the first actor, and has not yet come to the wake-ups.
      await before.run(node, "cancelled", (box) => box.setAlarm(null));
      await until("one wake-up to go", async () => (await wakeUpsAt(node)).length === 1);
      for await (const chunk of backup) chunks.push(chunk);
      await source.stop(node, { force: true });

      await using target = await Site.start(1, kinds, { cluster: to });
      await target.nodes[0].cluster.restore(new Blob(chunks).stream());
      await until("the alarms", () => rung.length >= 2);
      expect(rung.map(({ name }) => name).sort()).toEqual(["cancelled", "set"]);
      expect((await wakeUpsAt(target.nodes[0])).filter((name) => !name.includes("/box/"))).toEqual([]);
      expect(await run(target.nodes[0], "set", ({ storage }) => storage.get("x"))).toBe(
        "set".repeat(100_000),
      );
    }
    await Promise.all([move(false), move(true)]);
  }, 90_000);

  test("have one host again after FLUSHALL, and their clients are told", async () => {
    class Counter extends Actor {
      onMessage() {
        this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
        this.broadcast(String(this.storage.get("count")));
      }
    }
    await using redis = await startRedis();
    await using site = await Site.start(2, { counter: Counter }, { cluster: { engine: redis.url } });
    const join = async () => {
      const clients = site.nodes.map((node) => site.plain(node, "counter/1"));
      await Promise.all(clients.map(({ opened }) => opened));
      await until(
        "both to hear a move",
        () => (clients[0].socket.send("move"), clients.every(({ heard }) => heard.length > 0)),
      );
      return clients;
    };
    const before = await join();
    await askRedis(redis.url, "FLUSHALL");
    expect(await Promise.all(before.map(async ({ closed }) => (await closed)[0]))).toEqual([1013, 1013]);
    const running = () => site.nodes.map(({ cluster }) => cluster.node.tally.actors.running).sort();
    // A node that only now notices the loss of its heartbeat discards its instance.
    await until("a host", async () => (await join(), running().includes(1)));
    expect(running()).toEqual([0, 1]);
  }, 60_000);
});
