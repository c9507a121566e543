/** What clients and peers see while somebody overloads a node. Runs in virtual time, unless a test needs sockets. */
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, expect, test } from "bun:test";
import { silentLogger } from "../../../mod.ts";
import { encodePublish, encodeSubscribe, TOPIC } from "../../../src/protocol/sdk/frames.ts";
import { sleep, systemClock } from "../../../src/lib/clock.ts";
import { ACCOUNTS, defaultBytes } from "../../../src/lib/load/ledger.ts";
import { copyIdentity } from "../../../src/server/gateway/admission.ts";
import { SdkChannels } from "../../support/sdk_channels.ts";
import { OPCODE, RawClient } from "../../server/raw_client.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { serveNode } from "../../support/served_node.ts";
import { SimCluster } from "../../support/sim_cluster.ts";
import { until } from "../../support/until.ts";
import { longTest } from "../../support/long_test.ts";

const MIB = 1_048_576;
/** The default of `clientBytesMax` in a process with 512 MiB. */
const SMALL = { clientBytesMax: 128 * MIB };
const numbers = (length) => Array.from({ length }, (_, index) => `${index}`);

/** Starts a node whose channel `room` has presence and `members` members. */
async function world({ members = 0, info = null, ...options } = {}) {
  const sim = new SimCluster(7);
  const node = await sim.node("a", { channels: { room: { presence: true } }, ...options });
  await sim.clock.runUntil(() => node.cluster.ready);
  const room = node.cluster.channel("room");
  await sim.settle(Promise.all(numbers(members).map((id) => (node.connect(id), room.add(id, { info })))));

  function client(id, authorize = () => true) {
    const sink = node.connect(id);
    const channels = new SdkChannels(node.cluster.node, authorize, id, sink, copyIdentity({}));
    const ask = (topic, data) =>
      channels.answer({ kind: "request", number: 1, ageMs: 0, sender: new Uint8Array(12), topic, data });
    return {
      sink,
      subscribe: (name, presence) => ask(TOPIC.subscribe, encodeSubscribe(name, presence)),
      unsubscribe: (name) => ask(TOPIC.unsubscribe, name),
      publish: (name, text) => ask(TOPIC.publish, encodePublish(name, text)),
      members: (name) => ask(TOPIC.members, name),
      renew: () => channels.renewed(copyIdentity({})),
    };
  }

  /** Resolves with how long a new client waits to subscribe and publish, in ms. */
  async function bystanderMs() {
    const startedAt = sim.clock.now(), ann = client("ann");
    await sim.settle(ann.subscribe("lobby").then(() => ann.publish("lobby", "hi")));
    expect(ann.sink.received).toEqual(["hi"]);
    return sim.clock.now() - startedAt;
  }

  /** Repeats `step` as fast as the node allows for ten seconds. Resolves with the number of steps. */
  async function loop(step) {
    const end = sim.clock.now() + 10_000;
    let steps = 0;
    const done = (async () => {
      for (; sim.clock.now() < end && steps < 10_000; steps++) await step();
    })();
    await sim.clock.advance(5_000);
    expect(await bystanderMs()).toBeLessThan(10);
    await sim.settle(done);
    return steps;
  }

  return { sim, node, room, client, loop, bystanderMs, [Symbol.asyncDispose]: () => sim.stop() };
}

describe("a greedy client waits, and others do not, if it keeps", () => {
  longTest("asking for the members of a large room", async () => {
    await using it = await world({ members: 5_000 });
    const eve = it.client("eve");
    const lists = await it.loop(() => eve.members("room"));
    expect(lists).toBeGreaterThan(20);
    expect(lists).toBeLessThan(100);
  }, 30_000);

  test("joining and leaving a room that many watch", async () => {
    await using it = await world();
    const watchers = numbers(200).map((id) => it.client(id)), eve = it.client("eve");
    await it.sim.settle(Promise.all(watchers.map((watcher) => watcher.subscribe("room", true))));
    const visits = await it.loop(() => eve.subscribe("room").then(() => eve.unsubscribe("room")));
    expect(visits).toBeGreaterThan(100);
    expect(visits).toBeLessThan(1_000);
    expect(watchers.filter(({ sink }) => sink.closedWith !== undefined)).toEqual([]);
  }, 30_000);

  longTest("publishing to a large room", async () => {
    await using it = await world({ members: 600 });
    const eve = it.client("eve"), sent = () => it.node.cluster.stats().messagesOut / 600;
    const flood = Promise.all(numbers(2_000).map((text) => eve.publish("room", text)));
    await it.sim.clock.runUntil(() => sent() > 100);
    await it.bystanderMs();
    expect(sent()).toBeLessThan(1_000);
    const results = (await it.sim.settle(flood)).map((text) => JSON.parse(text).connections);
    expect(new Set(results)).toEqual(new Set([600]));
  }, 30_000);

  longTest("renewing its credentials in many channels", async () => {
    await using it = await world();
    const eve = it.client("eve");
    await it.sim.settle(Promise.all(numbers(1_000).map((name) => eve.subscribe(name))));
    const renewals = await it.loop(eve.renew);
    expect(renewals).toBeGreaterThan(5);
    expect(renewals).toBeLessThan(50);
    expect(eve.sink.closedWith).toBeUndefined();
  }, 30_000);
});

