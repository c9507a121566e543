/** SDK clients lose nothing when their node moves them to another one. Uses real sockets. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { acceptor, bunSockets, type ServableCluster } from "../../mod.ts";
import { serveSockets } from "../server/own_server.ts";
import { MoveCluster, type Recorded } from "../support/move_cluster.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 30_000;

const numbers = (count: number): number[] => [...Array(count).keys()];
/** Returns the numbers of the lines that have the form `<kind> <number>`. */
const numbersOf = (lines: string[], kind: string): number[] =>
  lines.filter((line) => line.startsWith(`${kind} `)).map((line) => Number(line.slice(kind.length)));

/**
 * Sends numbered messages of every kind to and from `clients` until `leave` has finished. Expects that each has
 * arrived once and in order, and that no client has noticed more than a move.
 */
async function expectNoLoss(
  world: MoveCluster,
  sender: ServableCluster,
  clients: Recorded[],
  leave: () => Promise<unknown>,
): Promise<void> {
  const ids = clients.map(({ client }) => client.connectionId);
  for (const [at, { listen }] of clients.entries()) {
    await listen("room").subscribe();
    listen("added");
    await sender.channel("added").add(ids[at]);
  }
  const attendance: string[] = [], results: Promise<unknown>[] = [];
  for (const event of ["join", "leave"]) sender.channel("room").on(event, () => attendance.push(event));
  let count = 0, finished = 0;
  const traffic = setInterval(() => {
    // A busy machine gets less traffic.
    if (count - finished >= 20) return;
    const first = results.length;
    const whole = ({ unknown }) => unknown === 0;
    results.push(
      sender.channel("room").publish(`room ${count}`).then(whole),
      sender.channel("added").publish(`added ${count}`).then(whole),
      sender.user("ann").publish(`user ${count}`).then(whole),
      sender.broadcast(`all ${count}`).then(whole),
      clients[0].client.channel("room").publish(`client ${count}`).then(whole, String),
    );
    for (const [at, { client }] of clients.entries()) {
      results.push(sender.routeText(ids[at], `direct ${count}`, { acknowledge: count % 5 === 0 }));
      client.send(`up ${count}`);
    }
    count++;
    void Promise.allSettled(results.slice(first)).then(() => finished++);
  }, 4);
  try {
    await until("the traffic has begun", () => count > 5);
    await leave();
    const leftAt = count;
    await until("the traffic has gone on", () => count > leftAt + 5);
  } finally {
    clearInterval(traffic);
  }
  expect((await Promise.all(results)).filter((result) => result !== true)).toEqual([]);
  for (const [at, { client, got, events }] of clients.entries()) {
    expect(await client.send("end", { acknowledge: true })).toBe("acknowledged");
    expect(events.filter((event) => !event.startsWith("moved"))).toEqual([]);
    expect(client.connectionId).toBe(ids[at]);
    for (const kind of ["room", "added", "user", "all", "client", "direct"]) {
      expect([kind, numbersOf(got, kind)]).toEqual([kind, numbers(count)]);
    }
    expect(numbersOf(world.heard.get(ids[at]), "up")).toEqual(numbers(count));
  }
  expect(attendance).toEqual([]);
}

function connectAll(world: MoveCluster, url: string, count: number): Promise<Recorded[]> {
  return Promise.all(numbers(count).map(() => world.connect(`${url}/ws?user=ann`)));
}

test("in a rolling restart, all messages to and from the clients arrive once and in order", async () => {
  // A slow handler on the old node must not be overtaken by the new node.
  await using world: MoveCluster = new MoveCluster({}, {
    onMessage: (id, data) =>
      String(data).endsWith("0") ? sleep(15).then(() => world.hear(id, data)) : world.hear(id, data),
  });
  const { cluster: sender } = await world.start("sender");
  for (const nodeId of ["a", "b", "c"]) await world.start(nodeId);
  await sender.drain();
  const clients = await connectAll(world, world.nodes.get("a").url, 6);
  await expectNoLoss(world, sender, clients, async () => {
    for (const nodeId of ["a", "b", "c"]) {
      const node = world.nodes.get(nodeId), moved = node.cluster.connectionCounts[nodeId];
      expect(await node.cluster.shutdown()).toMatchObject({ moved, refused: 0, timedOut: 0 });
      await node.listener.close();
      await world.start(nodeId);
    }
  });
  expect(clients.filter(({ events }) => events.length < 2)).toEqual([]);
}, PATIENCE_MS);

