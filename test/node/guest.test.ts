import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createCluster, type Listener, type ServableCluster, serve } from "../../mod.ts";
import { KIND } from "../../src/protocol/sdk/frames.ts";
import { MemoryHub, seededRandom } from "../../src/testing.ts";
import { codeOf } from "../support/code_of.ts";
import { pendingCrypto } from "../support/pending_crypto.ts";
import { SimClock } from "../support/sim_clock.ts";
import { SimCluster, SimClusterNode } from "../support/sim_cluster.ts";
import { until } from "../support/until.ts";

const secret = "only the nodes know";

describe("a guest", () => {
  const clusters: ServableCluster[] = [];
  const listeners: Listener[] = [];
  const heard: string[] = [];
  /** The clients. Each node has one. */
  let clients: WebSocket[] = [];

  const urlOf = (index: number): string => (listeners[index] as Listener).url.replace("http", "ws");
  const guest = (nodeId: string): ServableCluster =>
    createCluster({ nodeId, nodes: [urlOf(0)], secret, guest: true });

  beforeAll(async () => {
    for (const nodeId of ["a", "b", "c"]) {
      const nodes = listeners.length === 0 ? [] : [urlOf(0)];
      const cluster = createCluster({ nodeId, nodes, secret });
      listeners.push(
        await serve(cluster, {
          port: 0,
          authenticate: (request) => ({ connectionId: new URL(request.url).searchParams.get("id") ?? "" }),
        }),
      );
      await cluster.start();
      clusters.push(cluster);
    }
    await until("the nodes to meet", () => clusters.every((each) => each.view().nodes.length === 3));
    clients = ["bob", "carol", "alice"].map((id, index) => new WebSocket(`${urlOf(index)}/ws?id=${id}`));
    clients[2]?.addEventListener("message", ({ data }) => void heard.push(String(data)));
    await until("the clients to connect", () => clusters[0]?.view().connections.total === 3);
  });
  afterAll(async () => {
    for (const client of clients) client.close();
    for (const cluster of clusters) await cluster.shutdown({ force: true });
    for (const listener of listeners) await listener.close();
  });

  test("a newly started guest reaches clients on all nodes, even if it is configured with only one node's address", async () => {
    const passer = guest("guest-1");
    await passer.start();
    expect(await passer.deliver(["alice"], "hello")).toEqual(new Map([["alice", "delivered"]]));
    const stream = new Response("a stream").body as ReadableStream<Uint8Array>;
    expect((await passer.deliverStream("alice", stream)).outcome).toBe("delivered");
    await until("alice to hear both", () => heard.length === 2);
    expect(heard[0]).toBe("hello");
    await passer.shutdown();
  });

  test("a guest can use channels as soon as it has started", async () => {
    await using passer = guest("guest-3");
    await passer.start();
    const room = passer.channel("news");
    await Promise.all([room.add("bob"), room.add("carol")]);
    await using next = guest("guest-4");
    await next.start();
    expect(await next.channel("news").publish("hi")).toEqual({ connections: 2, unknown: 0 });
    expect(await room.remove("bob")).toBe(true);
    expect(await room.members()).toMatchObject([{ connectionId: "carol" }]);
  });

  test("a guest node hosts no clients and is not a Raft member", async () => {
    const passer = guest("guest-2");
    await passer.start();
    const [a] = clusters as [ServableCluster];
    expect(a.view().nodes.map(({ nodeId }) => nodeId)).toContain("guest-2");
    expect(a.view().raft.members.map(({ nodeId }) => nodeId)).not.toContain("guest-2");
    // The guest has the fewest connections, but no client may be sent to it.
    expect(a.getOptimalNode()).not.toBe("guest-2");
    expect(() => passer.state).toThrow("guest");
    expect(() => passer.registerConnection("bob", {})).toThrow("a guest has no clients of its own");
    const left = new Promise((resolve) => a.on("nodedown", resolve));
    await passer.shutdown();
    expect(await left).toMatchObject({ nodeId: "guest-2", reason: "left" });
  });
});

test("createCluster() throws if `guest` is set without `nodes`", () => {
  expect(() => createCluster({ nodeId: "guest", guest: true })).toThrow("the nodes option is empty");
});

test("a guest fails to start when no node answers", async () => {
  const clock = new SimClock({ pending: pendingCrypto });
  const hub = new MemoryHub({ clock, random: seededRandom(1) });
  const passer = createCluster({
    nodeId: "guest",
    guest: true,
    transportType: hub.transport("guest"),
    clock,
  });
  let failure = "";
  passer.start().catch(({ code, message }) => failure = `${code}: ${message}`);
  await clock.runUntil(() => failure !== "", 10_000);
  expect(failure).toBe(
    'timeout: cannot start the guest "guest": no node of the cluster answered within 5000 ms',
  );
  expect(passer.running).toBe(false);
});

test("guests that meet only each other fail to start", async () => {
  const sim = new SimCluster(1);
  const guests = ["guest-1", "guest-2"].map((nodeId) => new SimClusterNode(sim, nodeId, { guest: true }));
  const codes = await sim.settle(Promise.all(guests.map(({ cluster }) => codeOf(cluster.start()))));
  expect(codes).toEqual(["timeout", "timeout"]);
});