describe("memory stays within the ledger", () => {
  test("without actors and documents, the default limits add up to three quarters of the memory at most", () => {
    for (const total of [256 * MIB, 512 * MIB, 64 * 1_024 * MIB]) {
      const sum = Object.keys(ACCOUNTS).filter((name) => name !== "actors" && name !== "documents").reduce(
        (sum, name) => sum + defaultBytes(name, total),
        0,
      );
      expect(sum).toBeLessThanOrEqual(total * 3 / 4);
    }
  });

  test("while authorize hangs, floods get a clear error, and a bystander is served", async () => {
    await using it = await world(SMALL);
    const { promise: database, resolve: answer } = Promise.withResolvers();
    const floods = numbers(20).map((id) => {
      const eve = it.client(id, () => database);
      return Promise.allSettled(numbers(1_000).map((name) => eve.publish(name, "")));
    });
    await it.sim.clock.advance(1_000);
    const { used } = it.node.cluster.node.channels.requestBudget;
    expect(used).toBeGreaterThan(0);
    expect(used).toBeLessThanOrEqual(defaultBytes("requests", 512 * MIB));
    expect(it.node.cluster.stats().memory.requests).toBeGreaterThanOrEqual(used);
    expect(await it.bystanderMs()).toBeLessThan(10);
    answer(true);
    const last = (await it.sim.settle(Promise.all(floods))).at(-1);
    expect(last.at(0).status).toBe("fulfilled");
    expect(last.at(-1).reason).toMatchObject({
      code: "backpressure",
      message: expect.stringMatching(/overloaded; try again later/),
    });
    expect(it.node.cluster.node.channels.requestBudget.used).toBe(0);
  }, 30_000);

  longTest("with a long leaveDelayMs, members of endless reconnects leave at once", async () => {
    const channels = { room: { presence: true, leaveDelayMs: 3_600_000 } };
    await using it = await world({ channels, clientBytesMax: 16 * MIB });
    const info = "x".repeat(1_000);
    for (const id of numbers(3_000)) {
      const sink = new FakeSink(it.node.clock);
      it.node.cluster.registerConnection(id, { userId: id }, sink);
      await it.room.add(id, { info });
      it.node.cluster.unregisterConnection(id, sink);
    }
    await it.sim.clock.advance(1_000);
    const { length } = await it.sim.settle(it.room.members());
    expect(length).toBeGreaterThan(100);
    expect(length * info.length).toBeLessThan(defaultBytes("departed", 64 * MIB));
    await it.sim.clock.advance(3_600_000);
    expect(await it.sim.settle(it.room.members())).toEqual([]);
  }, 30_000);

  test("callers of the HTTP API that do not read their member lists are refused, and then dropped", async () => {
    await using it = await world({ ...SMALL, members: 1_000, info: "x".repeat(1_000) });
    const list = () => it.node.cluster.node.channels.memberLists.forHttp("room", "", "");
    const codes = await it.sim.settle(Promise.all(numbers(100).map(() => codeOf(list()))));
    const held = codes.filter((code) => code === "resolved").length;
    expect(codes.slice(held)).toEqual(Array(100 - held).fill("backpressure"));
    expect(held * 1_000_000).toBeLessThan(defaultBytes("lists", 512 * MIB));
    await it.sim.clock.advance(60_000);
    expect(await it.sim.settle(list().then((body) => new Response(body).json()))).toHaveLength(1_000);
  });
});

test("a slow authorize does not make a new client wait on an idle node", async () => {
  await using it = await world();
  let busyMs = 0;
  const now = it.node.clock.now.bind(it.node.clock);
  it.node.clock.now = () => now() + busyMs;
  const ann = it.client("ann", () => (busyMs += 2, true)), startedAt = it.sim.clock.now();
  await it.sim.settle(Promise.all(numbers(500).map((name) => ann.subscribe(name))));
  expect(it.sim.clock.now() - startedAt).toBeLessThan(500);
});

