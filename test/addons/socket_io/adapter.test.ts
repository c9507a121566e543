import { Buffer } from "node:buffer";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, expect, test } from "bun:test";
import type { Logger } from "../../../mod.ts";
import { createCluster, FlotillaError, silentLogger } from "../../../mod.ts";
import { type Clock, systemClock, type Timer } from "../../../src/lib/clock.ts";
import type { ClusterAdapter } from "../../../src/addons/socket_io/adapter.ts";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";
import { encodeValue } from "../../../src/addons/socket_io/values.ts";
import { fasterClock } from "../../server/adapter_fixture.ts";
import { errorOf } from "../../support/code_of.ts";
import { until } from "../../support/until.ts";
import { connectTo, heardBy, startServer, type TestServer, TestServers } from "./servers.ts";
import { longTest } from "../../support/long_test.ts";

/**
 * The timeout in tests where one answer never arrives. Long enough for the other answers on a busy machine.
 */
const PATIENCE_MS = 1_500;

/** Returns a clock, a timeout, and the clock's running timers for that timeout. */
function watchedTimeout(): { clock: Clock; timeoutMs: number; open: ReadonlySet<Timer> } {
  // The fraction identifies the adapter's timer. The node also sets a timer for this timeout, but rounds the delay.
  const timeoutMs = 54_321.5;
  const open = new Set<Timer>();
  const clock: Clock = {
    ...systemClock,
    timer(delayMs, fire) {
      const timer = systemClock.timer(delayMs, fire);
      if (delayMs !== timeoutMs) return timer;
      open.add(timer);
      return { cancel: () => void (open.delete(timer) && timer.cancel()) };
    },
  };
  return { clock, timeoutMs, open };
}

/**
 * Waits for the messages in flight to clients: the first server emits an event that every client
 * acknowledges.
 */
async function settled({ all }: TestServers): Promise<void> {
  await all[0]?.io.timeout(18_000).emitWithAck("settled");
}

function acknowledge({ all }: TestServers, event: string, valueOf: (index: number) => unknown): void {
  all.forEach(({ client }, index) => {
    client.on(event, (callback: (value: unknown) => void) => callback(valueOf(index)));
  });
}

async function three(...options: Parameters<typeof TestServers.three>): ReturnType<typeof TestServers.three> {
  const servers = await TestServers.three(...options);
  acknowledge(servers, "settled", () => null);
  return servers;
}

/** Lets server `a` ask a question, and calls `work` on server `b` just before the answer. */
type Ask = (a: TestServer, b: TestServer, work: () => void) => Promise<unknown>;

const ANSWERERS: [string, Ask][] = [
  ["a server", (a, b, work) => {
    b.io.on("sync", (callback: () => void) => {
      work();
      callback();
    });
    return a.io.serverSideEmitWithAck("sync");
  }],
  ["a client", (a, b, work) => {
    b.socket.on("work", work);
    b.client.on("sync", (callback: () => void) => {
      b.client.emit("work");
      callback();
    });
    return a.io.to(b.socket.id).timeout(18_000).emitWithAck("sync");
  }],
];

describe("events for clients", () => {
  test("an event reaches the clients of all servers exactly once, with its binary data intact", async () => {
    await using servers = await three();
    const heard = heardBy(servers.all, "news");
    servers.all[0].io.emit("news", { photo: Buffer.from([1, 2, 255]), from: "a" });
    await settled(servers);
    for (const events of heard) {
      expect(events).toHaveLength(1);
      const { from, photo } = events[0] as { from: string; photo: Uint8Array };
      expect([from, ...new Uint8Array(photo)]).toEqual(["a", 1, 2, 255]);
    }
  });

  test("to(), except(), `local` and `broadcast` select the right clients across servers", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    const heard = heardBy(servers.all, "to");
    b.socket.join("room");
    c.socket.join(["room", "muted"]);
    a.io.to("room").emit("to", "room");
    a.io.except("room").emit("to", "except room");
    a.io.to("room").except("muted").emit("to", "room except muted");
    a.io.local.emit("to", "local");
    b.socket.broadcast.emit("to", "all but b");
    b.socket.to("room").emit("to", "room but b");
    a.io.to(b.socket.id).emit("to", "b");
    await settled(servers);
    await b.io.timeout(5_000).emitWithAck("settled");
    expect(heard.map((events) => events.sort())).toEqual([
      ["all but b", "except room", "local"],
      ["b", "room", "room except muted"],
      ["all but b", "room", "room but b"],
    ]);
  });

  test("an event for the room `undefined` does not reach the room `null` on other servers", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    const heard = heardBy(servers.all, "private");
    const missing = new Map<string, string>().get("absent user") as string;
    for (const { socket } of [a, b]) socket.join(JSON.parse("null"));
    a.io.in(c.socket.id).socketsJoin(missing);
    a.io.to(missing).emit("private", 1);
    await settled(servers);
    expect(heard).toEqual([[], [], [1]]);
  });

  test("an event for a symbol or a function does not reach the room `undefined` on other servers", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const heard = heardBy(servers.all, "private");
    for (const { socket } of [a, b]) socket.join(undefined as never);
    for (const room of [Symbol("admins"), () => "admins"]) a.io.to(room as never).emit("private", 1);
    await settled(servers);
    expect(heard).toEqual([[], [], []]);
  });

  test("an event for the room `NaN` or `Infinity` does not reach the room `null` on other servers", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const heard = heardBy(servers.all, "private");
    for (const { socket } of [a, b]) socket.join(JSON.parse("null"));
    for (const room of [NaN, Infinity]) a.io.to(room as never).emit("private", 1);
    await settled(servers);
    expect(heard).toEqual([[], [], []]);
  });

  test("emit() does not throw if a client has chosen a deeply nested array as the name of the room", async () => {
    await using servers = await three();
    const [{ client, socket }] = servers.all;
    const named = new Promise<string>((resolve) => socket.on("typing", resolve));
    client.io.engine.write(`2["typing",${"[".repeat(100_000)}${"]".repeat(100_000)}]`);
    const room = await named;
    // Socket.IO alone accepts this name. An error in a listener would end the process.
    socket.local.to(room).emit("typing");
    expect(() => socket.to(room).emit("typing")).not.toThrow();
  });

  test("the events that one server emits arrive in order at the clients of all servers", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const heard = heardBy(servers.all, "count");
    // The events must stay in order even if they are emitted through different APIs.
    const ways = [
      (number: number) => a.io.emit("count", number),
      (number: number) => a.io.timeout(5_000).emit("count", number, () => {}),
      (number: number) => [a, b].forEach(({ socket }) => a.io.to(socket.id).emit("count", number)),
      (number: number) => [a.socket.emit("count", number), a.socket.broadcast.emit("count", number)],
    ];
    const numbers = Array.from({ length: 400 }, (_, number) => number);
    for (const number of numbers) ways[number % ways.length]?.(number);
    await settled(servers);
    expect(heard).toEqual([numbers, numbers, numbers.filter((number) => number % ways.length !== 2)]);
  });

  longTest(
    "no event is lost when a loop emits more than 10,000 events, with an await after each",
    async () => {
      await using servers = await three();
      const [a] = servers.all;
      const heard = heardBy(servers.all, "news");
      for (let user = 0; user < 10_100; user++) {
        await Promise.resolve(
          a.io.to(`user ${user}`).emit("news", 0),
        );
      }
      a.io.emit("news", 1);
      await until("all clients have the last event", () => heard.flat().length === 3);
    },
  );

  test("an event from another server counts towards the budget of a turn with the number of its clients", async () => {
    await using servers = await three();
    const [{ io, socket }] = servers.all;
    const countFor = (...names: string[]): number => {
      const to = { rooms: names.map((name) => ({ name })), except: [], flags: {} };
      return (io.sockets.adapter as ClusterAdapter).countTargets({ type: "broadcast", packet: {}, to });
    };
    expect([countFor(), countFor("empty"), countFor("empty", socket.id)]).toEqual([1, 0, 1]);
  });

  test("the clients that an event excludes also count towards the budget of a turn", async () => {
    await using servers = new TestServers();
    const { io, socket } = await servers.start("a");
    const to = { rooms: [{ name: "empty" }], except: [{ name: socket.id }], flags: {} };
    expect((io.sockets.adapter as ClusterAdapter).countTargets({ type: "broadcast", packet: {}, to })).toBe(
      1,
    );
  });

  test("emitting a value that Socket.IO cannot encode throws at once, and later events still arrive", async () => {
    await using servers = await three();
    const [a] = servers.all;
    const heard = heardBy(servers.all, "news");
    expect(() => a.io.emit("news", 1n)).toThrow(TypeError);
    expect(() => a.io.timeout(1).emit("news", 1n, () => {})).toThrow(TypeError);
    expect(() => a.io.serverSideEmit("news", 1n, () => {})).toThrow(TypeError);
    a.io.emit("news", 1);
    await settled(servers);
    expect(heard).toEqual([[1], [1], [1]]);
  });

  test("an event reaches only the clients of its namespace, even if the namespace is dynamic", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    for (const { io } of servers.all) io.of(/^\/room-\d+$/);
    const joined = [b, c].map(({ client }) => client.io.socket("/room-7"));
    await Promise.all(
      joined.map((socket) => new Promise((resolve) => socket.once("connect", () => resolve(0)))),
    );
    const other = c.client.io.socket("/room-8");
    await new Promise((resolve) => other.once("connect", () => resolve(0)));
    const heard = heardBy([a, b, c, ...joined.map((client) => ({ client })), { client: other }], "news");
    b.io.of("/room-7").emit("news", 7);
    await until("the event is there", () => heard[4]?.length === 1);
    await settled(servers);
    expect(heard).toEqual([[], [], [], [7], [7], []]);
  });
});

