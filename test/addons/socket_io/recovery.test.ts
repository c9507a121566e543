import { expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";
import { ZERO_OFFSET } from "../../../src/lib/offset.ts";
import { startServer } from "../../store/redis/replicated.ts";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { askRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { longTest } from "../../support/long_test.ts";

const pause = (ms) => new Promise((done) => setTimeout(done, ms));

async function start(count, recovery = {}, adapterOptions = {}, nodeOptions = {}) {
  const nodes = await LogNodes.start(count, nodeOptions), all = { servers: [], clients: [], nodes };
  all.add = async (cluster, options = { connectionStateRecovery: { ...recovery } }) => {
    const http = createServer(),
      io = new Server(http, { adapter: createAdapter(cluster, adapterOptions), ...options });
    await new Promise((resolve) => http.listen(0, "127.0.0.1", resolve));
    all.servers.push(Object.assign(io, { url: `http://127.0.0.1:${http.address().port}` }));
    return io;
  };
  for (const cluster of nodes.clusters) await all.add(cluster);
  /** Connects a client that is in the room "room", has an offset, and whose session the cluster knows. */
  all.enter = async (io, { isEarly = false } = {}) => {
    const client = connect(io.url, { transports: ["websocket"], forceNew: true, reconnection: false }),
      heard = [];
    all.clients.push(client);
    const socket = await new Promise((resolve) => io.once("connection", resolve));
    socket.data.name = "Ann";
    socket.join("room");
    client.on("news", (value) => heard.push(value));
    // A server that has not read the log yet has stored no session either.
    let offset;
    client.on("hello", (given) => offset = given);
    await until(
      "an offset",
      () => (socket.emit("hello"), offset && (isEarly || !offset.startsWith(ZERO_OFFSET))),
    );
    const connectTo = (next) => {
      client.io.uri = next.url;
      client.connect();
      return new Promise((resolve) =>
        next.once("connection", (each) => client.once("connect", () => resolve(each)))
      );
    };
    const leave = async () => {
      client.io.engine.close();
      await until("the disconnect", () => !socket.connected && !client.connected);
      await pause(50);
    };
    return { client, socket, heard, leave, connectTo };
  };
  all[Symbol.asyncDispose] = async () => {
    for (const client of all.clients) client.disconnect();
    await Promise.all(all.servers.map((io) => io.close()));
    await nodes[Symbol.asyncDispose]();
  };
  return all;
}

test("a client that returns to another server has its id, rooms and data, and exactly the events that were for it", async () => {
  await using all = await start(2);
  const [a, b] = all.servers, { socket, client, heard, leave, connectTo } = await all.enter(a);
  b.emit("news", "before");
  await until("the event", () => heard.length === 1);
  await leave();
  a.emit("news", "all");
  a.to("room").emit("news", Buffer.of(1));
  a.to(socket.id).emit("news", "own");
  a.local.emit("news", "its server");
  a.to("other").emit("news", "no");
  a.except("room").emit("news", "no");
  a.volatile.emit("news", "no");
  b.local.emit("news", "no");
  const back = await connectTo(b);
  a.to("room").emit("news", "after");
  await until("the live event", () => heard.includes("after"));
  expect([client.recovered, back.recovered, back.id, back.data, [...back.rooms]])
    .toEqual([true, true, socket.id, { name: "Ann" }, [socket.id, "room"]]);
  expect(heard.map((each) => typeof each === "string" ? each : [...new Uint8Array(each)]))
    .toEqual(["before", "all", [1], "own", "its server", "after"]);
});

longTest(
  "while all servers keep emitting, a client that changes servers gets each event once, also through slow middleware",
  async () => {
    await using all = await start(3, { skipMiddlewares: false });
    for (const io of all.servers) io.use((_, next) => void setTimeout(next, 15));
    const { client, heard, connectTo } = await all.enter(all.servers[0]);
    let count = 0;
    const timer = setInterval(
      () => (all.servers.forEach((io, at) => io.to("room").emit("news", [at, count])), count++),
      2,
    );
    try {
      for (let round = 1; round <= 9; round++) {
        await pause(60);
        client.io.engine.close();
        await until("the disconnect", () => !client.connected);
        expect((await connectTo(all.servers[round % 3])).recovered).toBe(true);
      }
    } finally {
      clearInterval(timer);
    }
    await until("all events", () => heard.length >= 3 * count);
    for (const at of [0, 1, 2]) {
      expect(heard.filter(([server]) => server === at).map(([, number]) => number)).toEqual([
        ...Array(count).keys(),
      ]);
    }
  },
  30_000,
);

test("a server that has started meanwhile recovers a client, too", async () => {
  await using all = await start(1);
  const { heard, leave, connectTo } = await all.enter(all.servers[0]);
  await leave();
  all.servers[0].emit("news", "missed");
  const late = await all.add((await all.nodes.add("z")).cluster);
  expect([(await connectTo(late)).recovered, heard]).toEqual([true, ["missed"]]);
}, 20_000);

test.each([0, 1])(
  "a client that comes and goes before its server has read the log recovers on server %i, without earlier events",
  async (at) => {
    await using all = await start(1);
    const [old] = all.servers,
      [cluster] = all.nodes.clusters,
      { store } = cluster.node.logs,
      { read } = store;
    const witness = await all.enter(old), gate = Promise.withResolvers();
    const isStored = (text) => async () =>
      (await cluster.log("socket.io/%2F").last(100)).some(({ data }) => Buffer.from(data).includes(text));
    old.emit("news", "earlier");
    await until("the earlier event to be stored", isStored("earlier"));
    store.read = async (
      name,
      query,
    ) => (query.limit === 0 && await gate.promise, read.call(store, name, query));
    const fresh = await all.add(cluster),
      { heard, leave, connectTo } = await all.enter(fresh, { isEarly: true });
    old.emit("news", "seen");
    await until("the event", () => heard.length === 1);
    await leave();
    old.emit("news", "missed");
    await fresh.of("/").adapter.serverCount();
    fresh.emit("news", "its own");
    await until("the events", () => witness.heard.length === 4);
    await until("the events to be stored", isStored("its own"));
    gate.resolve();
    await until("the session to be complete", isStored("start"));
    expect([(await connectTo(all.servers[at])).recovered, heard.toSorted()])
      .toEqual([true, ["its own", "missed", "seen"]]);
  },
);

test.skipIf(withoutBrokers)(
  "a server that starts after a loss in the store does not tell a client that it has recovered",
  async () => {
    await using held = new AsyncDisposableStack();
    const redis = await startServer(held);
    const all = held.use(
      await start(1, {}, {}, { engine: redis.url, nodes: undefined, bootstrapExpect: undefined }),
    );
    const [cluster] = all.nodes.clusters;
    const [io] = all.servers;
    const { leave, connectTo } = await all.enter(io);
    const log = cluster.log("socket.io/%2F");
    const logs = (text) =>
      until(text, async () => (await log.last(100)).some(({ data }) => Buffer.from(data).includes(text)));
    await leave();
    await logs("leftAt");
    await askRedis(redis.url, "SAVE");
    io.to("room").emit("news", "lost");
    await logs("lost");
    await redis.server.restart();
    await until("the verdict", () => cluster.node.logs.boundaries.lossy > 0);
    expect((await connectTo(await all.add(cluster))).recovered).toBe(false);
  },
  30_000,
);

test("the first client of a new namespace recovers", async () => {
  await using all = await start(1);
  const [io] = all.servers, heard = [];
  io.of(/^\/team-/).on("connection", (socket) => socket.recovered || socket.emit("welcome"));
  const client = connect(`${io.url}/team-1`, {
    transports: ["websocket"],
    forceNew: true,
    reconnection: false,
  });
  const next = (event) => new Promise((resolve) => client.once(event, resolve));
  all.clients.push(client.on("news", (value) => heard.push(value)));
  await next("welcome");
  client.io.engine.close();
  await until("the disconnect", () => io.of("/team-1").sockets.size === 0 && !client.connected);
  io.of("/team-1").emit("news", "missed");
  client.connect();
  await next("connect");
  expect([client.recovered, heard]).toEqual([true, ["missed"]]);
});

test.each([0, 1])("a client whose old socket still seems open takes its place, on server %i", async (at) => {
  await using all = await start(2);
  const { socket, client } = await all.enter(all.servers[0]), heard = [];
  await pause(100);
  const twin = connect(all.servers[at].url, {
    transports: ["websocket"],
    forceNew: true,
    autoConnect: false,
  });
  all.clients.push(Object.assign(twin, { _pid: client._pid, _lastOffset: client._lastOffset }));
  await new Promise((resolve) =>
    twin.on("news", (value) => heard.push(value)).once("connect", resolve).connect()
  );
  await until("the old socket to end", () => !socket.connected && !client.connected);
  all.servers[0].to("room").emit("news", "hi");
  await until("the event", () => heard.length > 0);
  expect([twin.recovered, (await all.servers[0].fetchSockets()).map(({ id }) => id)]).toEqual([true, [
    socket.id,
  ]]);
});

test.each([
  ["the server has disconnected it", async ({ socket, client }) => {
    await pause(100);
    socket.disconnect();
    await until("the disconnect", () => !client.connected);
    await pause(50);
  }],
  ["it was away for too long", ({ leave }) => leave().then(() => pause(1_100))],
  ["its offset is invented", ({ leave, client }) => leave().then(() => client._lastOffset = "0")],
  ["its private id is invented", ({ leave, client }) => leave().then(() => client._pid = "guess")],
  ["an event was too long to keep", async ({ leave }, all) => {
    await leave();
    all.servers[0].emit("news", "x".repeat(2_000_000));
    await pause(300);
  }],
  ["a server without the option has emitted", async ({ leave }, all) => {
    await leave();
    const emitter = await all.add(all.nodes.clusters[0], {});
    emitter.emit("news", "not kept");
    await emitter.of("/").adapter.serverCount();
  }],
])("a client is told that it has not recovered if %s", async (_, happen) => {
  await using all = await start(1, { maxDisconnectionDuration: 1_000 });
  const entered = await all.enter(all.servers[0]);
  await happen(entered, all);
  const back = await entered.connectTo(all.servers[0]);
  expect([back.recovered, back.rooms.size, entered.heard]).toEqual([false, 1, []]);
});

test("requestsTimeout bounds the wait for other servers, and other options are refused", async () => {
  await using all = await start(2, {}, { requestsTimeout: 50 });
  // With the default of five seconds, this answer would be in time.
  all.servers[1].on("ask", (answer) => void setTimeout(answer, 1_500, "late"));
  expect((await failureOf(all.servers[0].serverSideEmitWithAck("ask"))).message).toContain("timeout reached");
  expect(() => createAdapter(all.nodes.clusters[0], { key: "socket.io" })).toThrow("key");
});