test(
  "behind a load balancer, clients move to whichever node they reach, and try again if it is their own",
  async () => {
    await using world = new MoveCluster();
    let route = ["a"], sockets = 0;
    const publicUrl = await world.balance(() => route[sockets++ % route.length]);
    const [a, b] = [await world.start("a", { publicUrl }), await world.start("b", { publicUrl })];
    await world.start("c", { publicUrl });
    const clients = await connectAll(world, publicUrl, 6);
    await expectNoLoss(world, b.cluster, clients, async () => {
      const drained = a.cluster.drain();
      await until("the clients have come back to their own node twice", () => sockets >= 18);
      route = ["a", "b", "c"];
      expect(await drained).toMatchObject({ moved: 6, refused: 0, timedOut: 0 });
    });
    expect(a.cluster.connectionCounts.a).toBe(0);
  },
  PATIENCE_MS,
);

test(
  "rebalancing loses nothing, even if the load balancer first leads a client back to its own node",
  async () => {
    await using world = new MoveCluster({ rebalance: true });
    const route: string[] = [];
    const publicUrl = await world.balance(() => route.shift() ?? "a");
    const a = await world.start("a", { publicUrl });
    const clients = await connectAll(world, publicUrl, 12);
    route.push("a", "b");
    await expectNoLoss(world, a.cluster, clients, async () => {
      await world.start("b", { publicUrl });
      await until("a client has moved", () => clients.some(({ client }) => client.nodeId === "b"));
    });
  },
  PATIENCE_MS,
);

test(
  "rebalancing moves a client after the reply to its slow request, and lets it send meanwhile",
  async () => {
    const answer = Promise.withResolvers<string>();
    await using world = new MoveCluster({ rebalance: true }, { onRequest: () => answer.promise });
    const clients = await connectAll(world, (await world.start("a")).url, 12);
    const replies = Promise.all(clients.map(({ client }) => client.request("slow")));
    await world.start("b");
    // Rebalancing takes a step each second.
    for (const end = performance.now() + 1_200; performance.now() < end; await sleep(50)) {
      for (const { client } of clients) {
        expect(await client.send("", { acknowledge: true })).toBe(
          "acknowledged",
        );
      }
    }
    answer.resolve("done");
    expect(await replies).toEqual(Array(12).fill("done"));
    await until("a client has moved", () => clients.some(({ events }) => events[0] === "moved to b"));
  },
  PATIENCE_MS,
);

test(
  "a message to the new node does not overtake those that wait for a slow handler on the old one",
  async () => {
    await using world = new MoveCluster();
    const a = await world.start("a", {}, {
      onMessage: (id, data) => sleep(100).then(() => world.hear(id, data)),
    });
    await world.start("b");
    const { client } = await world.connect(`${a.url}/ws`);
    client.on("reconnect", () => client.send("third"));
    client.send("first");
    client.send("second");
    await a.cluster.shutdown();
    await until("all have arrived", () => world.heard.get(client.connectionId)?.length === 3);
    expect(world.heard.get(client.connectionId)).toEqual(["first", "second", "third"]);
  },
  PATIENCE_MS,
);

test("with concurrency, a client moves only when all its earlier messages are handled", async () => {
  await using world = new MoveCluster();
  const a = await world.start("a", {}, {
    concurrency: 4,
    onMessage: (id, data) => sleep(500).then(() => world.hear(id, data)),
  });
  await world.start("b");
  const { client } = await world.connect(`${a.url}/ws`);
  client.on("reconnect", () => client.send("second"));
  client.send("first");
  await a.cluster.shutdown();
  await until("both have arrived", () => world.heard.get(client.connectionId)?.length === 2);
  expect(world.heard.get(client.connectionId)).toEqual(["first", "second"]);
}, PATIENCE_MS);