test("a guest starts if its only node has been drained", async () => {
  const sim = new SimCluster(1);
  await sim.settle((await sim.node("a")).cluster.drain());
  expect((await sim.node("guest", { guest: true })).cluster.running).toBe(true);
  await sim.stop();
});

test("start() rejects with `not-running` if a guest is shut down while it waits for a node", async () => {
  const sim = new SimCluster(1);
  const { cluster } = new SimClusterNode(sim, "guest", { guest: true });
  const code = codeOf(cluster.start());
  await sim.clock.advance(100);
  await sim.settle(cluster.shutdown());
  expect(await sim.settle(code)).toBe("not-running");
});

describe("a guest whose transport discovers a node late, as a broker does if the node is busy", () => {
  test.each([
    ["waits for the node before it publishes", 300, [KIND.publication]],
    ["publishes without the node after a second", 3_000, []],
  ])("%s", async (_, delayMs, kinds) => {
    const sim = new SimCluster(1);
    await sim.node("a");
    const b = await sim.node("b");
    const bob = b.connectSdk("bob");
    await sim.settle(b.cluster.channel("news").add("bob"));
    sim.hub.cut("b", "guest");
    sim.clock.timer(delayMs, () => sim.hub.heal());
    const { cluster } = await sim.node("guest", { guest: true });
    expect(cluster.view().nodes).toHaveLength(2 + kinds.length);
    await sim.settle(cluster.channel("news").publish("hi"));
    expect(bob.received.map((frame) => frame[0])).toEqual(kinds);
    await sim.stop();
  });

  test("rejects remove() with `timeout` while the node is missing, because it may have the connection", async () => {
    const sim = new SimCluster(1);
    await sim.node("a");
    const b = await sim.node("b");
    b.connect("bob");
    await sim.settle(b.cluster.channel("news").add("bob"));
    sim.hub.cut("b", "guest");
    const news = (await sim.node("guest", { guest: true })).cluster.channel("news");
    expect(await sim.settle(codeOf(news.remove("bob")))).toBe("timeout");
    await sim.settle(b.cluster.shutdown({ force: true }));
    await sim.clock.advance(100);
    expect(await sim.settle(news.remove("bob"))).toBe(false);
    await sim.stop();
  });
});

test("a guest waits for a node that is discovered late, even if the node is draining", async () => {
  const sim = new SimCluster(1);
  await sim.node("a");
  const b = await sim.node("b");
  await sim.whole();
  await sim.settle(b.cluster.drain());
  sim.hub.cut("b", "guest");
  sim.clock.timer(300, () => sim.hub.heal());
  expect((await sim.node("guest", { guest: true })).events).toEqual(["up a", "up b"]);
  await sim.stop();
});

test("a started guest does not wait for another guest that never answers its handshake", async () => {
  const sim = new SimCluster(1);
  await sim.node("a");
  await sim.node("guest-1", { guest: true });
  sim.hub.tap(({ from, to }) => from !== "guest-1" || to !== "guest-2");
  const { cluster } = await sim.node("guest-2", { guest: true });
  const published = await sim.settle(cluster.channel("news").publish("hi", { timeoutMs: 100 }));
  expect(published).toEqual({ connections: 0, unknown: 0 });
  await sim.stop();
});

describe.each([["guest", true], ["node", false]])("a starting %s", (_, guest) => {
  // The node with the lower nodeId starts the handshake. Each handshake message takes 10 ms.
  test.each([
    ["before it answers the hello", "f", 5],
    ["after it has answered the hello", "f", 15],
    ["after it has sent its hello", "h", 5],
    ["after it has sent its confirm", "h", 25],
  ])("does not wait for a guest that leaves %s", async (_, nodeId, leavesAfterMs) => {
    const sim = new SimCluster(1, { faults: { latencyMs: 10 } });
    await sim.node("a");
    const leaving = await sim.node("g", { guest: true });
    await sim.clock.advance(200);
    sim.clock.timer(leavesAfterMs, () => void leaving.cluster.shutdown({ force: true }));
    const startedAt = sim.clock.now();
    const { cluster } = await sim.node(nodeId, { guest });
    expect(await sim.settle(cluster.channel("news").publish("hi"))).toEqual({ connections: 0, unknown: 0 });
    expect(sim.clock.now() - startedAt).toBeLessThan(200);
    await sim.stop();
  });
});

test("a node forgets a guest soon after the guest has left", async () => {
  const clock = new SimClock({ pending: pendingCrypto });
  const hub = new MemoryHub({ clock, random: seededRandom(1) });
  const node = createCluster({ nodeId: "a", transportType: hub.transport("a"), clock, dev: true });
  await node.start();
  for (const nodeId of ["guest-1", "guest-2"]) {
    const passer = createCluster({ nodeId, guest: true, transportType: hub.transport(nodeId), clock });
    let isStarted = false, hasLeft = false;
    passer.start().then(() => isStarted = true);
    await clock.runUntil(() => isStarted, 10_000);
    expect(node.view().nodes).toHaveLength(2);
    passer.shutdown().then(() => hasLeft = true);
    await clock.runUntil(() => hasLeft, 10_000);
    await clock.advance(15_000);
    expect(node.view().nodes).toHaveLength(1);
  }
  node.shutdown({ force: true });
  await clock.runUntil(() => clock.timers === 0, 10_000);
});
