import { describe, expect, test } from "bun:test";
import { decodeToClient, encodeGoodbye, encodePong } from "../../src/protocol/sdk/frames.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { encodeReply } from "../../src/protocol/relayed.ts";
import type { ConnectionSink } from "../../src/delivery/connection/sink.ts";
import { createCluster } from "../../src/create.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { FakeSink } from "../support/fake_sink.ts";
import { codeOf, errorOf } from "../support/code_of.ts";
import { SimCluster, type SimClusterNode } from "../support/sim_cluster.ts";
import { until } from "../support/until.ts";

/** Returns a list to which the connection events of a node are added as they occur. */
function connectionEvents({ cluster }: SimClusterNode): string[] {
  const events: string[] = [];
  cluster.on(
    "connectionopen",
    ({ connectionId, endpoint }) => void events.push(`open ${connectionId} ${endpoint}`),
  );
  cluster.on("connectionclose", ({ connectionId }) => void events.push(`close ${connectionId}`));
  return events;
}

describe("a node of the cluster", () => {
  test("a node emits events when connections open and close, and when peers join and leave", async () => {
    const sim = new SimCluster(1);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    const events = connectionEvents(a);
    await sim.whole();
    const first = a.connect("alice");
    a.connect("alice");
    a.cluster.unregisterConnection("alice", first);
    a.cluster.unregisterConnection("alice");
    a.cluster.unregisterConnection("alice");
    await sim.settle(b.cluster.shutdown());
    await sim.clock.runUntil(() => a.events.length === 2, 1_000);
    expect(events).toEqual(["open alice /ws", "close alice", "open alice /ws", "close alice"]);
    expect(a.events).toEqual(["up b", "down b left"]);
    await sim.stop();
  });

  test("the connections of a node are forgotten before nodedown is emitted", async () => {
    const sim = new SimCluster(2);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    b.connect("bob");
    await sim.clock.runUntil(() => a.cluster.getConnectionNodeId("bob") === "b", 1_000);
    expect(a.cluster.connectionCounts).toEqual({ a: 0, b: 1 });
    let seen: unknown;
    a.cluster.on("nodedown", () => {
      const { connections, nodes } = a.cluster.view();
      seen = {
        owner: a.cluster.getConnectionNodeId("bob"),
        total: connections.total,
        peer: nodes[1]?.connections,
      };
    });
    sim.hub.cut("a", "b");
    sim.hub.partition([["a"], ["b"]]);
    await sim.clock.runUntil(() => seen !== undefined, 10_000);
    expect(seen).toEqual({ owner: undefined, total: 0, peer: 0 });
    await sim.stop();
  });

  test("a new node delays its outgoing messages until it knows which clients are connected to its peers", async () => {
    const sim = new SimCluster(8, { faults: { latencyMs: 50 } });
    const a = await sim.node("a");
    await sim.clock.runUntil(() => a.cluster.ready, 10);
    a.connect("alice");
    for (const unknownConnection of ["ask", "fail"] as const) {
      const late = await sim.node(`late ${unknownConnection}`, { unknownConnection });
      expect(late.cluster.ready).toBe(false);
      const outcomes = late.cluster.deliver(["alice", "nobody"], "hello");
      expect(Object.fromEntries(await sim.settle(outcomes))).toEqual({
        alice: "delivered",
        nobody: "not-found",
      });
      await sim.clock.runUntil(() => late.cluster.ready, 1_000);
    }
    await sim.stop();
  });

  test("the `undelivered` event and the debug log report a failed message's outcome and target node", async () => {
    const sim = new SimCluster(9);
    const lines: unknown[] = [];
    const debug = (message: string, fields?: unknown): void => {
      if (message === "a message was not delivered") lines.push(fields);
    };
    const a = await sim.node("a", { messageBytesMax: 10, logger: { ...silentLogger, debug } });
    const b = await sim.node("b");
    await sim.whole();
    const events: unknown[] = [];
    a.cluster.on("undelivered", (event) => void events.push(event));
    b.connect("deaf", 0);
    b.connect("bob");
    await sim.clock.runUntil(() => a.cluster.view().connections.total === 2, 1_000);
    await sim.settle(a.cluster.deliver(["bob", "nobody"], "hello"));
    await sim.settle(a.cluster.deliver(["bob"], "much too long"));
    await sim.settle(a.cluster.deliver(["deaf"], "hello", { timeoutMs: 50 }));
    expect(events).toEqual([
      { connectionId: "nobody", outcome: "not-found", nodeId: null },
      { connectionId: "bob", outcome: "too-large", nodeId: "b" },
      { connectionId: "deaf", outcome: "timeout", nodeId: "b" },
    ]);
    expect(lines).toEqual(events);
    await sim.stop();
  });

  test("a broadcast reaches the clients of all nodes, unless `nodeId` limits it to one node", async () => {
    const sim = new SimCluster(10);
    const [a, b, c] = [await sim.node("a"), await sim.node("b"), await sim.node("c")];
    await sim.whole();
    const sinks = [a, b, b, c].map((node, index) => node.connect(`client-${index}`));
    const sdk = c.connectSdk("sdk");
    const sentBytes = a.cluster.stats().links.bytesSent;
    const text = "x".repeat(10_000);
    expect(await sim.settle(a.cluster.broadcast(text))).toEqual({ connections: 5, unknown: 0 });
    expect(a.cluster.stats().links.bytesSent - sentBytes).toBeLessThan(2.5 * text.length);
    const bytes = new Uint8Array([1, 2, 3]);
    expect(await sim.settle(a.cluster.broadcast(bytes, { nodeId: "c" }))).toEqual({
      connections: 2,
      unknown: 0,
    });
    expect(sinks.map(({ received }) => received)).toEqual([[text], [text], [text], [text, bytes]]);
    expect(sdk.messages).toEqual([text, bytes]);
    expect((await errorOf(a.cluster.broadcast("", { nodeId: "d" }))).message).toMatch(
      'no node "d" is connected',
    );
    expect((await errorOf(a.cluster.broadcast(new Uint8Array(17_000_000)))).message).toMatch(
      "messageBytesMax",
    );
    sim.hub.partition([["a", "b"], ["c"]]);
    const halfHeard = a.cluster.broadcast("half", { timeoutMs: 100 });
    expect(await sim.settle(halfHeard)).toEqual({ connections: 3, unknown: 1 });
    await sim.stop();
    expect(await codeOf(a.cluster.broadcast("late"))).toBe("not-running");
  });

  test("broadcasts arrive in order, even if they have to wait because too much data is already on its way to a node", async () => {
    const sim = new SimCluster(11);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const sink = b.connect("bob");
    const sizes = Array.from({ length: 5 }, (_, index) => 1_500_000 + index);
    const sent = sizes.map((size) => a.cluster.broadcast(new Uint8Array(size)));
    expect((await sim.settle(Promise.all(sent))).every(({ connections }) => connections === 1)).toBe(true);
    expect(sink.received.map(({ length }) => length)).toEqual(sizes);
    await sim.stop();
  });

  test("a node is not the leader after shutdown", async () => {
    const cluster = createCluster({ nodeId: "a" });
    await cluster.start();
    await until("it leads itself", () => cluster.isLeader);
    await cluster.shutdown();
    expect([cluster.isLeader, cluster.leaderId]).toEqual([false, null]);
    expect(cluster.view()).toMatchObject({ role: null, leaderId: null, raft: { status: "off" } });
  });

  test("a node without Raft has no role, leader or term, and `view()` says why Raft is off", async () => {
    const sim = new SimCluster(3);
    const a = await sim.node("a");
    const { role, leaderId, term, commitIndex, raft } = a.cluster.view();
    expect({ role, leaderId, term, commitIndex }).toEqual({
      role: null,
      leaderId: null,
      term: null,
      commitIndex: null,
    });
    expect(raft.status).toBe("off");
    expect(raft.reason).not.toBe("");
    await sim.stop();
  });

  test("a node reports the latency and link quality of its peers, and which node has the fewest connections", async () => {
    const sim = new SimCluster(4, { features: ["lossless"], faults: { latencyMs: 10 } });
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    expect(await sim.settle(a.cluster.measureLatency("b"))).toBeGreaterThanOrEqual(20);
    expect(await a.cluster.measureLatency("a")).toBe(0);
    expect([a.cluster.getNetworkQuality("a"), a.cluster.getNetworkQuality("nobody")]).toEqual([100, 0]);
    expect(a.cluster.getNetworkQuality("b")).toBeGreaterThan(0);
    expect(a.cluster.getOptimalNode()).toBe("a");
    a.connect("alice");
    expect(a.cluster.getOptimalNode()).toBe("b");
    await sim.settle(b.cluster.shutdown());
    await sim.clock.runUntil(() => a.cluster.getOptimalNode() === "a", 10_000);
    await sim.stop();
  });

  test("peers learn the public URL of a node", async () => {
    const sim = new SimCluster(5);
    const [a] = [await sim.node("a"), await sim.node("b", { publicUrl: "wss://b.example" })];
    await sim.whole();
    await sim.clock.runUntil(() => a.cluster.view().nodes[1]?.publicUrl === "wss://b.example", 1_000);
    await sim.stop();
  });

  test("a node rejects an invalid public URL and stays in the cluster", async () => {
    const sim = new SimCluster(1);
    const [a, b] = [await sim.node("a", { publicUrl: "ws://a" }), await sim.node("b")];
    await sim.whole();
    for (const url of ["", "a", "ws://a\n", "http://a", `ws://${"a".repeat(2_048)}`]) {
      expect(() => void (a.cluster.publicUrl = url)).toThrow("publicUrl must be");
    }
    expect(a.cluster.publicUrl).toBe("ws://a");
    a.cluster.publicUrl = undefined as unknown as null;
    expect(a.cluster.publicUrl).toBe(null);
    await sim.clock.advance(1_000);
    expect(b.events).toEqual(["up a"]);
  });

  test("a node answers an SDK client's ping only if nothing is queued for that client", async () => {
    const sim = new SimCluster(7);
    const node = await sim.node("a");
    const sink = node.connectSdk("alice");
    node.cluster.node.connections.of("alice", sink).reported({ kind: "ping" });
    expect(sink.received).toEqual([encodePong()]);
    sink.bytesPerMs = 0;
    for (let ping = 0; ping < 3; ping++) {
      node.cluster.node.connections.of("alice", sink).reported({ kind: "ping" });
    }
    expect(sink.bufferedBytes).toBe(1);
    await sim.stop();
  });

  test("a leaving node answers the pings of an SDK client that still waits for a reply", async () => {
    const sim = new SimCluster(7);
    const node = await sim.node("a");
    const sink = node.connectSdk("alice");
    await sim.settle(node.cluster.drain({ force: true }));
    node.cluster.node.connections.of("alice", sink).reported({ kind: "ping" });
    expect(sink.received).toEqual([encodeGoodbye(null), encodePong()]);
    await sim.stop();
  });

  test("when an SDK client's queue is full, short replies wait and long replies become `too-large` errors", async () => {
    const sim = new SimCluster(9);
    const node = await sim.node("a", { slowConsumer: "drop", outboxBytesMax: 1_000 });
    const sdk = node.connectSdk("alice", 0);
    for (let count = 0; count < 2; count++) {
      void node.cluster.routeMessage("alice", "x".repeat(1_000));
      await sim.clock.advance(1_000);
    }
    const refusal = new FlotillaError("handler-failed", "a refusal that names a channel".padEnd(200, "."));
    const sent = ["short", "x".repeat(900), refusal].map((data, number) =>
      node.cluster.node.connections.of("alice", sdk).reply(Promise.resolve(encodeReply(number, data)))
    );
    await sim.clock.advance(1);
    sdk.bytesPerMs = 1_000;
    await sim.settle(Promise.all(sent));
    await sim.clock.advance(10);
    const replies = sdk.received.flatMap((data) => typeof data === "string" ? [] : [decodeToClient(data)]);
    expect(replies).toMatchObject([
      { kind: "reply", number: 0, data: "short" },
      { kind: "reply", number: 1, data: { code: "too-large" } },
      { kind: "reply", number: 2, data: { code: "handler-failed" } },
    ]);
    await sim.stop();
  });

  test("replies that wait for a client that never reads count towards `clientBytesMax`", async () => {
    const sim = new SimCluster(9);
    const node = await sim.node("a", {
      slowConsumer: "drop",
      outboxBytesMax: 1_000,
      clientBytesMax: 2_000_000,
    });
    const sdk = node.connectSdk("eve", 0);
    for (let number = 0; number < 2_000; number++) {
      void node.cluster.node.connections.of("eve", sdk).reply(Promise.resolve(encodeReply(number, "")));
      if (number % 10 === 0) await sim.clock.advance(10);
    }
    expect(sdk.closedWith?.code).toBe(4008);
    await sim.stop();
  });

  test("during a shutdown, a node replaces long replies with errors once a slow SDK client's queue is full", async () => {
    const sim = new SimCluster(9);
    const node = await sim.node("a");
    const sink = Object.assign(new FakeSink(node.clock, 1_000), { protocol: SDK });
    node.cluster.registerConnection("alice", {}, sink);
    const leaving = node.cluster.shutdown();
    await sim.clock.runUntil(() => sink.received.length === 1);
    // Two of these replies reach the 16 MiB limit of a burst. The third then reaches `outboxBytesMax`.
    const long = "x".repeat(9_000_000);
    for (const [number, data] of [long, long, long, long, "paid"].entries()) {
      void node.cluster.node.connections.of("alice", sink).reply(Promise.resolve(encodeReply(number, data)));
      await sim.clock.advance(1);
    }
    sink.bytesPerMs = 100_000;
    await sim.settle(leaving);
    const frames = sink.received.flatMap((data) => typeof data === "string" ? [] : [decodeToClient(data)]);
    expect(frames.length).toBe(6);
    expect(frames.slice(3)).toMatchObject([{ data: long }, { data: { code: "too-large" } }, {
      data: "paid",
    }]);
    await sim.stop();
  });

  test("local and remote SDK clients acknowledge messages and reply to requests, but plain clients do not", async () => {
    const sim = new SimCluster(8);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const [near, far] = [a.connectSdk("near"), b.connectSdk("far")];
    b.connect("plain");
    await sim.clock.advance(100);
    const ids = ["near", "far", "plain"];
    const undelivered: unknown[] = [];
    a.cluster.on("undelivered", (event) => undelivered.push(event));
    expect([...await sim.settle(a.cluster.deliver(ids, "hi", { acknowledge: true }))]).toEqual([
      ["near", "acknowledged"],
      ["far", "acknowledged"],
      ["plain", "delivered"],
    ]);
    expect([near.messages, far.messages, undelivered]).toEqual([["hi"], ["hi"], []]);
    expect(await sim.settle(a.cluster.request("near", "grüße"))).toBe("grüße");
    const long = new Uint8Array(100_000).fill(7);
    expect(await sim.settle(a.cluster.request("far", long))).toEqual(long);
    const codeOf = (id: string): Promise<unknown> =>
      sim.settle(a.cluster.request(id, "x").then(() => "none", ({ code }) => code));
    expect([await codeOf("plain"), await codeOf("nobody")]).toEqual(["unauthorized", "not-found"]);
    far.reading = near.reading = false;
    expect(await codeOf("far")).toBe("timeout");
    const send = (): Promise<Map<string, string>> =>
      a.cluster.deliver(["far"], "once", { acknowledge: true, messageId: "m", timeoutMs: 100 });
    for (let times = 0; times < 3; times++) await sim.settle(send());
    expect(far.messages).toEqual(["hi", "once"]);
    // During a shutdown, a node moves a client only after the client's requests have ended.
    const pending = codeOf("near");
    const leaving = a.cluster.shutdown();
    expect(await pending).toBe("timeout");
    await sim.settle(leaving);
    await sim.stop();
  });

  test("shutdown closes the clients with 1001, and later calls are rejected", async () => {
    const sim = new SimCluster(6);
    const a = await sim.node("a");
    const events = connectionEvents(a);
    const alice = a.connect("alice");
    await sim.settle(Promise.all([a.cluster.shutdown(), a.cluster.shutdown()]));
    expect(alice.closedWith?.code).toBe(1001);
    expect(events).toEqual(["open alice /ws", "close alice"]);
    expect(a.cluster.running).toBe(false);
    expect(() => a.connect("bob")).toThrow("this node has stopped");
    expect(await codeOf(a.cluster.routeText("alice", "late"))).toBe("not-running");
    expect(await codeOf(a.cluster.getConnection("alice"))).toBe("not-running");
    expect(await codeOf(a.cluster.start())).toBe("not-running");
    expect(sim.clock.timers).toBe(0);
  });

  test("a node refuses calls and clients before start() is called", async () => {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
    const cluster = createCluster({ nodeId: "a", logger });
    const calls = [
      () => cluster.routeText("alice", "early"),
      () => cluster.routeStream("alice", "early"),
      () => cluster.broadcast("early"),
      () => cluster.getConnection("alice"),
    ];
    for (const call of calls) {
      expect((await errorOf(call())).message).toMatch("this node was not started; first call start()");
    }
    expect(cluster.node.lifecycle.turnAway("/ws", null)).toBe("{}");
    expect(warnings).toEqual([
      "refused a client, because this node was not started: call start() of the cluster",
    ]);
  });

  test.each<[string, boolean]>([
    ["with", true],
    ["without", false],
  ])("a node %s Raft that shuts down while joining does not report a client as absent", async (_, raft) => {
    const sim = new SimCluster(1);
    (await sim.node("a")).connect("bob");
    sim.hub.setFaults({ latencyMs: 100 });
    const { cluster } = await sim.node("b", { raft });
    const results = Promise.all([
      cluster.deliver(["bob"], "hi").then((outcomes) => outcomes.get("bob")),
      codeOf(cluster.request("bob", "hi")),
      codeOf(cluster.closeConnection("bob")),
      codeOf(cluster.getConnection("bob")),
    ]);
    await sim.settle(cluster.shutdown());
    expect(await sim.settle(results)).toEqual(["node-lost", "node-lost", "not-running", "not-running"]);
    await sim.stop();
  });

  test.each(["a", "b"])(
    "a burst of listConnections() calls for node %s is answered over several turns",
    async (nodeId) => {
      const sim = new SimCluster(1);
      const [a, b] = [await sim.node("a"), await sim.node("b")];
      await sim.clock.runUntil(() => a.cluster.ready && b.cluster.ready, 10_000);
      const owner = nodeId === "a" ? a : b;
      for (let index = 0; index < 1_000; index++) owner.connect(`${index}`);
      let answered = 0;
      const calls = Array.from({ length: 200 }, async () => {
        const { connections } = await a.cluster.listConnections({ limit: 1, prefix: "999", nodeId });
        answered++;
        return connections.length;
      });
      const inFirstTurn = calls[0]?.then(() =>
        new Promise((resolve) => sim.clock.timer(0, () => resolve(answered)))
      );
      expect(await sim.settle(Promise.all(calls))).toEqual(calls.map(() => 1));
      expect(await sim.settle(Promise.resolve(inFirstTurn))).toBeLessThan(200);
      await sim.stop();
    },
  );

  test("listConnections() rejects with `not-running` if the node shuts down before a peer answers", async () => {
    const sim = new SimCluster(1);
    (await sim.node("a")).connect("bob");
    const { cluster } = await sim.node("b");
    await sim.clock.runUntil(() => cluster.ready, 10_000);
    sim.hub.setFaults({ latencyMs: 100 });
    const code = codeOf(cluster.listConnections({ limit: 10 }));
    await sim.clock.advance(1);
    await sim.settle(cluster.shutdown({ force: true }));
    expect(await sim.settle(code)).toBe("not-running");
    await sim.stop();
  });

  test("after a failed start(), a node is not running and has no timers left", async () => {
    const sim = new SimCluster(7);
    const transport = sim.hub.transport("a", sim.clock);
    transport.start = () => Promise.reject(new Error("no such broker"));
    const cluster = createCluster({
      nodeId: "a",
      transportType: transport,
      clock: sim.clock,
      secret: "only the nodes know",
    });
    expect((await errorOf(sim.settle(cluster.start()))).message).toMatch("no such broker");
    expect(cluster.running).toBe(false);
    expect(sim.clock.timers).toBe(0);
  });
});