describe("acknowledgements of clients", () => {
  test("the clients of all servers can acknowledge an event, even with binary data", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    acknowledge(servers, "who", (index) => index === 2 ? Buffer.from([2]) : index);
    const answers: unknown[] = await a.io.timeout(5_000).emitWithAck("who");
    expect(answers).toHaveLength(3);
    expect(answers).toEqual(expect.arrayContaining([0, 1, Buffer.from([2])]));
    expect(await a.io.to("nowhere").timeout(5_000).emitWithAck("who")).toEqual([]);
    expect(await a.io.local.timeout(5_000).emitWithAck("who")).toEqual([0]);
    const [remote] = await a.io.in(b.socket.id).fetchSockets();
    expect(await remote?.timeout(5_000).emitWithAck("who")).toBe(1);
  });

  test("all servers discard an event's pending acknowledgements after the timeout", async () => {
    await using servers = await three();
    const heard = heardBy(servers.all, "ignored");
    await servers.all[0].io.timeout(20).emitWithAck("ignored").catch(() => {});
    await until("all clients have the event", () => heard.flat().length === 3);
    await until("no socket waits", () => servers.all.every(({ socket }) => socket["acks"].size === 0));
  });

  test("when an event times out, a server visits only the sockets that got the event", async () => {
    await using servers = new TestServers();
    const [a, b] = [await servers.start("a"), await servers.start("b")];
    const other = await new Promise<typeof b.socket>((resolve) =>
      b.io.on("connection", resolve) && connectTo(b.url)
    );
    let visits = 0;
    other["acks"].delete = () => ++visits > 0;
    const [heard] = heardBy([b], "ignored");
    a.io.to(b.socket.id).timeout(20).emit("ignored", () => {});
    await until("the event has timed out", () => heard?.length === 1 && b.socket["acks"].size === 0);
    expect(visits).toBe(0);
  });

  test("a server forgets an event as soon as the clients of all other servers have acknowledged it", async () => {
    const { clock, timeoutMs, open } = watchedTimeout();
    await using servers = await three({ clock });
    const [{ io, socket }] = servers.all;
    expect(await io.timeout(timeoutMs).emitWithAck("settled")).toHaveLength(3);
    expect(await io.to(socket.id).timeout(timeoutMs).emitWithAck("settled")).toHaveLength(1);
    expect(open.size).toBe(0);
  });

  test("serverCount() counts all servers, even right after a call of io.local.emitWithAck()", async () => {
    await using servers = await three();
    const { io } = servers.all[0];
    const local = io.local.timeout(5_000).emitWithAck("settled");
    expect(await Promise.all([local, io.sockets.adapter.serverCount()])).toEqual([[null], 3]);
  });

  test("acknowledgements still arrive after the emitting server has removed its empty dynamic namespace", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const emitter = await startServer(a.cluster, { cleanupEmptyChildNamespaces: true });
    servers.all.push(emitter);
    for (const { io } of [emitter, b]) io.of(/^\/room-\d+$/);
    const leaving = emitter.client.io.socket("/room-7");
    const staying = b.client.io.socket("/room-7");
    staying.on("who", (callback: (value: string) => void) => callback("b"));
    await until("both are connected", () => leaving.connected && staying.connected);
    const room = emitter.io.of("/room-7");
    const answers = room.except(`${leaving.id}`).timeout(5_000).emitWithAck("who");
    room.local.disconnectSockets();
    expect(await answers).toEqual(["b"]);
  });

  test(
    "an acknowledgement that is queued for a slow node for longer than deliveryTimeoutMs still arrives",
    async () => {
      await using servers = await three({ deliveryTimeoutMs: 10, peerTimeoutMs: 60_000 });
      const [a, b] = servers.all;
      const asked = new Promise<(value: number) => void>((resolve) => b.client.on("question", resolve));
      const answers = a.io.to(b.socket.id).timeout(10_000).emitWithAck("question");
      const acknowledge = await asked;
      servers.hub.block("b", "a");
      // This event fills the lane.
      b.io.serverSideEmit("long", Buffer.alloc(7_000_000));
      acknowledge(42);
      await new Promise((resolve) => b.socket.on("acknowledged", resolve) && b.client.emit("acknowledged"));
      // Waits for this request to time out. By then, the acknowledgement has been queued for `deliveryTimeoutMs`.
      await b.cluster.requestNode("a", "anything", "").catch(() => {});
      servers.hub.heal();
      expect(await answers).toEqual([42]);
    },
    20_000,
  );

  longTest(
    "a burst of long acknowledgements on a blocked link loses neither them nor the server's events",
    async () => {
      await using servers = await three({ logger: silentLogger });
      const [a, b] = servers.all;
      const heard = heardBy([a], "news");
      const callbacks: ((value: string) => void)[] = [];
      b.client.on("report", (callback: (value: string) => void) => void callbacks.push(callback));
      const reports = Array.from(
        { length: 20 },
        () => a.io.to(b.socket.id).timeout(18_000).emitWithAck("report"),
      );
      await until("the client has all events", () => callbacks.length === 20);
      servers.hub.block("b", "a");
      for (const callback of callbacks) callback("x".repeat(900_000));
      await new Promise((resolve) => {
        b.socket.once("done", resolve);
        b.client.emit("done");
      });
      b.io.to(a.socket.id).emit("news", "x".repeat(1_000_000));
      servers.hub.heal();
      await b.io.timeout(18_000).emitWithAck("settled");
      expect(heard[0]?.length).toBe(1);
      expect((await Promise.all(reports)).flat()).toHaveLength(20);
    },
  );

  test("neither a very long acknowledgement nor long requests of the application crowd out events", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, b] = servers.all;
    const heard = heardBy([a], "news");
    const long = "x".repeat(9_000_000);
    a.cluster.onNodeRequest("long", () => "");
    const report = a.io.to(b.socket.id).timeout(18_000).emitWithAck("report");
    const { acks } = b.socket as unknown as { acks: Map<number, (value: string) => void> };
    await until("the server expects the acknowledgement", () => acks.size === 1);
    servers.hub.block("b", "a");
    // The first request fills the lane, and the second one fills the application's queue.
    const calls = [1, 2].map(() => b.cluster.requestNode("a", "long", long, { timeoutMs: 18_000 }));
    for (const callback of acks.values()) callback(long);
    await new Promise((resolve) => setImmediate(resolve));
    b.io.to(a.socket.id).emit("news", "short");
    await new Promise((resolve) => setImmediate(resolve));
    servers.hub.heal();
    await Promise.all([...calls, b.io.timeout(18_000).emitWithAck("settled")]);
    expect(heard[0]?.length).toBe(1);
    expect(await report).toHaveLength(1);
  });

  test("a call with a timeout of 0 still reaches the other servers", async () => {
    await using servers = await three();
    const [a] = servers.all;
    const heard = heardBy(servers.all, "news");
    a.io.timeout(0).emit("news", 1, () => {});
    await settled(servers);
    expect(heard).toEqual([[1], [1], [1]]);
    expect(await a.io.timeout(0).fetchSockets()).toHaveLength(3);
  });

  test("if a client does not acknowledge in time, the error contains the other clients' acknowledgements", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    for (const { client } of [a, b]) client.on("who", (callback: (value: string) => void) => callback("me"));
    const failed = await a.io.timeout(PATIENCE_MS).emitWithAck("who").catch((error: unknown) => error);
    expect(failed).toBeInstanceOf(Error);
    expect((failed as { responses: unknown }).responses).toEqual(["me", "me"]);
  });
});

