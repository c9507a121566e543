/** Tests publications and subscriptions that are in flight while a node is drained or shuts down. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Cluster, connect, type FlotillaClient, type Published, silentLogger } from "../../../mod.ts";
import { encodePublish, encodeRequest, encodeSubscribe, TOPIC } from "../../../src/protocol/sdk/frames.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import type { SocketEvents } from "../../../src/lib/net/socket.ts";
import { copyIdentity } from "../../../src/server/gateway/admission.ts";
import { opener } from "../../../src/server/gateway/opener.ts";
import { MemoryHub } from "../../../transports/memory.ts";
import { PLAIN } from "../../../src/protocol/plain/protocol.ts";
import { openClient } from "../../support/open_client.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { SimCluster } from "../../support/sim_cluster.ts";
import { until } from "../../support/until.ts";

function startNode(hub: MemoryHub, nodeId: string): Promise<ServedNode> {
  return serveNode(
    { nodeId, transportType: hub.transport(nodeId), dev: true, raft: false, logger: silentLogger },
    { authenticate: () => ({ userId: "ann", channels: { news: {} } }) },
  );
}

test.each<[string, (cluster: Cluster, text: string) => Promise<Published>]>([
  ["a publication in a channel", (cluster, text) => cluster.channel("news").publish(text)],
  ["a message to its user", (cluster, text) => cluster.user("ann").publish(text)],
  ["a broadcast", (cluster, text) => cluster.broadcast(text)],
])("a client that is redirected to another node does not get %s twice", async (_, publish) => {
  const hub = new MemoryHub({ clock: systemClock, random: seededRandom(1) });
  await using a = await startNode(hub, "a");
  await using b = await startNode(hub, "b");
  await using c = await startNode(hub, "c");
  // Node a takes no clients, so the clients of b can only move to c.
  await a.cluster.drain();
  const options = { logger: silentLogger };
  // Gives node c a subscriber, so that publications are sent to c even before `client` moves there.
  await using _otherTab = await connect(`${c.url}/ws`, options);
  await using client = await connect(`${b.url}/ws`, options);
  await until("two members", async () => (await a.cluster.channel("news").members()).length === 2);
  const heard: unknown[] = [];
  client.on("message", (data) => void heard.push(data));
  client.channel("news").on("message", (data) => void heard.push(data));

  hub.block("a", "c");
  const first = publish(a.cluster, "first");
  await until("the first message from node b", () => heard.length === 1);
  await b.cluster.drain({ force: true });
  await until("the client on node c", () => client.nodeId === "c");
  hub.heal();
  await Promise.all([first, publish(a.cluster, "second")]);
  await until("the second message", () => heard.includes("second"));
  expect(heard).toEqual(["first", "second"]);
});

test.each([["old", "b"], ["new", "c"]])(
  "a moving client misses nothing from a node whose link to the client's %s node is stalled",
  async (_, stalled) => {
    const hub = new MemoryHub({ clock: systemClock, random: seededRandom(1) });
    await using a = await startNode(hub, "a");
    await using b = await startNode(hub, "b");
    await using c = await startNode(hub, "c");
    await a.cluster.drain();
    await using client = await connect(`${b.url}/ws`, { logger: silentLogger });
    const news = client.channel("news"), heard: unknown[] = [], direct: unknown[] = [];
    news.on("message", (data) => void heard.push(data));
    client.on("message", (data) => void direct.push(data));
    await news.subscribe();
    const send = (text: string) =>
      Promise.all([a.cluster.channel("news").publish(text), a.cluster.routeText(client.connectionId, text)]);

    hub.block("a", stalled);
    const sent = [send("first")], leaving = b.cluster.shutdown();
    // With an index, node c need not wait for a node outside the channel, so the move may be over already. And until
    // node a has announced its epoch, c's probe waits for it, which must not last until a is declared down.
    const probe = async () => (await c.cluster.channel("news").publish("")).connections === 2;
    await until(
      "node c has subscribed the client",
      () => client.nodeId === "c" || Promise.race([probe(), sleep(500, true)]),
    );
    sent.push(send("second"));
    // Leaves time for a handover that does not wait for node a.
    await client.request("", { timeoutMs: 100 }).catch(() => {});
    hub.heal();
    await leaving;
    await Promise.all([...sent, send("third")]);
    await until("the third messages", () => heard.includes("third") && direct.includes("third"));
    expect([heard.filter((text) => text !== ""), direct]).toEqual(
      Array(2).fill(["first", "second", "third"]),
    );
  },
);

test.each<[string, (client: FlotillaClient) => Promise<unknown>]>([
  ["a publication", (client) => client.channel("news").publish("bye")],
  ["a request", (client) => client.request("bye")],
  ["a message with `acknowledge`", (client) => client.send("bye", { acknowledge: true })],
])("shutdown waits until %s is handled, even if the client has disconnected", async (_, send) => {
  const clock = new SimClock();
  const [called, database] = [Promise.withResolvers<void>(), Promise.withResolvers<true>()];
  const authorize = (): Promise<true> => {
    called.resolve();
    return database.promise;
  };
  const handle = async (): Promise<void> => {
    await authorize();
    await node.cluster.channel("news").publish("bye");
  };
  await using node = await serveNode(
    { nodeId: "a", clock, dev: true, raft: false, logger: silentLogger },
    { authorize, onMessage: handle, onRequest: handle },
  );
  const heard: unknown[] = [];
  node.cluster.channel("news").on("message", (data) => void heard.push(data));
  await clock.runUntil(() => node.cluster.ready, 10_000);
  const client = await connect(`${node.url}/ws`, { logger: silentLogger });
  send(client).catch(() => {});
  await called.promise;
  client.close();
  await until("the client has gone", () => node.cluster.view().connections.local === 0);
  void node.cluster.shutdown();
  await clock.advance(1_000);
  database.resolve(true);
  await clock.advance(1_000);
  expect([heard, node.cluster.running]).toEqual([["bye"], false]);
});

test("a node that shuts down while joining does not close a subscribing client as unauthorized", async () => {
  const sim = new SimCluster(1);
  await sim.node("a");
  sim.hub.setFaults({ latencyMs: 100 });
  const { cluster } = await sim.node("b");
  const open = opener(
    cluster,
    {},
    { admitted: true, connectionId: "ann", ownId: false, identity: copyIdentity({}) },
    {
      url: "ws://b/ws?channel=news",
      headers: new Headers(),
      protocol: PLAIN,
      remote: undefined,
      messageBytesMax: 100,
      startedAt: Infinity,
    },
  );
  const closeCodes: number[] = [];
  open({ bufferedBytes: 0, send: () => true, close: (code) => void closeCodes.push(code), terminate() {} });
  await sim.clock.advance(1);
  expect(cluster.ready).toBe(false);
  await sim.settle(cluster.shutdown());
  await sim.stop();
  expect(closeCodes).toEqual([1001]);
});

test("a restarted node does not publish a message again if the client's retry is delayed in the network", async () => {
  const sim = new SimCluster(1);
  const { cluster } = await sim.node("a");
  const heard: unknown[] = [];
  cluster.channel("news").on("message", (data) => void heard.push(data));
  // Each connection gets an empty reply cache, as after a restart of the node.
  const open = (): SocketEvents =>
    openClient(cluster, "ann", { isSdk: true, handlers: { authorize: () => true } });
  const data = encodePublish("news", "hi");
  const request = { number: 1, sender: new Uint8Array(12), topic: TOPIC.publish, data };
  open().message(encodeRequest({ ...request, ageMs: 0 }));
  await sim.clock.advance(1_000);
  const second = open();
  const retry = encodeRequest({ ...request, ageMs: 1_000 });
  await sim.clock.advance(3_000);
  second.message(retry);
  await sim.clock.advance(1_000);
  await sim.stop();
  expect(heard).toEqual(["hi"]);
});

test("a node does not cache its replies to subscribe and unsubscribe requests", async () => {
  const sim = new SimCluster(1);
  const { cluster } = await sim.node("a");
  const client = openClient(cluster, "ann", { isSdk: true });
  // All requests have the same number, so a cached reply would keep the node from handling the next one.
  const subscribe = { topic: TOPIC.subscribe, data: encodeSubscribe("news") };
  const counts: number[] = [];
  for (const request of [subscribe, { topic: TOPIC.unsubscribe, data: "news" }, subscribe]) {
    client.message(encodeRequest({ number: 1, ageMs: 0, sender: new Uint8Array(12), ...request }));
    await sim.clock.advance(1);
    counts.push((await sim.settle(cluster.channel("news").members())).length);
  }
  await sim.stop();
  expect(counts).toEqual([1, 0, 1]);
});