describe("the health check", () => {
  test("the health check removes a connection that has disappeared from the application's connection provider", async () => {
    const sim = new SimCluster(8);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    const events = connectionEvents(a);
    await sim.whole();
    const sinks = new Map<string, ConnectionSink>([["alice", new FakeSink(a.clock)]]);
    a.cluster.setConnectionProvider(sinks);
    a.cluster.registerConnection("alice", { endpoint: "/chat" });
    await sim.clock.runUntil(() => b.cluster.getConnectionNodeId("alice") === "a", 1_000);
    sinks.delete("alice");
    await sim.clock.runUntil(() => b.cluster.getConnectionNodeId("alice") === undefined, 6_000);
    expect(events).toEqual(["open alice /chat", "close alice"]);
    expect(a.cluster.stats().repairs).toBe(1);
    await sim.clock.advance(20_000);
    expect(a.cluster.stats().repairs).toBe(1);
    await sim.stop();
  });

  test("the health check detects that the ConnectionProvider has replaced a connection's socket", async () => {
    const sim = new SimCluster(9);
    const a = await sim.node("a");
    const [before, after] = [new FakeSink(a.clock), new FakeSink(a.clock)];
    const sinks = new Map<string, ConnectionSink>([["alice", before]]);
    const events = connectionEvents(a);
    a.cluster.setConnectionProvider(sinks);
    a.cluster.registerConnection("alice", { endpoint: "/chat" });
    sinks.set("alice", after);
    await sim.clock.advance(5_000);
    expect(await sim.settle(a.cluster.routeText("alice", "hello"))).toBe(true);
    expect([before.received, after.received]).toEqual([[], ["hello"]]);
    // Registering the same socket again changes nothing.
    a.cluster.registerConnection("alice", { endpoint: "/chat" });
    expect([before.closedWith?.code, after.closedWith]).toEqual([4409, undefined]);
    expect(events).toEqual(["open alice /chat", "close alice", "open alice /chat"]);
    await sim.stop();
  });

  test("the health check continues with the other connections when the provider throws an error for one", async () => {
    const sim = new SimCluster(11);
    const a = await sim.node("a");
    const sinks = new Map<string, ConnectionSink>(
      ["bad", "alice"].map((id) => [id, new FakeSink(a.clock)]),
    );
    let isBroken = false;
    a.cluster.setConnectionProvider({
      get(connectionId) {
        if (isBroken && connectionId === "bad") throw new Error("the provider is broken");
        return sinks.get(connectionId);
      },
    });
    for (const id of sinks.keys()) a.cluster.registerConnection(id, {});
    isBroken = true;
    sinks.delete("alice");
    await sim.clock.advance(5_000);
    expect(a.cluster.getConnectionNodeId("bad")).toBe("a");
    expect(a.cluster.getConnectionNodeId("alice")).toBeUndefined();
    await sim.stop();
  });

  test("connections keep working when the connection provider throws during a health check", async () => {
    const sim = new SimCluster(10);
    const lines: string[] = [];
    const say = (message: string): void => void lines.push(message);
    const logger = { debug() {}, info() {}, warn: say, error: say };
    const a = await sim.node("a", { logger });
    const alice = new FakeSink(a.clock);
    let broken = false;
    a.cluster.setConnectionProvider({
      get() {
        if (broken) throw new Error("the provider is broken");
        return alice;
      },
    });
    a.cluster.registerConnection("alice", { endpoint: "/chat" });
    broken = true;
    await sim.clock.advance(11_000);
    expect(lines).toEqual(["the health check failed", "the health check failed"]);
    expect(await sim.settle(a.cluster.routeText("alice", "hello"))).toBe(true);
    await sim.stop();
  });
});