test("a shutdown does not wait for a client that closes during its move", async () => {
  await using world = new MoveCluster();
  const a = await world.start("a");
  await world.start("b", {}, {
    authenticate({ url }) {
      if (!url.endsWith("user=bob")) return { userId: "ann" };
      bob.client.close();
      return null;
    },
  });
  await connectAll(world, a.url, 2);
  const bob = await world.connect(`${a.url}/ws?user=bob`);
  expect(await a.cluster.shutdown()).toMatchObject({ moved: 2, refused: 0, timedOut: 0 });
}, PATIENCE_MS);

test("the old connection serves on while the new node refuses the client", async () => {
  await using world = new MoveCluster();
  let refusals = 0;
  const a = await world.start("a");
  const b = await world.start("b", {}, { authenticate: () => ++refusals <= 6 ? null : { userId: "ann" } });
  const clients = await connectAll(world, a.url, 2);
  await expectNoLoss(world, b.cluster, clients, () => a.cluster.shutdown());
  expect(clients.map(({ events }) => events)).toEqual([["moved to b"], ["moved to b"]]);
}, PATIENCE_MS);

test("a client that cannot reach the named node moves through the URL that it was given", async () => {
  await using world = new MoveCluster();
  const route = ["a", "b"], home = await world.balance(() => route.shift());
  const a = await world.start("a");
  const b = await world.start("b", { publicUrl: `${a.url}/nowhere` });
  await expectNoLoss(world, b.cluster, await connectAll(world, home, 1), () => a.cluster.shutdown());
}, PATIENCE_MS);

test(
  "a client whose new connections keep failing is served until shortly before the deadline, and then redirected",
  async () => {
    await using world = new MoveCluster();
    const a = await world.start("a");
    // The anonymous client has an id of its own on this node.
    const b = await world.start("b", {}, { authenticate: () => ({ connectionId: "bob" }) });
    const { client, events, got } = await world.connect(`${a.url}/ws`), { connectionId } = client;
    const leaving = a.cluster.shutdown({ deadlineMs: 2_000 });
    await until("two tickets were refused", () => b.cluster.stats().rejected.unauthorized >= 2);
    expect(await client.send("still here", { acknowledge: true })).toBe("acknowledged");
    expect(await b.cluster.routeText(connectionId, "hello", { acknowledge: true })).toBe(true);
    expect([got, events]).toEqual([["hello"], []]);
    expect(await leaving).toMatchObject({ moved: 0, refused: 0, timedOut: 1 });
    await until("the client has followed the redirect", () => events.length === 2);
    expect(events).toEqual(["disconnect 1001", "reconnected to b"]);
    expect(client.connectionId).not.toBe(connectionId);
  },
  PATIENCE_MS,
);

test("a moved client renews its credentials at its new node", async () => {
  await using world = new MoveCluster({}, {
    authenticate: () => ({ userId: "ann", expiresAt: Date.now() + 1_000 }),
  });
  const [a] = [await world.start("a"), await world.start("b")];
  let queries = 0;
  const { events } = await world.connect(`${a.url}/ws`, { query: () => ({ number: `${++queries}` }) });
  await a.cluster.shutdown();
  await until("the credentials were renewed three times", () => queries >= 5);
  expect(events).toEqual(["moved to b"]);
}, PATIENCE_MS);

test("a client moves between servers that accept their WebSockets themselves", async () => {
  await using world = new MoveCluster();
  await using servers = new AsyncDisposableStack();
  const [a, b] = [await world.start("a"), await world.start("b")];
  for (const { cluster } of [a, b]) {
    const server = await serveSockets(cluster, { acceptor, bunSockets });
    servers.defer(() => void server.close());
    cluster.publicUrl = `ws://127.0.0.1:${server.port}`;
  }
  await until(
    "a knows the URL of b",
    () => a.cluster.view().nodes.some((node) => node.publicUrl === b.cluster.publicUrl),
  );
  const { client, events, got } = await world.connect(`${a.cluster.publicUrl}/ws`);
  await a.cluster.shutdown();
  client.send("hello");
  await until("the echo has arrived", () => got.length > 0);
  expect([events, got]).toEqual([["moved to b"], ["echo hello"]]);
}, PATIENCE_MS);