describe("sockets of other servers", () => {
  test("fetchSockets() returns the sockets of all servers, with their data, rooms and working methods", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    b.socket.data = { name: "Bob", photo: Buffer.from([1]) };
    b.socket.join("room");
    expect((await a.io.fetchSockets()).map(({ id }) => id).sort())
      .toEqual(servers.all.map(({ socket }) => socket.id).sort());
    expect(await a.io.local.fetchSockets()).toHaveLength(1);
    const [found, ...others] = await a.io.in("room").fetchSockets();
    expect(others).toEqual([]);
    expect(found?.data).toEqual({ name: "Bob", photo: Buffer.from([1]) });
    expect(found?.handshake.headers).toEqual(b.socket.handshake.headers);
    expect([...found?.rooms ?? []].sort()).toEqual([b.socket.id, "room"].sort());
    found?.join("other");
    found?.leave("room");
    expect(await a.io.in("other").fetchSockets()).toHaveLength(1);
    expect(await a.io.in("room").fetchSockets()).toEqual([]);
  });

  test("fetchSockets() omits only the socket whose data cannot be serialized", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, b, c] = servers.all;
    const data: Record<string, unknown> = {};
    b.socket.data = data["self"] = data;
    const other = connectTo(b.url);
    await new Promise<void>((resolve) => void other.on("connect", resolve));
    const found = await a.io.fetchSockets();
    expect(found.map(({ id }) => id).sort()).toEqual([a.socket.id, `${other.id}`, c.socket.id].sort());
    other.disconnect();
  });

  test("fetchSockets() omits a socket whose data is too deeply nested, and logs a warning", async () => {
    const warnings: unknown[] = [];
    const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
    await using servers = await three({ logger });
    const [a, b, c] = servers.all;
    b.socket.data = JSON.parse(`${"[".repeat(100_000)}${"]".repeat(100_000)}`);
    const found = await a.io.fetchSockets();
    expect(found.map(({ id }) => id).sort()).toEqual([a.socket.id, c.socket.id].sort());
    expect(warnings).toContain("cannot encode a Socket.IO socket for other servers");
  });

  test("a client cannot hide from fetchSockets() by sending an `auth` that is too deeply nested to encode", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, b] = servers.all;
    const connected = new Promise<{ id: string }>((resolve) => b.io.of("/game").on("connection", resolve));
    b.client.io.engine.write(`0/game,{"token":${"[".repeat(100_000)}${"]".repeat(100_000)}}`);
    const { id } = await connected;
    const found = await a.io.of("/game").fetchSockets();
    expect(found.map((socket) => [socket.id, socket.handshake.auth])).toEqual([[id, {}]]);
  });

  test("fetchSockets() omits an `auth` of more than 256 levels, because encoding it could block the server", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, b, c] = servers.all;
    const auth = (levels: number): object => JSON.parse(`${'{"a":'.repeat(levels)}0${"}".repeat(levels)}`);
    b.socket.handshake.auth = auth(256);
    c.socket.handshake.auth = auth(257);
    const found = new Map((await a.io.fetchSockets()).map(({ id, handshake }) => [id, handshake.auth]));
    expect([found.get(b.socket.id), found.get(c.socket.id)]).toEqual([auth(256), {}]);
  });

  longTest("a server stops encoding its sockets for fetchSockets() once they exceed 32 MiB", async () => {
    const warnings: unknown[] = [];
    await using servers = await three({
      logger: { ...silentLogger, warn: (_, fields) => void warnings.push(fields?.reason) },
    });
    const [a, b, c] = servers.all;
    const connected = new Promise<typeof b.socket>((resolve) => b.io.on("connection", resolve));
    const other = connectTo(b.url);
    let isEncoded = false;
    b.socket.data = "x".repeat(33 * 1_048_576);
    (await connected).data = { toJSON: () => isEncoded = true };
    const found = await a.io.timeout(18_000).fetchSockets();
    other.disconnect();
    expect(found.map(({ id }) => id).sort()).toEqual([a.socket.id, c.socket.id].sort());
    expect(isEncoded).toBe(false);
    expect(warnings).toContain("the sockets of a server take more than 33554432 bytes");
  });

  longTest("a higher messageBytesMax lets fetchSockets() list sockets of more than 32 MiB", async () => {
    await using servers = await three({ messageBytesMax: 40_000_000 });
    const [a, b] = servers.all;
    b.socket.data = "x".repeat(33 * 1_048_576);
    expect(await a.io.timeout(18_000).fetchSockets()).toHaveLength(3);
  });

  test("a client cannot hide from fetchSockets() by joining a room whose name is too deeply nested", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, { client, socket }] = servers.all;
    socket.handshake.auth = { token: "secret" };
    const named = new Promise<string>((resolve) => socket.on("join", resolve));
    client.io.engine.write(`2["join",["lobby",${"[".repeat(100_000)}${"]".repeat(100_000)}]]`);
    await socket.join(await named);
    const found = await a.io.in("lobby").fetchSockets();
    expect(found.map(({ id, rooms, handshake }) => [id, rooms.has("lobby"), handshake.auth]))
      .toEqual([[socket.id, true, { token: "secret" }]]);
  });

  /**
   * Lets a server with two sockets receive ten calls of `fetchSockets()` at once. Encoding a socket takes 100 ms, as
   * it can if the client has sent a long `auth`. Counts the encoded sockets.
   */
  async function fetchBurst(timeout: number): Promise<{ inFirstTurn: number; inAll: number }> {
    let inAll = 0;
    await using servers = new TestServers();
    const clock: Clock = { ...systemClock, now: () => systemClock.now() + inAll * 100 };
    const { io, url } = await servers.start("a", { clock });
    await new Promise((resolve) => io.on("connection", resolve) && connectTo(url));
    for (const socket of io.sockets.sockets.values()) {
      Object.defineProperty(socket, "data", { get: () => void inAll++ });
    }
    const adapter = io.sockets.adapter as ClusterAdapter;
    const to = { rooms: [], except: [], flags: { timeout } };
    const counted = new Promise<number>((resolve) => systemClock.timer(0, () => resolve(inAll)));
    await Promise.all(
      Array.from({ length: 10 }, () => adapter.receive({ type: "fetch", to }, "b", clock.now())),
    );
    return { inFirstTurn: await counted, inAll };
  }

  test("a server yields to the event loop between sockets that take long to encode for fetchSockets()", async () => {
    expect(await fetchBurst(60_000)).toEqual({ inFirstTurn: 1, inAll: 20 });
  });

  test("a server skips the fetchSockets() calls that have timed out while they waited", async () => {
    const { inAll } = await fetchBurst(500);
    expect(inAll).toBeLessThan(10);
  });

  test("a server that keeps getting more fetchSockets() calls than it can answer still answers some", async () => {
    let busyMs = 0;
    await using servers = new TestServers();
    const clock: Clock = { ...systemClock, now: () => systemClock.now() + busyMs };
    const { io, url } = await servers.start("a", { clock });
    for (let count = 1; count < 4; count++) {
      await new Promise((resolve) => io.once("connection", resolve) && connectTo(url));
    }
    const adapter = io.sockets.adapter as ClusterAdapter;
    const to = { rooms: [], except: [], flags: {} };
    const answers: unknown[] = [];
    // An answer takes 400 ms, and a call arrives every 100 ms.
    const call = (): void => {
      busyMs += 100;
      if (answers.length < 300) answers.push(adapter.receive({ type: "fetch", to }, "b", clock.now()));
    };
    for (const socket of io.sockets.sockets.values()) Object.defineProperty(socket, "data", { get: call });
    call();
    await until("all calls have arrived", () => answers.length === 300);
    const answered = (await Promise.all(answers)).slice(100).filter((answer) => answer !== null);
    expect(answered.length).toBeGreaterThan(30);
  });

  test("fetchSockets() yields to the event loop between sockets that take long to decode", async () => {
    // Each reading of this clock is 10 ms later, as if every socket had a long `auth`.
    let [isSlow, busyMs] = [false, 0];
    const clock: Clock = { ...systemClock, now: () => systemClock.now() + (isSlow ? busyMs += 10 : busyMs) };
    await using servers = new TestServers();
    const a = await servers.start("a", { clock });
    const b = await servers.add(a.cluster);
    let hasYielded = false;
    (b.io.sockets.adapter as ClusterAdapter).receive = () => {
      isSlow = true;
      systemClock.timer(0, () => void (hasYielded = true));
      return [..."stuvwxyz"].map((id) => encodeValue({ id, rooms: [] }));
    };
    const found = await a.io.fetchSockets();
    isSlow = false;
    expect([found.length, hasYielded]).toEqual([9, true]);
  });

  /** Calls `fetchSockets()` behind events that keep the other server busy for longer than the call's timeout. */
  async function lateFetch(): Promise<{ found: number; warnings: unknown[] }> {
    let busyMs = 0;
    const warnings: unknown[] = [];
    const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
    const clock: Clock = { ...systemClock, now: () => systemClock.now() + busyMs };
    await using servers = new TestServers();
    const a = await servers.start("a", { clock, logger });
    const b = await servers.add(a.cluster);
    (b.io.sockets.adapter as ClusterAdapter).countTargets = () => 1_000_000;
    b.io.on("work", (ms: number) => void (busyMs += ms));
    for (const ms of [0, 11_000]) a.io.serverSideEmit("work", ms);
    return { found: (await a.io.timeout(10_000).fetchSockets()).length, warnings };
  }

  test("a server skips a fetchSockets() call that has timed out while it waited behind events", async () => {
    expect((await lateFetch()).found).toBe(1);
  });

  test("fetchSockets() logs a warning if a busy server drops the call before the caller times out", async () => {
    expect((await lateFetch()).warnings).toEqual(["answers of other Socket.IO servers are missing"]);
  });

  test("fetchSockets() logs a warning if a node's answer exceeds the size limit", async () => {
    const warnings: unknown[] = [];
    const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
    await using servers = await three({ logger });
    const [a, b] = servers.all;
    b.socket.data = Buffer.alloc(32 * 1_048_576);
    expect(await a.io.fetchSockets()).toHaveLength(2);
    expect(warnings).toContain("answers of other Socket.IO servers are missing");
  });

  test("socketsJoin(), socketsLeave() and disconnectSockets() affect the sockets of all servers", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    const heard = heardBy(servers.all, "news");
    a.io.socketsJoin(["all", "news"]);
    a.io.in(b.socket.id).socketsLeave("news");
    a.io.to("news").emit("news", 1);
    await settled(servers);
    expect(heard).toEqual([[1], [], [1]]);
    expect([...b.socket.rooms].sort()).toEqual([b.socket.id, "all"].sort());
    const reasons = heardBy([b, c], "disconnect");
    a.io.in([b.socket.id, c.socket.id]).emit("news", "bye");
    a.io.in([b.socket.id, c.socket.id]).disconnectSockets(true);
    await until("both are disconnected", () => reasons.flat().length === 2);
    expect(reasons).toEqual([["io server disconnect"], ["io server disconnect"]]);
    expect(heard).toEqual([[1], ["bye"], [1, "bye"]]);
    expect(a.client.connected).toBe(true);
  });
});

