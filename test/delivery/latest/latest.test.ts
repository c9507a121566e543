/** Channels with `latest`. sequences.test.ts tries them with faults. */
import { describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createCluster } from "../../../mod.ts";
import { publicationOf } from "../../../src/delivery/channel/history/page.ts";
import { Value } from "../../../src/delivery/channel/latest/value.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { decodeEntry } from "../../../src/store/log/entry.ts";
import { encodePublicationHead } from "../../../src/protocol/relayed.ts";
import { latestStore } from "../../../src/addons/stores/mod.ts";
import { Line } from "../../alarms/line.ts";
import { startServer } from "../../store/redis/replicated.ts";
import { LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { askRedis, someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const start = (count = 1, more = {}) =>
  LogNodes.start(count, { channels: { "*": { latest: true } }, ...more });
const stored = async (room) => (await room.history()).map(({ data }) => data);
const inRedis = ({ url }) => ({ engine: url, nodes: undefined, bootstrapExpect: undefined });
const skewed = (ms) => ({ clock: { ...systemClock, wallTime: () => Date.now() + ms } });

function hold(client, name) {
  const got = [];
  const subscription = client.subscribe(name, {
    onMessage: (text) => got.push(text),
    onDeleted: () => got.push("deleted"),
  });
  return { got, subscription, has: (text) => until(text, () => got.at(-1) === text) };
}

describe("a channel with latest", () => {
  test("gives each subscription of a client the current value once, and then all that a quick client can read", async () => {
    await using all = await start(2);
    const room = all.clusters[1].channel("cpu"), client = await all.client(all.nodes[0]);
    await room.publish("first");
    const one = hold(client, "cpu");
    await one.has("first");
    const other = hold(client, "cpu");
    await other.has("first");
    for (const text of numbers(0, 200)) await room.publish(text), await one.has(text);
    expect([one.got, other.got]).toEqual([["first", ...numbers(0, 200)], one.got]);
    for (const { subscription } of [one, other]) subscription.close();
    await until("the end", async () => (await room.members()).length === 0);
    const again = hold(client, "cpu");
    await again.has("199");
    expect(again.got).toEqual(["199"]);
  });

  test("has little on its way to an SDK client that does not read, although a proxy takes it all", async () => {
    await using all = await start();
    const [{ cluster, url }] = all.nodes, room = cluster.channel("cpu");
    await using line = await Line.open(() => Number(new URL(url).port));
    const { got, has } = hold(await all.client(`ws://127.0.0.1:${line.port}`), "cpu");
    await room.publish("first");
    await has("first");
    line.stall(true);
    for (const text of numbers(0, 400)) await room.publish(text.padEnd(100));
    line.stall(false);
    await has("399".padEnd(100));
    expect(got.length).toBeLessThan(100);
  });

  test("stores a burst in two writes, and what is left at a shutdown", async () => {
    await using all = await start(3);
    const [a, b] = all.clusters, consumed = [];
    await a.consume(
      "backend",
      { events: ["message"] },
      (events) => void consumed.push(...events.map(({ data }) => data)),
    ).ready;
    for (const text of numbers(0, 100)) void b.channel("cpu").publish(text);
    await until("the consumer", () => consumed.at(-1) === "99");
    expect(consumed).toEqual(["0", "99"]);
    await b.channel("cpu").publish("last");
    await b.shutdown();
    expect(await stored(a.channel("cpu"))).toEqual(["last"]);
  });

  test("gives each listener on a server the current value, and forgets one that is erased", async () => {
    await using all = await start();
    const [cluster] = all.clusters, room = cluster.channel("cpu"), seen = [];
    await room.publish("hers", { userId: "ann" });
    for (const at of [1, 2]) {
      room.on("message", (text, { userId }) => seen.push(`${text} of ${userId}`));
      await until("the value", () => seen.length === at);
    }
    expect(seen).toEqual(["hers of ann", "hers of ann"]);
    expect((await cluster.user("ann").erase()).messages).toBe(1);
    const { got, subscription, has } = hold(await all.client(all.nodes[0]), "cpu");
    await subscription.ready;
    await room.publish("next");
    await has("next");
    expect(got).toEqual(["next"]);
  });

  test("stores a value that it has shown, although its publisher has crashed", async () => {
    await using all = await start(3);
    const [a, , c] = all.clusters;
    const { has } = hold(await all.client(all.nodes[0]), "cpu");
    for (const text of ["stored", "waiting"]) await c.channel("cpu").publish(text);
    await has("waiting");
    c.node.channels.latest.saver.flush = () => Promise.resolve();
    await c.shutdown({ force: true });
    await until("the store", async () => (await stored(a.channel("cpu")))[0] === "waiting");
  }, 30_000);

  test("gives the value once to a subscription that begins while the last one ends", async () => {
    await using all = await start();
    const room = all.clusters[0].channel("cpu"), client = await all.client(all.nodes[0]);
    await room.publish("first");
    const one = hold(client, "cpu");
    await one.has("first");
    one.subscription.close();
    await Promise.resolve();
    const { got, subscription, has } = hold(client, "cpu");
    await subscription.ready;
    await has("first");
    await client.channel("other").subscribe();
    await room.publish("next");
    await has("next");
    expect(got).toEqual(["first", "next"]);
  });

  for (const loss of ["everything", "its newest writes"]) {
    test.skipIf(withoutBrokers)(`stores a watched value again when Redis has lost ${loss}`, async () => {
      await using held = new AsyncDisposableStack();
      const folder = held.adopt(
        mkdtempSync(join(tmpdir(), "latest-")),
        (path) => rmSync(path, { recursive: true }),
      );
      const redis = held.use(await startRedis(undefined, ["--dir", folder]));
      const all = held.use(
        await start(2, { engine: redis.url, nodes: undefined, bootstrapExpect: undefined }),
      );
      const room = all.clusters[0].channel("cpu"), { got, has } = hold(await all.client(all.nodes[1]), "cpu");
      const isStored = (text) => stored(room).then(([first]) => first === text, () => false);
      for (const text of ["older", "newer"]) {
        await room.publish(text);
        await has(text);
        await until(`${text} in the store`, () => isStored(text));
        if (text === "older" && loss !== "everything") await askRedis(redis.url, "SAVE");
      }
      await redis[Symbol.asyncDispose]();
      const again = await startRedis(Number(new URL(redis.url).port), ["--dir", folder]);
      held.defer(() => all[Symbol.asyncDispose]().finally(() => again[Symbol.asyncDispose]()));
      await until("the value", () => isStored("newer"));
      await hold(await all.client(all.nodes[0]), "cpu").has("newer");
      expect(got).toEqual(["older", "newer"]);
    }, 60_000);
  }

  test.skipIf(withoutBrokers)("dates the first value of a new node by Redis's clock", async () => {
    await using redis = await startRedis();
    await using all = await start(1, { engine: redis.url, nodes: undefined, bootstrapExpect: undefined });
    const { has } = hold(await all.client(all.nodes[0]), "cpu");
    const clock = { ...systemClock, wallTime: () => Date.now() + 20_000 };
    const { cluster } = await all.add("ahead", { clock });
    await cluster.channel("cpu").publish("first");
    await until("the store", async () => (await stored(cluster.channel("cpu"))).length === 1);
    const { promise, resolve } = Promise.withResolvers();
    cluster.channel("cpu").on("message", (_, { time }) => resolve(time));
    expect(await promise).toBeLessThan(Date.now() + 10_000);
    await has("first");
  });

  test.skipIf(withoutBrokers)("dates a value by Redis's clock while Redis is away", async () => {
    await using redis = await startRedis();
    await using all = await start(1, { ...inRedis(redis), ...skewed(20_000) });
    const room = all.clusters[0].channel("cpu");
    const heard = new Promise((resolve) => room.on("message", (_, { time }) => resolve(time)));
    await redis[Symbol.asyncDispose]();
    await until("the outage", () => all.clusters[0].warnings.length > 0);
    await room.publish("first");
    expect(await heard).toBeLessThan(Date.now() + 10_000);
  }, 30_000);

  test("reads values from the store when they do not fit into the node's memory", async () => {
    await using all = await start(1, { clientBytesMax: 16_777_216 });
    const [cluster] = all.clusters, names = numbers(0, 20), text = (name) => name.padEnd(100_000);
    for (const name of names) {
      await cluster.channel(name).publish(text(name));
      await until("the store", async () => (await stored(cluster.channel(name))).length === 1);
    }
    for (const user of ["ann", "bob"]) {
      const client = await all.client(all.nodes[0], {}, user);
      await Promise.all(names.map((name) => hold(client, name).has(text(name))));
    }
  });

  test("takes a client's publication, and keeps no ephemeral one", async () => {
    await using all = await start(1, { channels: { "*": { latest: true, ephemeral: true } } });
    const room = (await all.client(all.nodes[0])).channel("cpu"), seen = record(room);
    await room.subscribe();
    await room.publish(Uint8Array.of(1));
    await room.publish("passing", { ephemeral: true });
    await until("both", () => seen.data.length === 2);
    await until("the store", async () => (await stored(all.clusters[0].channel("cpu"))).length === 1);
    expect(await all.clusters[0].channel("cpu").history()).toMatchObject([{
      data: Uint8Array.of(1),
      userId: "ann",
    }]);
  });

  test.skipIf(withoutBrokers)("deletes a watched value again when Redis has lost the deletion", async () => {
    await using held = new AsyncDisposableStack();
    const redis = await startServer(held);
    const all = held.use(await start(1, inRedis(redis)));
    const room = all.clusters[0].channel("cpu");
    const { got, has } = hold(await all.client(all.nodes[0]), "cpu");
    await room.publish("hers", { userId: "ann" });
    await has("hers");
    await all.clusters[0].node.channels.latest.saver.flush();
    await askRedis(redis.url, "SAVE");
    await all.clusters[0].user("ann").erase();
    await has("deleted");
    await redis.server.restart();
    await until("the deletion", () => stored(room).then(({ length }) => length === 0, () => false));
    expect(got).toEqual(["hers", "deleted"]);
  }, 60_000);

  test("excludes history", () => {
    const channels = { "*": { latest: true, history: { entries: 1 } } };
    expect(() => createCluster({ dev: true, channels })).toThrow("excludes history");
  });

  test("opens a stored value of format 1, whose payload earlier releases read, too", () => {
    // Never change these bytes. Add others for each new format.
    const bytes = Buffer.from(
      "030003616e6e29746162" + "0a31" +
        Buffer.from("01a2e00d6b38" + "00000000002a" + "000000000007").toString("hex") + "3432",
      "hex",
    );
    const { frame, copies } = Value.of("ccpu", publicationOf({ offset: "", time: 1, bytes }));
    expect([frame, copies.to.except]).toMatchObject([{
      data: "42",
      origin: 42,
      number: 7,
      info: { time: 0x01a2e00d6b38, userId: "ann" },
    }, "tab"]);
    expect(Buffer.from(decodeEntry(bytes).payload).toString()).toBe("42");
  });
});

describe.skipIf(withoutBrokers)("latest values on nodes whose clocks differ", () => {
  for (const store of ["the embedded store", "Redis"]) {
    const startSkewed = async (held) => {
      const all = held.use(await start(1, store === "Redis" ? inRedis(held.use(await someRedis())) : {}));
      await all.add("behind", skewed(-20_000));
      await all.add("ahead", skewed(20_000));
      const haveMet = (cluster) => cluster.ready && cluster.view().nodes.length === 3;
      await until("the nodes", () => all.clusters.every(haveMet));
      return all;
    };

    test(`end as the one that was published last, in ${store}`, async () => {
      await using held = new AsyncDisposableStack();
      const all = await startSkewed(held);
      const [a, behind, ahead] = all.clusters;
      const names = numbers(0, 30);
      for (const name of names) {
        for (const node of [ahead, a, behind]) await node.channel(name).publish(node.nodeId);
      }
      await Promise.all(all.clusters.map(({ node: parts }) => parts.channels.latest.saver.flush()));
      expect(await Promise.all(names.map((name) => stored(a.channel(name))))).toEqual(
        names.map(() => ["behind"]),
      );
    }, 30_000);

    test(
      `leave the store once subscribers are told of a deletion that has failed halfway, in ${store}`,
      async () => {
        await using held = new AsyncDisposableStack();
        const all = await startSkewed(held);
        const [a] = all.clusters;
        const { has } = hold(await all.client(all.nodes[0]), "cpu");
        await a.channel("cpu").publish("stored");
        await a.node.channels.latest.saver.flush();
        await a.channel("cpu").publish("waiting");
        await has("waiting");
        await a.node.channels.latest.deletions.beforeClear("ccpu");
        const values = () => stored(a.channel("cpu"));
        await until("the older value to go", async () => !(await values()).includes("stored"));
        // On a slow machine, the newer value is stored before the deletion begins.
        await has((await values())[0] ?? "deleted");
      },
      30_000,
    );

    test.each(["clearHistory", "erase"])(
      `are deleted by %s() before they are stored, and subscribers are told, in ${store}`,
      async (call) => {
        await using held = new AsyncDisposableStack();
        const all = await startSkewed(held);
        const [a, behind, ahead] = all.clusters;
        const { got, has } = hold(await all.client(all.nodes[0]), "cpu");
        const away = await all.traveller(all.nodes[0], {}, "bob");
        const values = latestStore(away.client, ["cpu"]);
        held.defer(values.subscribe(() => {}));
        await ahead.channel("cpu").publish("stored");
        await until("the first value", () => values.get().size === 1);
        await away.leave();
        await ahead.channel("cpu").publish("waiting", { userId: "ann" });
        await has("waiting");
        await (call === "erase" ? behind.user("ann").erase() : behind.channel("cpu").clearHistory());
        await ahead.node.channels.latest.saver.flush();
        expect(await stored(a.channel("cpu"))).toEqual([]);
        await has("deleted");
        away.comeBack(all.nodes[1]);
        await until("the returning client to drop its value", () => values.get().size === 0);
        await behind.channel("cpu").publish("next", { userId: "ann" });
        await has("next");
        expect(got.slice(-3)).toEqual(["waiting", "deleted", "next"]);
      },
      30_000,
    );
  }

  test("erase() keeps another user's value that has replaced hers and is not stored yet", async () => {
    await using all = await start(2);
    const [a, b] = all.clusters;
    for (const userId of ["ann", "bob"]) await b.channel("cpu").publish(userId, { userId });
    await a.user("ann").erase();
    await until("his value", async () => (await stored(a.channel("cpu")))[0] === "bob");
  });

  test("erase() also deletes a value that a node stores long afterwards", async () => {
    await using all = await start(2);
    const [a, b] = all.clusters;
    const { store } = b.node.logs;
    const gate = Promise.withResolvers();
    const write = store.write.bind(store);
    store.write = (name, given) => gate.promise.then(() => write(name, given));
    await b.channel("cpu").publish("hers", { userId: "ann" });
    await a.user("ann").erase();
    gate.resolve();
    await b.node.channels.latest.saver.flush();
    expect(await stored(a.channel("cpu"))).toEqual([]);
  }, 30_000);

  test("a note of format 1 that a user was erased keeps her late values out", async () => {
    await using all = await start();
    const [cluster] = all.clusters;
    const { store } = cluster.node.logs;
    // Never change this name and this version. Add others for each new format.
    const name = "./erasures/1/49915e0d7d4b402e3017d010bc1c0e83cac6c797d6c16e66340fe3268693a6a1";
    const version = "019000000000" + "ffffffffffff" + "000000000000";
    await store.write(name, {
      kind: "append",
      entries: [],
      settings: { contentType: "text/plain" },
      version,
    });
    const isErased = (time) => {
      const head = {
        origin: 1,
        number: 1,
        channel: "cpu",
        info: { connectionId: null, userId: "ann", time },
        isValue: true,
      };
      return cluster.node.channels.latest.deletions.isErased(
        "ccpu",
        new Value("ccpu", "", encodePublicationHead(head, true), 0),
      );
    };
    expect([await isErased(0x019000000000), await isErased(0x019000000001)]).toEqual([true, false]);
  });

  test("keep their order when the embedded store gets a leader whose clock is behind", async () => {
    await using all = await start(1);
    const others = [await all.add("b", skewed(-20_000)), await all.add("c", skewed(-20_000))];
    const [a, b, c] = all.clusters;
    await until("the members", () => others.every(({ cluster }) => cluster.ready));
    await b.channel("cpu").publish("first");
    await b.node.channels.latest.saver.flush();
    await a.shutdown();
    await until("a new leader", () => b.isLeader || c.isLeader);
    // The nodes look for a new keeper of the time five times a second.
    for (const text of numbers(0, 200)) await b.channel("other").publish(text);
    await c.channel("cpu").publish("second");
    await c.node.channels.latest.saver.flush();
    expect(await stored(b.channel("cpu"))).toEqual(["second"]);
  }, 60_000);
});