test("a publication after a long handler still comes before a close", async () => {
  await using it = await world();
  const sink = it.node.connect("ann", Infinity, { userId: "ann" }), ann = it.node.cluster.user("ann");
  await ann.publish("hello");
  const now = it.node.clock.now.bind(it.node.clock);
  it.node.clock.now = () => now() + 60;
  await it.sim.settle(Promise.all([ann.publish("bye"), ann.close(4001)]));
  expect([sink.received, sink.closedWith.code]).toEqual([["hello", "bye"], 4001]);
});

test("nodes go on after a test's fake timers have dropped their callbacks", async () => {
  await using node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger });
  const client = await RawClient.connect(node.listener.port, "/ws?id=ann");
  try {
    await until("ann is connected", () => node.cluster.view().connections.local === 1);
    await sleep(systemClock, 10);
    const { setImmediate } = globalThis;
    globalThis.setImmediate = () => {};
    await node.cluster.broadcast("first").finally(() => globalThis.setImmediate = setImmediate);
    await node.cluster.broadcast("second");
    await until("both messages have arrived", () => client.frames.length === 2);
  } finally {
    client.destroy();
  }
});

test("a client whose authorize has to wait is checked in its own AsyncLocalStorage context", async () => {
  await using it = await world();
  const storage = new AsyncLocalStorage(), seen = new Set();
  const subscriptions = ["ann", "bob", "cat"].flatMap((id) => {
    const client = it.client(id, () => (seen.add(`${id} as ${storage.getStore()}`), true));
    return storage.run(id, () => numbers(1_000).map((name) => client.subscribe(name)));
  });
  await it.sim.settle(Promise.all(subscriptions));
  expect([...seen].sort()).toEqual(["ann as ann", "bob as bob", "cat as cat"]);
});

longTest("no node is declared down during a long burst of publications", async () => {
  await using it = await world({ members: 2_000 });
  const { sim, node, room } = it, peer = await sim.node("b");
  await sim.whole();
  const last = node.connect("last");
  await sim.settle(room.add("last"));
  // Each turn of the node takes 400 ms, so the burst lasts longer than a peer may be silent.
  const timer = node.clock.timer.bind(node.clock);
  node.clock.timer = (delayMs, fire) => timer(delayMs || 400, fire);
  const downs = [];
  for (const each of [node, peer]) each.cluster.on("nodedown", (event) => downs.push(event));
  const startedAt = sim.clock.now(), texts = numbers(300);
  await sim.settle(Promise.all(texts.map((text) => room.publish(text, { timeoutMs: 60_000 }))));
  expect(sim.clock.now() - startedAt).toBeGreaterThan(5_000);
  expect([downs, last.received]).toEqual([[], texts]);
}, 30_000);

test("the publications of many clients in one turn reach a peer in a few packets", async () => {
  await using it = await world();
  const { sim } = it, peer = await sim.node("b");
  await sim.whole();
  const bob = peer.connect("bob");
  await sim.settle(peer.cluster.channel("lobby").add("bob"));
  const clients = numbers(100).map((id) => it.client(id));
  await sim.settle(Promise.all(clients.map((client) => client.publish("lobby", "first"))));
  let packets = 0;
  sim.hub.tap(() => void packets++);
  const published = [];
  for (const client of clients) {
    published.push(client.publish("lobby", "second"));
    // Runtimes run all microtasks between the events of two sockets.
    for (let microtask = 0; microtask < 50; microtask++) await undefined;
  }
  await sim.settle(Promise.all(published));
  expect(bob.received).toHaveLength(200);
  expect(packets).toBeLessThan(10);
});

test("a client's message is handled while the flood of another client still waits", async () => {
  const handled = [];
  await using node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger }, {
    onMessage(_id, text) {
      if (handled.push(text) === 1) bystander.send(OPCODE.text, "bystander");
      const slowUntil = systemClock.now() + (handled.includes("bystander") ? 0 : 5);
      while (systemClock.now() < slowUntil);
    },
  });
  const eve = await RawClient.connect(node.listener.port, "/ws");
  const bystander = await RawClient.connect(node.listener.port, "/ws");
  try {
    await until("both are connected", () => eve.status === 101 && bystander.status === 101);
    eve.sendRaw(Uint8Array.from(numbers(1_000).flatMap(() => [0x81, 0x81, 0, 0, 0, 0, 0x78])));
    await until("all messages are handled", () => handled.length === 1_001);
    expect(handled.indexOf("bystander")).toBeLessThan(500);
  } finally {
    for (const client of [eve, bystander]) client.destroy();
  }
}, 30_000);