describe("events for other servers", () => {
  test("a server-side event reaches all other servers, and each can acknowledge it", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    const heard: unknown[] = [];
    for (const { io, cluster } of [a, b, c]) {
      io.on("told", (...args: unknown[]) => void heard.push([cluster.nodeId, ...args]));
      io.on("asked", (callback: (value: unknown) => void) => callback(cluster.nodeId));
    }
    a.io.serverSideEmit("told", 1, Buffer.from([2]));
    expect((await a.io.serverSideEmitWithAck("asked")).sort()).toEqual(["b", "c"]);
    expect(heard.sort()).toEqual([["b", 1, Buffer.from([2])], ["c", 1, Buffer.from([2])]]);
  });

  test.each(ANSWERERS)(
    "a busy server handles the earlier events of another server before the answer of %s",
    async (_who, ask) => {
      await using servers = new TestServers();
      const [a, b] = [await servers.start("a"), await servers.start("b")];
      // A joining node holds back its events, but not its answers.
      await until("node b has joined", () => b.cluster.ready);
      // Each event uses up the budget of a turn, as a broadcast to many clients does.
      (a.io.sockets.adapter as ClusterAdapter).countTargets = () => 1_000_000;
      const parts = Array.from({ length: 20 }, (_, number) => number);
      const heard: unknown[] = [];
      a.io.on("part", (part: number) => void heard.push(part));
      await ask(a, b, () => {
        for (const part of parts) b.io.serverSideEmit("part", part);
      });
      expect(heard).toEqual(parts);
    },
  );

  test.each(ANSWERERS)(
    "a server that delays its events because of many pending calls sends them before the answer of %s",
    async (_who, ask) => {
      let isSlow = false;
      const clock: Clock = {
        ...systemClock,
        timer: (ms, fire) => systemClock.timer(isSlow ? ms + 30 : ms, fire),
      };
      await using servers = new TestServers();
      const [a, b] = [await servers.start("a"), await servers.start("b", { clock })];
      await until("node b has joined", () => b.cluster.ready);
      // These calls stay pending, as they do while a third node is silent.
      const { requestNodes } = b.cluster;
      Object.assign(b.cluster, { requestNodes: () => new Promise(() => {}) });
      for (let count = 0; count < 1_000; count++) void b.io.sockets.adapter.serverCount();
      Object.assign(b.cluster, { requestNodes });
      const heard: unknown[] = [];
      a.io.on("part", (part: number) => void heard.push(part));
      await ask(a, b, () => {
        // The timer that would send this event fires late.
        isSlow = true;
        b.io.serverSideEmit("part", 1);
        isSlow = false;
      });
      expect(heard).toEqual([1]);
    },
  );

  test("an acknowledgement does not wait for the events of a third server", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    await settled(servers);
    // Each event uses up the budget of a turn.
    (a.io.sockets.adapter as ClusterAdapter).countTargets = () => 1_000_000;
    let parts = 0;
    const started = new Promise((resolve) => a.io.on("part", () => resolve(parts++)));
    c.client.on("sync", (callback: () => void) => void started.then(() => callback()));
    const acknowledged = a.io.to(c.socket.id).timeout(18_000).emitWithAck("sync");
    for (let count = 0; count < 20_000; count++) b.io.serverSideEmit("part");
    await acknowledged;
    expect(parts).toBeLessThan(20_000);
    (a.io.sockets.adapter as ClusterAdapter).countTargets = () => 1;
  });

  test("the events that a server emits before a burst of answers share their requests", async () => {
    await using servers = new TestServers();
    const [a, b] = [await servers.start("a"), await servers.start("b")];
    await until("node b has joined", () => b.cluster.ready);
    let requests = 0;
    const requestNodes = b.cluster.requestNodes.bind(b.cluster);
    const counted: typeof requestNodes = (...args) => {
      requests++;
      return requestNodes(...args);
    };
    Object.assign(b.cluster, { requestNodes: counted });
    b.io.on("sync", (callback: () => void) => {
      b.io.serverSideEmit("part");
      callback();
    });
    await Promise.all(Array.from({ length: 100 }, () => a.io.serverSideEmitWithAck("sync")));
    expect(requests).toBeLessThan(50);
  });

  test("changing an object after passing it to an acknowledgement callback does not change the reply", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    for (const { io } of [b, c]) {
      const counters = { visits: 7 };
      io.on("collect", (callback: (value: unknown) => void) => {
        callback(counters);
        counters.visits = 0;
      });
    }
    expect(await a.io.serverSideEmitWithAck("collect")).toEqual([{ visits: 7 }, { visits: 7 }]);
  });

  test("a listener can acknowledge an event after disconnecting the last socket of a dynamic namespace", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const receiver = await startServer(b.cluster, { cleanupEmptyChildNamespaces: true });
    servers.all.push(receiver);
    receiver.io.of(/^\/room-\d+$/);
    const client = receiver.client.io.socket("/room-7");
    await until("the client is connected", () => client.connected);
    const room = receiver.io.of("/room-7");
    room.on("end", (callback: (value: string) => void) => {
      room.local.disconnectSockets();
      callback("ended");
    });
    expect(await a.io.of("/room-7").serverSideEmitWithAck("end")).toEqual(["ended"]);
  });

  test("an acknowledgement callback does not throw if its value cannot be encoded", async () => {
    await using servers = await three({ logger: silentLogger });
    const [a, b, c] = servers.all;
    b.io.on("asked", (callback: () => void) => callback());
    c.io.on("asked", (callback: (value: unknown) => void) => queueMicrotask(() => callback(1n)));
    const failed = await a.io.serverSideEmitWithAck("asked").catch((error: unknown) => error);
    expect((failed as { responses: unknown }).responses).toEqual([undefined]);
  });

  test("if a server does not answer in time, the error contains the other servers' answers", async () => {
    await using servers = await three({ clock: fasterClock(4), peerTimeoutMs: 60_000 });
    const [a, b] = servers.all;
    b.io.on("asked", (callback: (value: unknown) => void) => callback("b"));
    const failed = await a.io.serverSideEmitWithAck("asked").catch((error: unknown) => error);
    expect(failed).toMatchObject({ code: "timeout", message: "timeout reached: missing 1 responses" });
    expect((failed as { responses: unknown }).responses).toEqual(["b"]);
  });

  test("serverSideEmitWithAck() resolves without the answer of a server that closes before answering", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    b.io.on("asked", (callback: (value: unknown) => void) => callback("b"));
    c.io.on("asked", () => void c.io.close());
    expect(await a.io.serverSideEmitWithAck("asked")).toEqual(["b"]);
    expect(await a.io.of("/").adapter.serverCount()).toBe(2);
  });

  test("closing a server cancels its acknowledgement timeouts, so that they do not keep the process alive", async () => {
    const { clock, timeoutMs, open } = watchedTimeout();
    await using servers = new TestServers();
    const { io } = await servers.start("a", { clock });
    const { socket } = await servers.start("b");
    // Calls the adapter directly, because Socket.IO's own timer would outlive the test.
    const options = { rooms: new Set([socket.id]), flags: { timeout: timeoutMs } };
    const counts: number[] = [];
    io.sockets.adapter.broadcastWithAck(
      { type: 2, data: ["ignored"] },
      options,
      (n) => counts.push(n),
      () => {},
    );
    await until("both servers have counted their clients", () => counts.length === 2);
    expect(open.size).toBe(1);
    await io.close();
    expect(open.size).toBe(0);
  });

  test("an error thrown by a listener is logged, and later events still arrive", async () => {
    const errors: unknown[] = [];
    const logger: Logger = { ...silentLogger, error: (_, fields) => void errors.push(fields?.["reason"]) };
    await using servers = await three({ logger });
    const [a, b] = servers.all;
    const heard = heardBy(servers.all, "news");
    b.io.on("told", () => {
      throw new Error("no luck");
    });
    a.io.serverSideEmit("told");
    a.io.emit("news", 1);
    await settled(servers);
    expect(heard).toEqual([[1], [1], [1]]);
    expect(errors).toEqual(["no luck"]);
  });

  test("if a listener acknowledges and then throws, the caller gets the answer and the error is logged", async () => {
    const errors: unknown[] = [];
    const logger: Logger = { ...silentLogger, error: (_, fields) => void errors.push(fields?.["reason"]) };
    await using servers = new TestServers();
    const [a, b] = [await servers.start("a"), await servers.start("b", { logger })];
    b.io.on("asked", (callback: (value: string) => void) => {
      callback("b");
      throw new Error("no luck");
    });
    expect(await a.io.serverSideEmitWithAck("asked")).toEqual(["b"]);
    expect(errors).toEqual(["no luck"]);
  });

  test("if a server fails to answer, the answers of the other servers on its node still arrive", async () => {
    await using servers = new TestServers();
    const [a, b] = [await servers.start("a"), await servers.start("b", { logger: silentLogger })];
    b.io.on("asked", () => {
      throw new Error("no luck");
    });
    for (const answer of [1n, "fine"]) {
      const { io } = await servers.add(b.cluster);
      io.on("asked", (callback: (value: unknown) => void) => callback(answer));
    }
    const failed = await a.io.serverSideEmitWithAck("asked").catch((error: unknown) => error);
    expect(failed).toMatchObject({ message: "timeout reached: missing 2 responses", responses: ["fine"] });
  });
});