test("after undrain(), a client that has failed to move stays connected", async () => {
  await using world = new MoveCluster();
  const a = await world.start("a");
  const b = await world.start("b", {}, { authenticate: () => null });
  await expectNoLoss(world, b.cluster, await connectAll(world, a.url, 1), async () => {
    const drained = a.cluster.drain();
    await until("the move was refused", () => b.cluster.stats().rejected.unauthorized > 0);
    a.cluster.undrain();
    await drained;
  });
  expect(a.cluster.connectionCounts.a).toBe(1);
}, PATIENCE_MS);

test("a moved client keeps its membership, and both sides report the move", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")], seen: unknown[] = [];
  const onConnect = ({ connectionId, nodeId }) => void seen.push(`onConnect ${connectionId} ${nodeId}`);
  const { client, events } = await world.connect(`${a.url}/ws`, { onConnect }), { connectionId } = client;
  client.channel("room").on("subscribed", (event) => void seen.push(event));
  await client.channel("room").subscribe();
  await b.cluster.channel("room").add(connectionId, { info: { name: "Ann" } });
  const [member] = await b.cluster.channel("room").members();
  b.cluster.on("connectionopen", (event) => void seen.push(event));
  a.cluster.on("connectionclose", (event) => void seen.push(event));
  await a.cluster.shutdown();
  await until("the client has subscribed again", () => seen.length === 6);
  expect(seen.slice(2)).toEqual([
    { connectionId, endpoint: "/ws", moved: true },
    { connectionId, moved: true },
    `onConnect ${connectionId} b`,
    { recovered: true },
  ]);
  expect(events).toEqual(["moved to b"]);
  expect(await b.cluster.channel("room").members()).toEqual([{ ...member, nodeId: "b" }]);
}, PATIENCE_MS);

test("a moving client sees each join and leave of other members once", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")];
  const watcher = await world.connect(`${a.url}/ws`),
    room = watcher.client.channel("room"),
    seen: string[] = [];
  await room.subscribe();
  for (const event of ["join", "leave"]) room.on(event, ({ userId }) => void seen.push(`${event} ${userId}`));
  await room.members();
  const others = await Promise.all(numbers(60).map((at) => world.connect(`${b.url}/ws?user=${at}`)));
  const leaving = a.cluster.shutdown();
  for (const { client } of others) {
    await b.cluster.channel("room").add(client.connectionId);
    await sleep(1);
  }
  await leaving;
  await until("all have joined", () => seen.includes("join 59"));
  expect(seen).toEqual(numbers(60).map((at) => `join ${at}`));
}, PATIENCE_MS);

test("subscriptions that either side changes during a move end up as wanted", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")];
  const { client, events } = await world.connect(`${a.url}/ws`), id = client.connectionId;
  const leaving = a.cluster.shutdown();
  /** Enters one channel after the other and leaves the previous one, until the client has moved. */
  const wander = async (name: string, enter, leave): Promise<void> => {
    let at = 0;
    for (await enter(`${name}0`); events.length === 0; at++) {
      await Promise.all([enter(`${name}${at + 1}`), leave(`${name}${at}`)]);
    }
    const members = await Promise.all(
      numbers(at + 1).map((each) => b.cluster.channel(name + each).members()),
    );
    expect(members.map(({ length }) => length)).toEqual([...Array(at).fill(0), 1]);
  };
  await Promise.all([
    wander("own", (name) => client.channel(name).subscribe(), (name) => client.channel(name).unsubscribe()),
    wander("added", (name) => b.cluster.channel(name).add(id), (name) => b.cluster.channel(name).remove(id)),
    leaving,
  ]);
  expect(events).toEqual(["moved to b"]);
}, PATIENCE_MS);

