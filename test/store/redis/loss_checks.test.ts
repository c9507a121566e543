/** Which restarts of Redis are told as a gap, to whom, and how often. The judge in test/alarms tries them together. */
import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Server } from "socket.io";
import { io as connectIo } from "socket.io-client";
import { createCluster, silentLogger } from "../../../mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";
import { RIGHTS, sign, startSite } from "../../addons/centrifuge/site.ts";
import { runChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { failureOf, record } from "../../support/log_nodes.ts";
import { askRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const WAIT_MS = 30_000;
const HISTORY = { history: { entries: 100 } };

/** Nodes that reach each other without Redis. */
async function start(count, options = {}) {
  await using held = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "redis-")), logged = [];
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  const redis = held.use(await startRedis(undefined, ["--dir", folder, "--repl-diskless-sync-delay", "0"]));
  const note = (text) => void (text.startsWith("Redis has restarted") && logged.push(text));
  const site = held.use(
    await startSite(count, {
      engine: redis.url,
      transportType: "ws",
      bootstrapExpect: undefined,
      channels: { "*": HISTORY },
      users: HISTORY,
      logs: { clients: true },
      logger: { ...silentLogger, info: note, warn: note },
      ...options,
    }),
  );
  const ask = (...words) => askRedis(redis.url, ...words);
  await until(
    "the visits to all buckets",
    async () => (await ask("KEYS", "*:logs:{[0-9]*:stamp")).length === 256,
    WAIT_MS,
  );
  const kept = held.move(), running = () => site.clusters.filter((cluster) => cluster.running);
  return Object.assign({ site, redis, ask, logged, folder }, {
    stopRedis: () => ask("SHUTDOWN", "SAVE").catch(() => {}),
    startRedis: () => redis.server.restart(),
    /** Resolves with whether a reader at `offset` is told that nothing is missing. */
    async recovers(offset, name = "room") {
      let opened;
      const open = () => running()[0].node.channels.histories.open(`c${name}`, { after: offset });
      await until("Redis to answer", async () => opened = await open().catch(() => undefined), WAIT_MS);
      return opened.recovered;
    },
    /** Loses what `write` writes. */
    async lose(write) {
      await ask("SAVE");
      await write();
      await redis.server.restart();
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  });
}

describe.skipIf(withoutBrokers)("loss checks of Redis", () => {
  test(
    "a loss is told once, only in its bucket, also in a history that nobody has written to since",
    async () => {
      await using world = await start(2);
      const { site } = world, [a, b] = site.clusters;
      const { client, leave, comeBack } = await site.traveller(site.nodes[0], {
        token: await sign({ sub: "ann", channels: RIGHTS }),
      });
      const rooms = ["room", "other"].map((name) => record(client.channel(name)));
      for (const { channel } of rooms) await channel.subscribe().then(() => channel.publish("kept"));
      await until("the messages", () => rooms.every(({ data }) => data.length === 1));
      for (const round of [1, 2]) {
        await leave();
        if (round === 1) await world.lose(() => b.channel("room").publish("lost"));
        comeBack();
        await until("the return", () => rooms.every(({ recovered }) => recovered.length > round), WAIT_MS);
      }
      expect(rooms.map(({ recovered }) => recovered.slice(1))).toEqual([[false, true], [true, true]]);
      await until("both nodes' logs", () => world.logged.length === 2, WAIT_MS);
      expect(world.logged.every((text) => text.includes("may have lost writes"))).toBe(true);
      expect(a.node.logs.boundaries).toEqual({ clean: 255, lossy: 1 });
    },
    60_000,
  );

  test.each(["a", "no"])(
    "a node that stops while Redis is away leaves what it has seen, which shows %s loss",
    async (way) => {
      const isLossy = way === "a";
      await using world = await start(2);
      const [, b] = world.site.clusters, { offset } = await b.channel("room").publish("kept");
      await world.ask("SAVE");
      if (isLossy) await b.channel("room").publish("lost");
      await world.ask("SHUTDOWN", "NOSAVE").catch(() => {});
      await b.shutdown({ deadlineMs: 5_000 });
      await world.startRedis();
      expect(await world.recovers(offset)).toBe(!isLossy);
    },
    60_000,
  );

  test("a guest that has left has told the nodes of its write", async () => {
    await using world = await start(1);
    const { site } = world, [a] = site.clusters, { offset } = await a.channel("room").publish("kept");
    const other = await a.channel("other").publish("kept");
    await world.lose(async () => {
      await using guest = createCluster({
        ...site.options,
        dev: true,
        guest: true,
        nodes: [site.nodes[0].url],
      });
      await guest.start();
      await guest.channel("room").publish("lost");
    });
    expect([await world.recovers(offset), await world.recovers(other.offset, "other")]).toEqual([
      false,
      true,
    ]);
  }, 60_000);

  test("a node that vanishes while Redis is away may have seen more", async () => {
    await using world = await start(2, { peerTimeoutMs: 3_000 });
    const [, b] = world.site.clusters, { offset } = await b.channel("room").publish("kept");
    await world.stopRedis();
    await b.shutdown({ force: true });
    await world.startRedis();
    expect(await world.recovers(offset)).toBe(false);
  }, 60_000);

  test("a node that has vanished is not awaited once a peer has read all stamps again", async () => {
    await using world = await start(2);
    const [, b] = world.site.clusters, { offset } = await b.channel("room").publish("kept");
    const other = await b.channel("other").publish("kept");
    await b.channel("room").publish("lost");
    await b.shutdown({ force: true });
    const [leases] = await world.ask("KEYS", "*:writers:1");
    await until("its lease to be removed", async () => await world.ask("HLEN", leases) === 1, WAIT_MS);
    // A snapshot from before the write would still have the lease.
    const stamp = (await world.ask("KEYS", "*:head:/channels/room"))[0].replace(/head:.*/, "stamp");
    await world.ask("EVAL", BEHIND, "1", stamp);
    await world.stopRedis();
    await world.startRedis();
    expect([await world.recovers(offset), await world.recovers(other.offset, "other")]).toEqual([
      false,
      true,
    ]);
  }, 60_000);

  test("a restart that no node has outlived is a gap, and a restart of the nodes alone is none", async () => {
    await using world = await start(1);
    const { site } = world, { offset } = await site.clusters[0].channel("room").publish("kept");
    await site.clusters[0].shutdown();
    const { cluster } = await site.add("b");
    expect(await world.recovers(offset)).toBe(true);
    await cluster.shutdown();
    await world.stopRedis();
    await world.startRedis();
    await site.add("c");
    expect(await world.recovers(offset)).toBe(false);
    await until(
      "all buckets to be counted",
      () => site.clusters[2].node.logs.boundaries.lossy === 256,
      WAIT_MS,
    );
  }, 60_000);

  test.each([
    ["FLUSHALL", (ask) => ask("FLUSHALL")],
    ["DEL", async (ask) => ask("DEL", ...await ask("KEYS", "*"))],
    ["FLUSHALL and SCRIPT FLUSH", (ask) => Promise.all([ask("FLUSHALL"), ask("SCRIPT", "FLUSH")])],
  ])(
    "a Redis that was emptied with %s while no node ran is a gap for a reader that had got nothing yet",
    async (_, empty) => {
      await using world = await start(1);
      const { site } = world, [a] = site.clusters;
      const { end } = await a.node.channels.histories.open("croom", { last: 1 });
      await a.channel("room").publish("lost");
      await a.shutdown();
      await empty(world.ask);
      await site.add("b");
      expect(await world.recovers(end)).toBe(false);
    },
    60_000,
  );

  test("a consumer that is down while Redis is emptied gets a gap, and the later events", async () => {
    await using world = await start(1);
    const [a] = world.site.clusters, room = a.channel("room"), got = [];
    const consume = () =>
      a.consume(
        "backend",
        { events: ["message"] },
        (events) => void got.push(...events.map(({ type, data }) => data ?? type)),
      );
    const first = consume();
    await first.ready;
    await room.publish("handled");
    await until("the first event", () => got.length > 0);
    await first.stop();
    await room.publish("lost");
    await world.ask("FLUSHALL");
    await until("the registration", async () => (await a.consumers()).length > 0, WAIT_MS);
    await room.publish("later");
    consume();
    await until("the gap and the later event", () => got.includes("gap") && got.includes("later"), WAIT_MS);
  }, 60_000);

  test("a backup of Redis begins no era, and the shared state does not jump", async () => {
    await using world = await start(1);
    const [a] = world.site.clusters,
      idOf = async () => /master_replid:(\w+)/.exec(await world.ask("INFO"))[1];
    const write =
      async () => [(await a.channel("room").publish("x")).offset.slice(0, 16), await a.state.set("key", "x")];
    const [era, revision] = await write(), before = await idOf();
    await runChild("redis-cli", [
      "-p",
      new URL(world.redis.url).port,
      "--rdb",
      join(world.folder, "copy.rdb"),
    ]);
    const id = await idOf(),
      stamp = (await world.ask("KEYS", "*:head:/channels/room"))[0].replace(/head:.*/, "stamp");
    await until("the stamp to have the new id", async () => {
      await a.channel("room").history({ last: 1 });
      return await world.ask("EVAL", SERVER_ID, "1", stamp) === parseInt(id.slice(0, 12), 16);
    }, WAIT_MS);
    expect([id === before, await write(), world.logged]).toEqual([false, [era, revision + 1], []]);
  }, 60_000);

  test(
    "Centrifugo's clients stay subscribed through a clean restart, and get 3010 for a loss in their inbox",
    async () => {
      await using world = await start(1);
      const { site } = world, [a] = site.clusters, ann = await site.visitor("json", site.nodes[0]).connect();
      const room = await ann.join("room");
      const say = async (text) => {
        await until(
          "Redis",
          () => a.channel("room").history({ last: 1 }).then(() => true, () => false),
          WAIT_MS,
        );
        await Promise.all([a.channel("room").publish(text), a.user("ann").publish(text)]);
        await until(text, () => room.data.includes(text) && ann.seen.data.includes(text), WAIT_MS);
      };
      await say("one");
      await world.stopRedis();
      await world.startRedis();
      await say("two");
      await until("the loss checks", () => world.logged.length > 0, WAIT_MS);
      expect([room.subscribed.length, ann.seen.subscribed.length]).toEqual([1, 1]);
      ann.client.disconnect();
      await ann.connect();
      await room.has(2, "subscribed");
      await world.lose(() => say("lost"));
      await until("the reconnect", () => ann.seen.subscribed.length === 3, WAIT_MS);
      await say("three");
      expect([ann.seen.connecting.at(-1).code, ann.seen.subscribed.map(({ recovered }) => recovered)])
        .toEqual([3010, [false, true, false]]);
      expect([room.subscribed[1].recovered, room.subscribed.some((each, at) => at > 1 && !each.recovered)])
        .toEqual([true, true]);
      expect([room.data, ann.seen.data]).toEqual(Array(2).fill(["one", "two", "lost", "three"]));
    },
    60_000,
  );

  test(
    "after a loss, a log's returning reader is told once, and a new reader and a finished log are not",
    async () => {
      await using world = await start(1);
      const [a] = world.site.clusters, log = a.log("log"), finished = a.log("finished");
      const read = async (of, after) =>
        (await Array.fromAsync(of.read({ after, live: false }))).map(({ data }) => data);
      const { offset } = await log.append("kept"), first = await finished.append("one");
      await finished.append("two");
      await finished.close();
      await world.lose(() => Promise.all([log.append("lost"), finished.create().catch(() => {})]));
      const error = await failureOf(read(log, offset)), { firstOffset } = await log.info();
      expect([error.code, await read(log, error.firstOffset)]).toEqual(["compacted", []]);
      await log.append("new");
      expect([await read(log, error.firstOffset), await read(log), await read(log, firstOffset)])
        .toEqual([["new"], ["kept", "new"], ["kept", "new"]]);
      expect(await read(finished, first.offset)).toEqual(["two"]);
    },
    60_000,
  );

  test(
    "a consumer gets the next event at once, although Redis has lost the acknowledgement of the last",
    async () => {
      await using world = await start(1);
      const [a] = world.site.clusters, room = a.channel("room"), got = [];
      await a.consume("backend", { events: ["message"] }, async (events) => {
        if (got.length === 0) await world.ask("SAVE");
        got.push(...events.map(({ type, data }) => data ?? type));
      }).ready;
      await room.publish("first");
      await until(
        "the acknowledgement",
        async () => got.length > 0 && (await a.consumers())[0].backlog.events === 0,
      );
      await world.startRedis();
      await until("the gap", () => got.includes("gap"), WAIT_MS);
      await room.publish("second");
      await until("the next event", () => got.includes("second"));
    },
    60_000,
  );

  test(
    "a client of Centrifugo that subscribes while Redis has a wrong policy is subscribed afterwards",
    async () => {
      await using world = await start(1);
      const { site } = world, ann = await site.visitor("json", site.nodes[0]).connect();
      await world.ask("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru");
      await until(
        "the refusal",
        () => failureOf(site.clusters[0].channel("room").history({ last: 1 })),
        WAIT_MS,
      );
      const room = ann.follow("room");
      await until("an answer", () => room.error.length + room.unsubscribed.length > 0);
      await world.ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
      await room.has(1, "subscribed");
    },
    60_000,
  );

  test("a log's reader hears of a loss even if all that it has read was dropped since", async () => {
    await using world = await start(1);
    const log = world.site.clusters[0].log("log");
    await log.create({ retain: { entries: 1 } });
    const { offset } = await log.append("read");
    await world.lose(() => log.append("lost"));
    await until("Redis", () => log.info().then(() => true, () => false), WAIT_MS);
    await log.append("new");
    expect((await failureOf(Array.fromAsync(log.read({ after: offset, live: false })))).code).toBe(
      "compacted",
    );
  }, 60_000);

  test(
    "a client of Socket.IO that has missed a lost event does not recover, and a later one does",
    async () => {
      await using world = await start(1);
      const http = createServer(), [cluster] = world.site.clusters;
      const io = new Server(http, { adapter: createAdapter(cluster), connectionStateRecovery: {} });
      await new Promise((resolve) => http.listen(0, "127.0.0.1", resolve));
      const client = connectIo(`http://127.0.0.1:${http.address().port}`, {
        transports: ["websocket"],
        reconnection: false,
      });
      await using _end = { [Symbol.asyncDispose]: () => (client.close(), io.close()) };
      const [name] = (await until("the journal", async () =>
        (await cluster.logs()).length > 0),
        await cluster.logs());
      const end = async () => (await cluster.log(name).info().catch(() => undefined))?.lastOffset ?? "";
      const emit = async (event) => {
        const before = await end();
        io.emit(event);
        await until("the event to be stored", async () => await end() > before, WAIT_MS);
      };
      let offset = "";
      client.on("hello", (given) => offset = given);
      const recoversAfter = async (absence) => {
        const stored = (await emit("other"), await end());
        await until("an offset", () => (io.emit("hello"), offset > stored), WAIT_MS);
        client.io.engine.close();
        await until("the disconnect", () => io.of("/").sockets.size === 0);
        await emit("other");
        await absence();
        await new Promise((resolve) => client.connect().once("connect", resolve));
        return client.recovered;
      };
      const loss = async () => {
        await world.lose(() => emit("lost"));
        await until("the loss checks", () => world.logged.length > 0, WAIT_MS);
        await emit("later");
      };
      expect([await recoversAfter(loss), await recoversAfter(() => emit("kept"))]).toEqual([false, true]);
    },
    60_000,
  );

  test("nodes that learn at different times of a new replication id find no boundary", async () => {
    await using world = await start(2);
    const [a] = world.site.clusters, { offset } = await a.channel("room").publish("x");
    // Gives the server a second id, as a promotion does.
    await world.ask("REPLICAOF", "127.0.0.1", `${await freePort()}`);
    await world.ask("REPLICAOF", "NO", "ONE");
    await until("the loss checks", () => a.node.logs.boundaries.clean === 256, WAIT_MS);
    const stamp = (await world.ask("KEYS", "*:head:/channels/room"))[0].replace(/head:.*/, "stamp");
    await world.ask("EVAL", OTHER_ID, "1", stamp);
    expect([await world.recovers(offset), a.node.logs.boundaries]).toEqual([true, {
      clean: 256,
      lossy: 0,
    }]);
  }, 60_000);

  test("a listener on a busy node whose clock is wrong begins at the time of Redis", async () => {
    for (const skewMs of [-5_000, 5_000]) {
      await using world = await start(1, {
        clock: {
          ...systemClock,
          wallTime: () => Date.now() + skewMs,
        },
      });
      const room = world.site.clusters[0].channel("room"), heard = [];
      const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
      await room.publish("earlier");
      await until(
        "a later millisecond",
        async () => Date.now() > (await room.history({ last: 1 }))[0].time + 200,
      );
      room.on("message", (text) => heard.push(text));
      block(50);
      await room.publish("later");
      await until("the message", () => heard.includes("later"));
      expect(heard).toEqual(["later"]);
    }
  }, 60_000);
});

const SERVER_ID = "local _, _, _, _, id = cmsgpack.unpack(redis.call('GET', KEYS[1])) return id";
/** Takes the last write from a stamp. */
const BEHIND = `local a, b, c, writes, d, e, f = cmsgpack.unpack(redis.call('GET', KEYS[1]))
redis.call('SET', KEYS[1], cmsgpack.pack(a, b, c, writes - 1, d, e, f))`;
/** Gives a stamp another replication id, as a node does that has heard of it first. */
const OTHER_ID = `local a, b, c, d, id, e, f = cmsgpack.unpack(redis.call('GET', KEYS[1]))
redis.call('SET', KEYS[1], cmsgpack.pack(a, b, c, d, id + 1, e, f))`;