describe("nodes", () => {
  test("if a node is unreachable, the servers on other nodes still get events and answer requests", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    const heard = heardBy(servers.all, "news");
    servers.hub.partition([["a", "b"], ["c"]]);
    a.io.emit("news", 1);
    const [found, failed] = await Promise.all([
      a.io.timeout(PATIENCE_MS).fetchSockets(),
      a.io.timeout(PATIENCE_MS).emitWithAck("settled").catch((error: unknown) => error),
    ]);
    expect(found.map(({ id }) => id).sort()).toEqual([a.socket.id, b.socket.id].sort());
    expect(heard).toEqual([[1], [1], []]);
    expect((failed as { responses?: unknown }).responses).toEqual([null, null]);
    servers.hub.heal();
    await until("the silent node gets the event, too", () => heard[2]?.length === 1);
    expect(await a.io.fetchSockets()).toHaveLength(3);
    expect(c.client.connected).toBe(true);
  });

  test("calls do not wait for answers from a Socket.IO server whose node has stopped", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    acknowledge(servers, "who", (index) => index);
    const pending = a.io.serverSideEmitWithAck("asked");
    b.io.on("asked", (callback: (value: unknown) => void) => callback("b"));
    await c.cluster.shutdown({ force: true });
    expect(await pending).toEqual(["b"]);
    expect((await a.io.timeout(5_000).emitWithAck("who")).sort()).toEqual([0, 1]);
    expect(await a.io.fetchSockets()).toHaveLength(2);
  });

  test("emitWithAck() of a remote socket fails if its node is lost, but not if another node is", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    acknowledge(servers, "who", (index) => index);
    const sockets = await a.io.fetchSockets();
    const remote = (id: string | undefined) => sockets.find((each) => each.id === id);
    servers.hub.block("a", "c");
    const ask = ({ socket }: TestServer) =>
      remote(socket.id)?.timeout(2 * PATIENCE_MS).emitWithAck("who").catch(() => "failed");
    const before = [b, c].map(ask);
    await c.cluster.shutdown({ force: true });
    await until(
      "a to lose c",
      () => a.cluster.view().nodes.every(({ nodeId, status }) => nodeId !== "c" || status === "down"),
    );
    const outcomes = [...before, ...[b, c].map(ask)];
    expect(await Promise.all(outcomes)).toEqual([1, "failed", 1, "failed"]);
  });

  test("a late acknowledgement from a node that was lost does not replace that of another client", async () => {
    await using servers = await three({
      logger: silentLogger,
      pingIntervalMs: 200,
      peerTimeoutMs: PATIENCE_MS,
    });
    const [a, b, c] = servers.all;
    const asked = ({ client }: TestServer) =>
      new Promise<(value: string) => void>((resolve) => client.once("who", resolve));
    const callbacks = Promise.all([asked(a), asked(b), asked(c)]);
    const lost = new Promise((resolve) => a.cluster.on("nodedown", resolve));
    // Node b gets the event, but node a never learns how many clients b has asked.
    servers.hub.block("b", "a");
    const pending = a.io.timeout(30_000).emitWithAck("who");
    const [[answerA, answerB, answerC]] = await Promise.all([callbacks, lost]);
    const back = Promise.all(
      [a, b].map(({ cluster }) => new Promise((resolve) => cluster.on("nodeup", resolve))),
    );
    servers.hub.heal();
    await back;
    answerA("a");
    answerB("b");
    await settled(servers);
    answerC("c");
    expect(await pending).toEqual(["a", "c"]);
  });

  test("acknowledgements from a lost node count if they arrive before the other nodes have answered", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    acknowledge(servers, "who", (index) => index);
    const { requestNodes } = a.cluster;
    const answered = Promise.withResolvers<void>();
    const losingB: typeof requestNodes = async (...args) => {
      Object.assign(a.cluster, { requestNodes });
      const replies = await requestNodes(...args);
      await answered.promise;
      return replies.set(b.cluster.nodeId, new FlotillaError("node-lost", "the session ended"));
    };
    Object.assign(a.cluster, { requestNodes: losingB });
    const pending = a.io.timeout(PATIENCE_MS).emitWithAck("who");
    await settled(servers);
    answered.resolve();
    expect((await pending).sort()).toEqual([0, 1, 2]);
  });

  longTest(
    "the queue of events for a slow node is limited, and other nodes still get every event",
    async () => {
      const warnings: unknown[] = [];
      const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
      // The long peer timeout keeps node c in the cluster during the partition below, even on a busy machine.
      await using servers = await three({ logger, peerTimeoutMs: 60_000 });
      const [a, b, c] = servers.all;
      const heard = [b, c].map(({ client }) => {
        const events: unknown[] = [];
        client.on("news", (number: number) => void events.push(number));
        return events;
      });
      servers.hub.partition([["a", "b"], ["c"]]);
      const count = 150;
      for (let number = 0; number < count; number++) {
        a.io.emit("news", number, "x".repeat(100_000));
        await new Promise((resolve) => setImmediate(resolve));
      }
      await until("the other node has everything", () => heard[0]?.length === count);
      expect(warnings).toContain("other Socket.IO servers may have missed events");
      servers.hub.heal();
      await until("the slow node gets what has waited", () => (heard[1]?.length ?? 0) > 0);
    },
  );

  longTest(
    "long server-side events that wait for a slow listener do not make their sender drop other events",
    async () => {
      await using servers = new TestServers();
      const [a, b] = [await servers.start("a", { logger: silentLogger }), await servers.start("b")];
      let asked = 0;
      b.io.on("slow", () => void asked++);
      for (const count of [1, 2, 3]) {
        a.io.serverSideEmit("slow", Buffer.alloc(22_000_000), () => {});
        await until("the listener has the event", () => asked === count);
      }
      const [heard] = heardBy([b], "news");
      a.io.emit("news", "x".repeat(1_500_000));
      await until("the event is there", () => heard?.length === 1);
    },
    20_000,
  );

  test("an event that is queued for a slow node still arrives after its acknowledgements have timed out", async () => {
    await using servers = await three({ logger: silentLogger, peerTimeoutMs: 60_000 });
    const [a, , c] = servers.all;
    const [heard] = heardBy([c], "news");
    servers.hub.partition([["a", "b"], ["c"]]);
    // The first event fills the lane.
    a.io.serverSideEmit("long", Buffer.alloc(7_000_000));
    a.io.timeout(1).emit("news", 1, () => {});
    a.io.emit("news", 2);
    // This call times out after the event above.
    await a.io.timeout(1).fetchSockets();
    servers.hub.heal();
    await until("the last event is there", () => heard?.includes(2) === true);
    expect(heard).toEqual([1, 2]);
  });

  test("an adapter receives events even if init() is never called, as in Socket.IO 4.8.1 and older", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const heard: unknown[] = [];
    const namespace = { name: "/", server: b.io, _onServerSideEmit: (args: unknown[]) => heard.push(args) };
    const adapter = createAdapter(b.cluster)(namespace);
    a.io.serverSideEmit("news", 1);
    await a.io.sockets.adapter.serverCount();
    await adapter.close();
    expect(heard).toEqual([["news", 1]]);
  });

  test("a server whose adapter is set twice keeps its sockets, and gets each event once and none of its own", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    a.io.adapter(createAdapter(a.cluster));
    const heard: unknown[] = [];
    a.io.on("news", (from: unknown) => void heard.push(from));
    for (const { io, cluster } of [a, b]) io.serverSideEmit("news", cluster.nodeId);
    expect(await b.io.sockets.adapter.serverCount()).toBe(3);
    expect(heard).toEqual(["b"]);
    expect(await a.io.local.fetchSockets()).toHaveLength(1);
  });

  test("a dynamic namespace that is created again does not get the events that it emitted before", async () => {
    await using servers = await three();
    const emitter = await startServer(servers.all[0].cluster, { cleanupEmptyChildNamespaces: true });
    servers.all.push(emitter);
    emitter.io.of(/^\/room-\d+$/);
    const client = emitter.client.io.socket("/room-7");
    await until("the client is connected", () => client.connected);
    const removed = emitter.io.of("/room-7");
    removed.serverSideEmit("news", "before");
    removed.local.disconnectSockets();
    const heard: unknown[] = [];
    emitter.io.of("/room-7").on("news", (value: unknown) => void heard.push(value));
    // An application may still use the removed namespace, for example through `socket.nsp`.
    removed.serverSideEmit("news", "after");
    await emitter.io.sockets.adapter.serverCount();
    expect(heard).toEqual(["after"]);
  });

  test("a server that is closed and reattached receives events from the other servers", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    await b.io.close();
    const http = createServer();
    b.io.attach(http);
    await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));
    const client = connectTo(`http://127.0.0.1:${(http.address() as AddressInfo).port}`);
    const [heard] = heardBy([{ client }], "news");
    await new Promise<void>((resolve) => client.once("connect", resolve));
    a.io.emit("news", 1);
    await until("the event is there", () => heard?.length === 1);
    client.disconnect();
  });

  test("a late socket.join() from a middleware does not make a closed server rejoin the cluster", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const pending = new Promise<typeof b.socket>((resolve) => b.io.use(resolve));
    const client = connectTo(b.url);
    const socket = await pending;
    await b.io.close();
    client.disconnect();
    await socket.join("room");
    expect(await a.io.sockets.adapter.serverCount()).toBe(2);
  });

  test("events emitted while a server closes are delivered, even if its node shuts down immediately", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const [heard] = heardBy([b], "left");
    a.socket.on("disconnect", () => a.io.emit("left", "a"));
    void a.io.close();
    await a.cluster.shutdown();
    await until("the event is there", () => heard?.length === 1);
  });

  test.each(["before io.close()", "after io.close()", "without io.close()"])(
    "shutdown() waits until a burst of events that were emitted %s has reached the other nodes",
    async (when) => {
      await using servers = await three();
      const [a, b] = servers.all;
      let heard = 0;
      b.io.on("left", () => void heard++);
      if (when === "after io.close()") void a.io.close();
      // The burst is larger than the lane, so that a part of it waits in the queue.
      servers.hub.setFaults({ latencyMs: 50 }, "a", "b");
      for (let count = 0; count < 100; count++) a.io.serverSideEmit("left", Buffer.alloc(100_000));
      if (when === "before io.close()") void a.io.close();
      await a.cluster.shutdown();
      expect(heard).toBe(100);
    },
  );

  test("after io.close(), shutdown() waits until the acknowledgements of its clients have been passed on", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const clients = Array.from({ length: 8 }, () => connectTo(b.url));
    let acknowledged = 0;
    b.io.on("connection", (socket) => {
      void socket.join("asked");
      socket.on("acknowledged", () => void acknowledged++);
    });
    for (const client of clients) {
      client.on("report", (callback: (value: string) => void) => {
        callback("x".repeat(600_000));
        client.emit("acknowledged");
      });
    }
    await until("the clients are connected", () => clients.every(({ connected }) => connected));
    // The acknowledgements need several batches. Each batch waits until node a has confirmed the previous one.
    servers.hub.setFaults({ latencyMs: 100 }, "a", "b");
    const answers = a.io.to("asked").timeout(10_000).emitWithAck("report");
    await until("node b has all acknowledgements", () => acknowledged === clients.length);
    void b.io.close();
    await b.cluster.shutdown();
    expect(await answers).toHaveLength(clients.length);
  });

  test("an event is delivered even if the sending node has just started and shuts down right afterwards", async () => {
    await using servers = await three();
    const heard: unknown[] = [];
    servers.all[0].io.on("news", (value: unknown) => void heard.push(value));
    const transportType = servers.hub.transport("d");
    const cluster = createCluster({ nodeId: "d", transportType, dev: true, raft: false });
    const { io, client } = await startServer(cluster);
    client.disconnect();
    await cluster.start();
    io.serverSideEmit("news", 1);
    await Promise.all([io.close(), cluster.shutdown()]);
    expect(heard).toEqual([1]);
  });

  test("an event that asks for acknowledgements is delivered if its node shuts down right after starting", async () => {
    await using servers = await three();
    const heard: unknown[] = [];
    for (const { io } of servers.all) io.on("news", (callback: (value: number) => void) => callback(1));
    const transportType = servers.hub.transport("d");
    const cluster = createCluster({ nodeId: "d", transportType, dev: true, raft: false });
    const { io, client } = await startServer(cluster);
    client.disconnect();
    await cluster.start();
    io.serverSideEmit("news", (_error: unknown, values: unknown[]) => heard.push(...values));
    await Promise.all([io.close(), cluster.shutdown()]);
    expect(heard).toEqual([1, 1, 1]);
  });

  test("several servers in one process can share a node", async () => {
    await using servers = await three();
    const [a] = servers.all;
    const other = await servers.add(a.cluster);
    other.client.on("settled", (callback: () => void) => callback());
    const heard = heardBy(servers.all, "news");
    other.io.emit("news", 1);
    a.io.emit("news", 2);
    await settled(servers);
    await until("all events are there", () => heard.flat().length === 8);
    expect(heard.map((events) => events.sort())).toEqual([[1, 2], [1, 2], [1, 2], [1, 2]]);
    expect(await a.io.fetchSockets()).toHaveLength(4);
    expect(await other.io.of("/").adapter.serverCount()).toBe(4);
  });

  test("a node that has just started can emit an event to the clients of other nodes", async () => {
    await using servers = await three();
    const heard = heardBy(servers.all, "news");
    const transportType = servers.hub.transport("d");
    const cluster = createCluster({ nodeId: "d", transportType, dev: true, raft: false });
    const server = await startServer(cluster);
    await cluster.start();
    server.io.emit("news", 1);
    await until("all have got the event", () => heard.flat().length === 3);
    server.client.disconnect();
    await server.io.close();
    await cluster.shutdown({ force: true });
  });

  test("in a cluster without logs, a client that reconnects gets a new session despite connectionStateRecovery", async () => {
    await using servers = await three();
    const [a, b] = servers.all;
    const server = await startServer(b.cluster, { connectionStateRecovery: {} });
    const heard: unknown[][] = [];
    server.client.on("news", (...args: unknown[]) => void heard.push(args));
    a.io.emit("news", 1);
    server.io.emit("news", 2);
    await until("both events are there", () => heard.length === 2);
    expect(heard.map(([value]) => value).sort()).toEqual([1, 2]);
    server.client.io.engine.close();
    const returned = new Promise<{ recovered: boolean }>((resolve) => server.io.once("connection", resolve));
    server.client.connect();
    expect((await returned).recovered).toBe(false);
    server.client.disconnect();
    await server.io.close();
  });

  test("a client that reconnects to another server gets later events through that server", async () => {
    await using servers = await three();
    const [a, b, c] = servers.all;
    b.client.disconnect();
    const moved = connectTo(c.url);
    const [heard] = heardBy([{ client: moved }], "news");
    await new Promise<void>((resolve) => moved.once("connect", resolve));
    a.io.emit("news", 1);
    await until("the event is there", () => heard?.length === 1);
    moved.disconnect();
  });
});

test("createAdapter() throws if its argument is not a cluster", () => {
  const wrong = createAdapter as (cluster: unknown) => unknown;
  expect(() => wrong(undefined)).toThrow(
    "cannot create an adapter for undefined: it must be what createCluster() returns",
  );
});

test("a server warns, and does not keep the caller waiting, if Socket.IO lacks _onServerSideEmit", async () => {
  const parts = [], warn = (_message, { part }) => parts.push(part);
  await using servers = new TestServers();
  const a = await servers.start("a");
  const b = await servers.start("b", { logger: { debug() {}, info() {}, warn, error: warn } });
  b.io.of("/")._onServerSideEmit = undefined;
  a.io.serverSideEmit("news");
  expect((await errorOf(a.io.serverSideEmitWithAck("question"))).message).toMatch("missing 1 responses");
  expect(parts).toEqual([expect.stringContaining("_onServerSideEmit")]);
});