test("a stream and a request that begin during a move finish on the old connection", async () => {
  await using world = new MoveCluster();
  const a = await world.start("a"),
    moved = Promise.withResolvers<void>(),
    begun = Promise.withResolvers<void>();
  let results: Promise<unknown[]>, text: Promise<string>;
  async function* words() {
    yield "before ";
    await moved.promise;
    yield "after";
  }
  const b = await world.start("b", {}, {
    async authenticate() {
      results = Promise.all([
        b.cluster.routeStream(client.connectionId, words()),
        b.cluster.request(client.connectionId, "?"),
      ]);
      await begun.promise;
      return {};
    },
  });
  const { client, events } = await world.connect(`${a.url}/ws`);
  client.on("stream", (stream) => (text = stream.text(), begun.resolve()));
  client.onRequest(() => moved.promise.then(() => "!"));
  client.on("reconnect", () => moved.resolve());
  await a.cluster.shutdown();
  expect([await results, await text, events]).toEqual([[true, "!"], "before after", ["moved to b"]]);
}, PATIENCE_MS);

test(
  "clients that owe a reply or read an endless stream stay until shortly before the deadline, and then move",
  async () => {
    await using world = new MoveCluster();
    const [a, b] = [await world.start("a"), await world.start("b")];
    const [asked, streamed] = await connectAll(world, a.url, 2), answer = Promise.withResolvers<string>();
    let begun = 0;
    asked.client.onRequest(() => (begun++, answer.promise));
    streamed.client.on("stream", () => begun++);
    const reply = b.cluster.request(asked.client.connectionId, "?");
    const stream = b.cluster.routeStream(streamed.client.connectionId, new ReadableStream());
    await until("both have begun", () => begun === 2);
    const leaving = a.cluster.shutdown({ deadlineMs: 3_500 });
    await until("the drain has begun", () => b.cluster.view().nodes.some(({ draining }) => draining));
    await sleep(200);
    // If the client had moved already, this message would wait for the reply.
    expect(await b.cluster.routeText(asked.client.connectionId, "meanwhile", { timeoutMs: 500 })).toBe(true);
    await until("the first client has moved", () => asked.events.length > 0);
    answer.resolve("!");
    await leaving;
    expect([await reply, await stream]).toEqual(["!", false]);
    expect([asked.events, streamed.events]).toEqual([["moved to b"], ["moved to b"]]);
  },
  PATIENCE_MS,
);

test("a client that the new node closes at once gets the close code", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")];
  const { client } = await world.connect(`${a.url}/ws`);
  b.cluster.on(
    "connectionopen",
    ({ connectionId }) => void b.cluster.closeConnection(connectionId, 4001, "banned"),
  );
  await a.cluster.shutdown();
  expect(await client.closed).toEqual({ code: 4001, reason: "banned" });
}, PATIENCE_MS);

test("if onConnect fails after a move, the client reconnects and keeps what it wanted to send", async () => {
  await using world = new MoveCluster();
  const [a] = [await world.start("a"), await world.start("b")];
  let calls = 0;
  const { client, events } = await world.connect([`${a.url}/ws`, `${world.nodes.get("b").url}/ws`], {
    onConnect() {
      if (++calls !== 2) return;
      client.send("waited");
      throw new Error("not now");
    },
  });
  await a.cluster.shutdown();
  await until("the message has arrived", () => world.heard.has(client.connectionId));
  expect(events).toEqual(["disconnect 1006", "reconnected to b"]);
}, PATIENCE_MS);

test("a client with reconnect: false ends when its node shuts down", async () => {
  await using world = new MoveCluster();
  const [a] = [await world.start("a"), await world.start("b")];
  const { client } = await world.connect(`${a.url}/ws`, { reconnect: false });
  const leaving = a.cluster.shutdown({ deadlineMs: 300 });
  expect((await client.closed).code).toBe(1001);
  await leaving;
}, PATIENCE_MS);
