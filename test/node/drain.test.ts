/** Tests how a node shuts down and moves its clients to other nodes. Runs in virtual time. */
import { describe, expect, test } from "bun:test";
import type { DrainOptions, DrainReport } from "../../src/node/contract.ts";
import type { ClusterOptions } from "../../src/node/options.ts";
import { createCluster } from "../../src/create.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { encodeReply } from "../../src/protocol/relayed.ts";
import { sleep } from "../../src/lib/clock.ts";
import { every } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import type { Secret } from "../../src/lib/secret.ts";
import { TimeShare } from "../../src/lib/load/time_share.ts";
import type { ClusterTransport } from "../../src/peers/transport.ts";
import { BrokerTransport } from "../../transports/brokers/transport.ts";
import { WsTransport } from "../../transports/ws.ts";
import { codeOf, errorOf } from "../support/code_of.ts";
import { FakeSink } from "../support/fake_sink.ts";
import { longTest } from "../support/long_test.ts";
import { SimCluster, type SimClusterNode } from "../support/sim_cluster.ts";
import { SocketNetwork } from "../support/socket_network.ts";
import { FakeBroker } from "../transports/brokers/fake_broker.ts";

/** Simulated clients that follow the redirects in close reasons. */
class Crowd {
  readonly sim: SimCluster;
  /** Returns how many milliseconds a redirected client needs to connect to its target. */
  readonly comeBackMs: (target: string) => number;
  /** The close codes and reasons that each client received. */
  readonly told: Map<string, { code: number; reason: string }[]> = new Map();

  constructor(sim: SimCluster, comeBackMs: (target: string) => number = () => 50) {
    this.sim = sim;
    this.comeBackMs = comeBackMs;
  }

  /**
   * The nodeId to which a simulated load balancer routes all clients. If set, all nodes share one public URL.
   */
  balancedTo: string | undefined;

  async node(nodeId: string, options: Partial<ClusterOptions> = {}): Promise<SimClusterNode> {
    return await this.sim.node(nodeId, {
      publicUrl: `ws://${this.balancedTo === undefined ? nodeId : "cluster"}.test:80`,
      ...options,
    });
  }

  connect(node: SimClusterNode, id: string, ownId = true): FakeSink {
    const sink = new FakeSink(node.clock);
    const { close } = sink;
    sink.close = (code, reason) => {
      if (sink.closedWith !== undefined) return;
      close.call(sink, code, reason);
      this.told.set(id, [...this.told.get(id) ?? [], { code, reason }]);
      this.sim.clock.timer(1, () => node.cluster.unregisterConnection(id, sink));
      this.#follow(reason, ownId);
    };
    const turnedAway = node.cluster.node.lifecycle.turnAway("/ws", ownId ? id : null);
    if (turnedAway !== null) sink.close(1001, turnedAway);
    else node.cluster.registerConnection(id, { endpoint: "/ws", ownId }, sink);
    return sink;
  }

  #follow(reason: string, ownId: boolean): void {
    const { redirect } = JSON.parse(reason || "{}") as { redirect?: string };
    if (redirect === undefined) return;
    const url = new URL(redirect);
    const nodeId = this.balancedTo ?? url.hostname.replace(".test", "");
    const target = this.sim.nodes.find(({ cluster }) => cluster.nodeId === nodeId);
    const id = url.searchParams.get("id") ??
      `anonymous-${Math.round(this.sim.clock.now())}-${this.told.size}`;
    if (target === undefined) return;
    this.sim.clock.timer(this.comeBackMs(target.cluster.nodeId), () => void this.connect(target, id, ownId));
  }
}

async function leave(sim: SimCluster, node: SimClusterNode, deadlineMs?: number): Promise<DrainReport> {
  return await sim.settle(node.cluster.shutdown({ deadlineMs }));
}

async function three(seed: number, comeBackMs?: (target: string) => number) {
  const sim = new SimCluster(seed);
  const crowd = new Crowd(sim, comeBackMs);
  const nodes = [await crowd.node("a"), await crowd.node("b"), await crowd.node("c")] as const;
  await sim.whole();
  return { sim, crowd, nodes };
}

describe("a leaving node", () => {
  test("shutdown moves the clients evenly to the other nodes, and they keep their ids", async () => {
    const { sim, crowd, nodes: [a, b, c] } = await three(61);
    for (let index = 0; index < 3_000; index++) crowd.connect(a, `client-${index}`);
    const report = await leave(sim, a);
    expect(report).toMatchObject({ moved: 3_000, refused: 0, timedOut: 0 });
    expect(report.batches.map(({ size }) => size)).toEqual([1_000, 2_000]);
    const [atB, atC] = [b, c].map(({ cluster }) => cluster.view().connections.local);
    expect((atB ?? 0) + (atC ?? 0)).toBe(3_000);
    expect(Math.abs((atB ?? 0) - (atC ?? 0))).toBeLessThan(300);
    for (const [, told] of crowd.told) expect(told.map(({ code }) => code)).toEqual([1001]);
    await sim.stop();
  });

  test("steady traffic from a peer does not delay the first move", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(61);
    const sink = crowd.connect(a, "ann");
    sim.hub.setFaults({ latencyMs: 2 });
    const traffic = every(sim.clock, 3, () => void b.cluster.broadcast("tick"));
    await sim.clock.advance(100);
    const leaving = a.cluster.shutdown();
    await sim.clock.advance(300);
    expect(sink.closedWith).toBeDefined();
    traffic.cancel();
    await sim.settle(leaving);
    await sim.stop();
  });

  test("with noticeMs, the node is unready at once, but keeps its clients for that long", async () => {
    const { sim, crowd, nodes: [a] } = await three(61);
    const sink = crowd.connect(a, "ann");
    const leaving = a.cluster.shutdown({ noticeMs: 5_000 });
    expect(a.cluster.ready).toBe(false);
    await sim.clock.advance(4_900);
    expect(sink.closedWith).toBeUndefined();
    await sim.clock.advance(200);
    expect(crowd.told.get("ann")).toMatchObject([{ code: 1001 }]);
    expect(await sim.settle(leaving)).toMatchObject({ moved: 1 });
    await sim.stop();
  });

  test("a node accepts clients during noticeMs, unless it was already drained", async () => {
    const { sim, crowd, nodes: [a] } = await three(61);
    const draining = a.cluster.drain({ noticeMs: 5_000 });
    expect(crowd.connect(a, "ann").closedWith).toBeUndefined();
    expect(await sim.settle(draining)).toMatchObject({ moved: 1 });
    expect(crowd.connect(a, "bob").closedWith).toBeDefined();
    const leaving = a.cluster.shutdown({ noticeMs: 5_000 });
    expect(crowd.connect(a, "eve").closedWith).toBeDefined();
    await sim.settle(leaving);
    await sim.stop();
  });

  test("deadlineMs starts after noticeMs", async () => {
    const { sim, crowd, nodes: [a] } = await three(61);
    crowd.connect(a, "ann");
    const report = await sim.settle(a.cluster.shutdown({ noticeMs: 5_000, deadlineMs: 1_000 }));
    expect(report).toMatchObject({ moved: 1, timedOut: 0 });
    await sim.stop();
  });

  test("a shutdown with an earlier deadline ends the notice of a drain in time to move the clients", async () => {
    const { sim, crowd, nodes: [a] } = await three(61);
    crowd.connect(a, "ann");
    void a.cluster.drain({ noticeMs: 30_000 });
    expect(await leave(sim, a, 20_000)).toMatchObject({ moved: 1, timedOut: 0 });
    await sim.stop();
  });

  test("a forced shutdown ends the notice of an earlier one", async () => {
    const { sim, crowd, nodes: [a] } = await three(61);
    crowd.connect(a, "ann");
    void a.cluster.shutdown({ noticeMs: 60_000 });
    await sim.clock.advance(1_000);
    expect((await sim.settle(a.cluster.shutdown({ force: true }))).ms).toBeLessThan(1_100);
    expect(crowd.told.get("ann")).toMatchObject([{ code: 1001 }]);
    await sim.stop();
  });

  test("shutdown sends more clients to the node with fewer connections", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(62);
    for (let index = 0; index < 1_000; index++) crowd.connect(b, `old-${index}`);
    for (let index = 0; index < 1_000; index++) crowd.connect(a, `new-${index}`);
    await sim.clock.runUntil(() => a.cluster.connectionCounts["b"] === 1_000, 5_000);
    const { targets } = await leave(sim, a);
    expect(targets["c"]?.arrived).toBeGreaterThan(4 * (targets["b"]?.arrived ?? 0));
    await sim.stop();
  });

  test("shutdown() counts clients as moved even if they reconnect with new ids", async () => {
    const { sim, crowd, nodes: [a] } = await three(63);
    for (let index = 0; index < 500; index++) crowd.connect(a, `nameless-${index}`, false);
    expect(await leave(sim, a)).toMatchObject({ moved: 500, timedOut: 0 });
    await sim.stop();
  });

  test("shutdown is fast even if a load balancer routes redirected clients to a different node than intended", async () => {
    const sim = new SimCluster(79);
    const crowd = new Crowd(sim);
    crowd.balancedTo = "c";
    const [a] = [await crowd.node("a"), await crowd.node("b"), await crowd.node("c")];
    await sim.whole();
    for (let index = 0; index < 21; index++) crowd.connect(a, `nameless-${index}`, false);
    const { moved, ms } = await leave(sim, a);
    expect(moved).toBe(21);
    expect(ms).toBeLessThan(1_000);
    await sim.stop();
  });

  test("a node that shuts down redirects smaller batches of clients when the clients are slow to reconnect", async () => {
    const { sim, crowd, nodes: [a] } = await three(64, () => 3_000);
    for (let index = 0; index < 2_500; index++) crowd.connect(a, `client-${index}`);
    const { batches, moved } = await leave(sim, a);
    const sizes = batches.slice(0, 5).map(({ size }) => size);
    expect(sizes).toEqual([...sizes].sort((one, other) => other - one));
    expect(sizes.at(-1)).toBeLessThanOrEqual(250);
    expect(moved).toBe(2_500);
    await sim.stop();
  });

  test("a slow batch lowers the batch size even if it was not full", async () => {
    const { sim, crowd, nodes: [a] } = await three(64, () => 1_600);
    const reply = sleep(sim.clock, 1_500).then(() => encodeReply(1, ""));
    // The first batch skips the 1,000 clients that wait for a reply.
    for (let index = 0; index < 1_900; index++) {
      const sink = crowd.connect(a, `client-${index}`);
      if (index >= 900) void a.cluster.node.connections.of(`client-${index}`, sink).reply(reply);
    }
    expect((await leave(sim, a)).batches.slice(0, 2)).toMatchObject([{ size: 900 }, { size: 500 }]);
    await sim.stop();
  });

  test("shutdown waits only a few seconds for clients that never reconnect, and reports them", async () => {
    const { sim, crowd, nodes: [a] } = await three(65, () => 1e9);
    for (let index = 0; index < 10; index++) crowd.connect(a, `client-${index}`);
    const report = await leave(sim, a);
    expect(report).toMatchObject({ moved: 0, timedOut: 10 });
    expect(report.ms).toBeLessThan(10_000);
    await sim.stop();
  });

  test("shutdown closes the clients without a redirect when there is no other node", async () => {
    const sim = new SimCluster(66);
    const crowd = new Crowd(sim);
    const a = await crowd.node("a");
    crowd.connect(a, "alice");
    const report = await leave(sim, a);
    expect(report).toMatchObject({ moved: 0, refused: 1, timedOut: 0 });
    expect(crowd.told.get("alice")).toEqual([{ code: 1001, reason: "{}" }]);
    expect(report.ms).toBeLessThan(1_000);
  });

  test("shutdown with force or deadlineMs 0 redirects all clients at once and does not wait", async () => {
    for (const options of [{ force: true }, { deadlineMs: 0 }]) {
      const { sim, crowd, nodes: [a, b, c] } = await three(67);
      for (let index = 0; index < 1_500; index++) crowd.connect(a, `client-${index}`);
      const report = await sim.settle(a.cluster.shutdown(options));
      expect(report.ms).toBe(0);
      await sim.clock.runUntil(
        () => b.cluster.view().connections.local + c.cluster.view().connections.local === 1_500,
        5_000,
      );
      await sim.stop();
    }
  });

  test("a running shutdown can be cut short with `force` or with its abort signal", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(68, () => 1e9);
    for (let index = 0; index < 10; index++) {
      crowd.connect(a, `a-${index}`);
      crowd.connect(b, `b-${index}`);
    }
    const first = a.cluster.shutdown();
    const aborter = new AbortController();
    const second = b.cluster.shutdown({ signal: aborter.signal });
    await sim.clock.advance(200);
    const forced = a.cluster.shutdown({ force: true });
    aborter.abort();
    expect(await sim.settle(first)).toBe(await sim.settle(forced));
    expect((await sim.settle(second)).ms).toBeLessThan(500);
    await sim.stop();
  });

  test("an SDK client of a leaving node is redirected even if its queue is full", async () => {
    const sim = new SimCluster(72);
    const crowd = new Crowd(sim);
    const [a] = [await crowd.node("a"), await crowd.node("b")];
    await sim.whole();
    const sdk = a.connectSdk("slow", 0);
    // Fill the client's queue almost to its limit. One more message would make the node close the connection.
    for (let index = 0; index < 4; index++) {
      void a.cluster.routeMessage("slow", new Uint8Array(270_000));
      await sim.clock.advance(1);
    }
    await leave(sim, a, 5_000);
    expect(sdk.closedWith).toEqual({ code: 1001, reason: '{"redirect":"ws://b.test:80/ws"}' });
    await sim.stop();
  });

  test("clients that connect to a leaving node are redirected to another node", async () => {
    const { sim, crowd, nodes: [a, b, c] } = await three(69, () => 400);
    crowd.connect(a, "early");
    const leaving = a.cluster.shutdown();
    await sim.clock.advance(100);
    expect(a.cluster.running).toBe(true);
    crowd.connect(a, "late");
    expect(crowd.told.get("late")?.[0]?.reason).toMatch(
      /^\{"redirect":"ws:\/\/[bc]\.test:80\/ws\?id=late"\}$/,
    );
    await sim.settle(leaving);
    await sim.clock.runUntil(
      () => b.cluster.view().connections.local + c.cluster.view().connections.local === 2,
      5_000,
    );
    await sim.stop();
  });

  test("clients that connect while the node leaves the Raft cluster are redirected too", async () => {
    const sim = new SimCluster(78);
    const ids = ["a", "b", "c", "d"];
    const options = (id: string) => ({ raft: true, nodes: ids.filter((other) => other !== id) });
    for (const id of ids) await sim.node(id, { ...options(id), publicUrl: `ws://${id}.test:80` });
    const [a] = sim.nodes as [SimClusterNode];
    await sim.clock.runUntil(() => sim.nodes.every(({ cluster }) => cluster.leaderId !== null), 20_000);
    // The partition prolongs the shutdown: without a quorum, the node keeps trying to leave the Raft cluster
    // until the shutdown deadline.
    sim.hub.partition([["a", "b"], ["c"], ["d"]]);
    await sim.clock.runUntil(
      () => a.cluster.connectionCounts["c"] === 0 && a.cluster.leaderId === null,
      20_000,
    );
    const leaving = a.cluster.shutdown();
    await sim.clock.runUntil(() => !a.cluster.running, 10_000);
    expect(a.cluster.node.lifecycle.turnAway("/ws", "late")).toBe('{"redirect":"ws://b.test:80/ws?id=late"}');
    await sim.settle(leaving);
    expect(a.cluster.node.lifecycle.turnAway("/ws", "later")).toBe("{}");
    expect(createCluster({ nodeId: "not started" }).node.lifecycle.turnAway("/ws", null)).toBe("{}");
    await sim.stop();
  });

  test("when several nodes leave, all their clients reconnect to the remaining nodes", async () => {
    const sim = new SimCluster(70);
    const crowd = new Crowd(sim);
    const nodes: SimClusterNode[] = [];
    for (const id of ["a", "b", "c", "d", "e"]) nodes.push(await crowd.node(id));
    await sim.whole();
    nodes.forEach((node, at) => {
      for (let index = 0; index < 100; index++) crowd.connect(node, `${at}-${index}`);
    });
    const leaving = nodes.slice(0, 3).map(({ cluster }) => cluster.shutdown());
    for (const each of leaving) expect((await sim.settle(each)).refused).toBe(0);
    const stay = nodes.slice(3);
    await sim.clock.runUntil(
      () => stay.reduce((sum, { cluster }) => sum + cluster.view().connections.local, 0) === 500,
      5_000,
    );
    for (const [, told] of crowd.told) expect(told.length).toBeLessThanOrEqual(2);
    await sim.stop();
  });

  test("shutdown still moves clients to a healthy node when another target node crashes", async () => {
    const { sim, crowd, nodes: [a, b, c] } = await three(71, (target) => target === "b" ? 1e9 : 50);
    for (let index = 0; index < 100; index++) crowd.connect(a, `client-${index}`);
    const leaving = a.cluster.shutdown({ deadlineMs: 8_000 });
    await sim.clock.advance(100);
    sim.hub.partition([["b"], ["a", "c"]]);
    const report = await sim.settle(leaving);
    expect(report.targets["c"]?.arrived).toBe(report.targets["c"]?.sent as number);
    expect(report.moved + report.timedOut).toBe(100);
    sim.hub.heal();
    await sim.stop();
    expect([b, c].every(({ cluster }) => !cluster.running)).toBe(true);
  });

  test("shutdown rejects options of wrong types, and the error shows a correct call", async () => {
    const { sim, nodes: [a] } = await three(77);
    for (const options of [true, 5_000, null] as unknown as DrainOptions[]) {
      expect((await errorOf(a.cluster.shutdown(options))).message).toMatch("{ force: true }");
    }
    for (const signal of [new AbortController(), true] as unknown as AbortSignal[]) {
      expect((await errorOf(a.cluster.shutdown({ signal }))).message).toMatch("signal");
    }
    expect((await errorOf(a.cluster.shutdown({ force: 1 as unknown as boolean }))).message).toMatch("force");
    expect(a.cluster.running).toBe(true);
    await sim.stop();
  });

  test("shutdown with an invalid deadlineMs rejects, and the node keeps running", async () => {
    const { sim, nodes: [a] } = await three(72);
    for (const deadlineMs of [-1, Number.NaN, 1e12]) {
      expect((await errorOf(a.cluster.shutdown({ deadlineMs }))).message).toMatch(`not ${deadlineMs}`);
    }
    expect(a.cluster.running).toBe(true);
    await sim.stop();
  });

  test("a leaving node redirects an SDK client even if the URL is too long for a close reason", async () => {
    const { sim, nodes: [a] } = await three(73);
    const sink = new FakeSink(a.clock);
    const client = Object.assign(sink, { protocol: SDK });
    const id = "x".repeat(120);
    a.cluster.registerConnection(id, { endpoint: "/ws", ownId: true }, client);
    const leaving = a.cluster.shutdown();
    await sim.clock.advance(200);
    expect(sink.closedWith).toBeUndefined();
    await sim.settle(leaving);
    expect(sink.closedWith).toEqual({ code: 1001, reason: '{"reconnect":true}' });
    const [goodbye] = sink.received as Uint8Array[];
    expect(new TextDecoder().decode(goodbye?.subarray(1))).toMatch(
      new RegExp(`^\\{"redirect":"ws://[bc].test:80/ws\\?id=${id}"\\}$`),
    );
    await sim.stop();
  });

  test("shutdown waits for a message that the application is still handling", async () => {
    const { sim, nodes: [a] } = await three(76);
    const { promise, resolve } = Promise.withResolvers<void>();
    a.cluster.node.lifecycle.handling(promise);
    let hasLeft = false;
    const leaving = a.cluster.shutdown().then(() => hasLeft = true);
    await sim.clock.advance(5_000);
    expect(hasLeft).toBe(false);
    resolve();
    await sim.clock.advance(1_000);
    expect(hasLeft).toBe(true);
    await leaving;
    await sim.stop();
  });

  test("a client with a pending request is redirected 2 s before the shutdown deadline, and still gets the reply", async () => {
    const { sim, nodes: [a] } = await three(74);
    const sink = Object.assign(new FakeSink(a.clock), { protocol: SDK });
    a.cluster.registerConnection("alice", {}, sink);
    const { promise, resolve } = Promise.withResolvers<Uint8Array<ArrayBuffer>>();
    const replying = a.cluster.node.connections.of("alice", sink).reply(promise);
    const leaving = a.cluster.shutdown({ deadlineMs: 5_000 });
    await sim.clock.advance(2_900);
    expect(sink.received).toEqual([]);
    await sim.clock.advance(200);
    expect([sink.received.length, sink.closedWith]).toEqual([1, undefined]);
    const reply = encodeReply(1, "paid");
    resolve(reply);
    await replying;
    expect(sink.received[1]).toEqual(reply);
    await sim.settle(leaving);
    await sim.stop();
  });

  test("shutdown waits until the replies of its clients have reached the node that asked", async () => {
    const sim = new SimCluster(80);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const clients = Array.from({ length: 10 }, (_, index) => b.connectSdk(`${index}`));
    await sim.clock.advance(10);
    sim.hub.setFaults({ bytesPerSecond: 10_000_000 }, "b", "a");
    const outcomes = clients.map((_, index) => codeOf(a.cluster.request(`${index}`, new Uint8Array(1e6))));
    await sim.clock.runUntil(() => clients.every(({ received }) => received.length > 0), 1_000);
    for (const [index, client] of clients.entries()) b.cluster.unregisterConnection(`${index}`, client);
    await leave(sim, b);
    expect(await sim.settle(Promise.all(outcomes))).toEqual(clients.map(() => "resolved"));
    await sim.stop();
  });

  /** Node `b` has ten finished replies for node `a`. They need a second to arrive. */
  async function slowReplies(seed: number) {
    const sim = new SimCluster(seed);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    let handled = 0;
    b.cluster.onNodeRequest("report", () => {
      handled++;
      return new Uint8Array(1e6);
    });
    sim.hub.setFaults({ bytesPerSecond: 10_000_000 }, "b", "a");
    const outcomes = Array.from({ length: 10 }, () => codeOf(a.cluster.requestNode("b", "report", "")));
    await sim.clock.runUntil(() => handled === 10, 1_000);
    return { sim, b, outcomes: Promise.all(outcomes) };
  }

  test("shutdown waits until the replies of finished handlers have reached the node that asked", async () => {
    const { sim, b, outcomes } = await slowReplies(82);
    await leave(sim, b);
    expect(await sim.settle(outcomes)).toEqual(Array(10).fill("resolved"));
    await sim.stop();
  });

  test("shutdown stops waiting for replies to arrive at its deadline", async () => {
    const { sim, b, outcomes } = await slowReplies(83);
    await leave(sim, b, 400);
    expect(await sim.settle(outcomes)).toContain("node-lost");
    await sim.stop();
  });

  test("steady requests of another node do not delay a shutdown", async () => {
    const sim = new SimCluster(84);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    b.cluster.onNodeRequest("echo", (data) => data);
    sim.hub.setFaults({ latencyMs: 10 });
    const asking = every(sim.clock, 1, () => void codeOf(a.cluster.requestNode("b", "echo", "?")));
    const startedAt = sim.clock.now();
    await leave(sim, b);
    expect(sim.clock.now() - startedAt).toBeLessThan(1_000);
    asking.cancel();
    await sim.stop();
  });

  test("shutdown does not wait for publications that follow a client's reply", async () => {
    const sim = new SimCluster(81);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const client = b.connectSdk("bob");
    sim.hub.setFaults({ latencyMs: 10 });
    await sim.settle(a.cluster.request("bob", "?"));
    b.cluster.unregisterConnection("bob", client);
    const publishing = every(sim.clock, 1, () => void b.cluster.broadcast("news").catch(() => {}));
    const startedAt = sim.clock.now();
    await leave(sim, b);
    expect(sim.clock.now() - startedAt).toBeLessThan(1_000);
    publishing.cancel();
    await sim.stop();
  });
});

test("a node is removed from the Raft members when it shuts down, and logs no warning", async () => {
  const sim = new SimCluster(75);
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
  const a = await sim.node("a", { raft: true, nodes: ["b", "c"], logger });
  const b = await sim.node("b", { raft: true, nodes: ["a", "c"] });
  await sim.node("c", { raft: true, nodes: ["a", "b"] });
  await sim.clock.runUntil(() => b.cluster.view().raft.members.length === 3, 10_000);
  await sim.settle(a.cluster.shutdown());
  await sim.clock.runUntil(() => b.cluster.view().raft.members.length === 2, 10_000);
  expect(warnings).toEqual([]);
  await sim.stop();
});

describe("an SDK client that is not ready when its node leaves", () => {
  test.each([
    ["while its messages arrive", "sends", 30_000, 12_000],
    ["while the node reads nothing from it", "is paused", 30_000, 12_000],
    ["while its last request has no reply", "waits", 30_000, 12_000],
    ["until the deadline", "sends", 8_000, 8_000],
  ])(
    "a leaving node keeps the connection of an SDK client %s, even if there is no other node",
    async (_, state, deadlineMs, ms) => {
      const sim = new SimCluster(77);
      const node = await sim.node("a");
      const sending = Object.assign(node.connectSdk("sending"), {
        messagesIn: 0,
        isPaused: state === "is paused",
      });
      const startedAt = sim.clock.now();
      const upload = every(sim.clock, 1_000, () => {
        if (state === "sends") sending.messagesIn++;
        if (sim.clock.now() - startedAt < 12_000) return;
        upload.cancel();
        node.cluster.unregisterConnection("sending", sending);
      });
      if (state === "waits") {
        const ask = (): void =>
          void node.cluster.node.connections.of("sending", sending).reply(new Promise(() => {}));
        sim.clock.timer(500, ask);
      }
      await leave(sim, node, deadlineMs);
      expect(Math.round((sim.clock.now() - startedAt) / 1_000) * 1_000).toBe(ms);
      expect(sending.closedWith?.code).toBe(ms < 12_000 ? 1001 : undefined);
      upload.cancel();
      await sim.stop();
    },
  );
});

describe("a node that is drained", () => {
  test("after drain(), a node keeps running but redirects all clients until undrain() is called", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(80);
    for (let index = 0; index < 10; index++) crowd.connect(a, `client-${index}`);
    expect(await sim.settle(a.cluster.drain())).toMatchObject({ moved: 10, timedOut: 0 });
    crowd.connect(a, "late");
    expect(crowd.told.get("late")?.[0]?.reason).toContain("redirect");
    await sim.clock.runUntil(() => a.cluster.view().connections.total === 11, 5_000);
    expect(a.cluster.getOptimalNode()).not.toBe("a");
    expect(await sim.settle(a.cluster.routeText("client-1", "from a node without clients"))).toBe(true);
    a.cluster.undrain();
    crowd.connect(a, "back");
    expect(a.cluster.view().connections.local).toBe(1);
    await sim.clock.runUntil(() => b.cluster.getOptimalNode() === "a", 5_000);
    await sim.stop();
    expect(() => a.cluster.undrain()).toThrow("cannot end a drain: this node has stopped");
    expect((await errorOf(a.cluster.drain())).message).toMatch("cannot drain this node");
  });

  test("shutdown() does not wait again for clients that timed out in an earlier drain", async () => {
    const { sim, crowd, nodes: [a] } = await three(84, () => 1e9);
    crowd.connect(a, "gone");
    expect(await sim.settle(a.cluster.drain())).toMatchObject({ timedOut: 1 });
    const report = await sim.settle(a.cluster.shutdown());
    expect(report.timedOut).toBe(1);
    expect(report.ms).toBeLessThan(1_000);
    await sim.stop();
  });

  test("a running drain can be cancelled by undrain(), or cut short by the deadline of shutdown()", async () => {
    const { sim, crowd, nodes: [a] } = await three(81, () => 1e9);
    for (let index = 0; index < 1_500; index++) crowd.connect(a, `client-${index}`);
    const first = a.cluster.drain();
    await sim.clock.advance(100);
    a.cluster.undrain();
    expect(await sim.settle(first)).toMatchObject({ timedOut: 1_000 });
    expect(a.cluster.view().connections.local).toBe(500);
    const second = a.cluster.drain();
    const report = await sim.settle(a.cluster.shutdown({ deadlineMs: 300 }));
    expect(report).toMatchObject({ timedOut: 500 });
    expect(report.ms).toBeLessThan(400);
    expect(await sim.settle(second)).toBe(report);
    await sim.stop();
  });
});

describe("a node with the option rebalance", () => {
  test("a node with the option `rebalance` moves some of its clients to a node that has just started", async () => {
    const sim = new SimCluster(82);
    const crowd = new Crowd(sim);
    const [a, b] = [await crowd.node("a", { rebalance: true }), await crowd.node("b", { rebalance: true })];
    await sim.whole();
    // Clients that were there when a node appeared may be moved, and with an index its count comes late.
    await sim.clock.advance(1_000);
    for (let index = 0; index < 60; index++) crowd.connect(index % 2 === 0 ? a : b, `client-${index}`);
    await sim.clock.advance(10_000);
    expect(crowd.told.size).toBe(0);
    const c = await crowd.node("c", { rebalance: true });
    await sim.clock.advance(60_000);
    expect([a, b, c].map(({ cluster }) => cluster.view().connections.local)).toEqual([24, 24, 12]);
    for (const [, told] of crowd.told) expect(told).toHaveLength(1);
    await sim.stop();
  });

  test("a node with the option `rebalance` moves each client only once, even if a load balancer always routes the client back to that node", async () => {
    const sim = new SimCluster(83);
    const crowd = new Crowd(sim);
    crowd.balancedTo = "a";
    const a = await crowd.node("a", { rebalance: true });
    for (let index = 0; index < 30; index++) crowd.connect(a, `client-${index}`);
    await crowd.node("b");
    await sim.clock.advance(60_000);
    expect(crowd.told.size).toBe(30);
    for (const [, told] of crowd.told) expect(told).toHaveLength(1);
    await sim.stop();
  });

  test("a node with the option `rebalance` does not move a client that is sending a long message", async () => {
    const sim = new SimCluster(84);
    const crowd = new Crowd(sim);
    const a = await crowd.node("a", { rebalance: true });
    Object.assign(crowd.connect(a, "uploader"), { isUploading: true });
    for (let index = 0; index < 30; index++) crowd.connect(a, `client-${index}`);
    await crowd.node("b");
    await sim.clock.advance(5_000);
    expect([crowd.told.has("uploader"), crowd.told.has("client-0")]).toEqual([false, true]);
    await sim.stop();
  });
});

describe("streams to clients of a leaving node", () => {
  test("a leaving node lets a client's streams finish before it moves the client", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(74);
    const slow = crowd.connect(a, "slow");
    slow.bytesPerMs = 100;
    crowd.connect(a, "quick");
    expect((await sim.settle(b.cluster.getConnection("slow")))?.nodeId).toBe("a");
    const readable = new ReadableStream({
      start(controller) {
        controller.enqueue(new Uint8Array(1_000_000));
        controller.close();
      },
    });
    const streaming = b.cluster.deliverStream("slow", readable, { delivery: "chunks" });
    await sim.clock.advance(100);
    const leaving = a.cluster.shutdown();
    expect(await sim.settle(streaming)).toMatchObject({ outcome: "delivered", bytes: 1_000_000 });
    expect(await sim.settle(leaving)).toMatchObject({ moved: 2, timedOut: 0 });
    await sim.stop();
  });

  test("a leaving node closes SDK clients that ignore the redirect, even while streams to other clients are open", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(76);
    const slow = crowd.connect(a, "slow");
    slow.bytesPerMs = 100;
    const deaf = a.connectSdk("deaf");
    // `deaf` ignores redirects, and must not hold up the shutdown. Shutdown waits only until 90% of a batch
    // of redirected clients have moved, so the test adds 20 clients that move at once.
    for (let index = 0; index < 20; index++) crowd.connect(a, `quick-${index}`);
    expect((await sim.settle(b.cluster.getConnection("slow")))?.nodeId).toBe("a");
    const readable = new ReadableStream({
      start(controller) {
        controller.enqueue(new Uint8Array(1_000_000));
        controller.close();
      },
    });
    const streaming = b.cluster.deliverStream("slow", readable, { delivery: "chunks" });
    await sim.clock.advance(100);
    const leaving = a.cluster.shutdown();
    await sim.clock.advance(7_000);
    expect(slow.closedWith).toBeUndefined();
    expect(deaf.closedWith?.code).toBe(1001);
    expect(await sim.settle(streaming)).toMatchObject({ outcome: "delivered" });
    await sim.settle(leaving);
    await sim.stop();
  });

  test("streams to clients of a leaving node are aborted at the deadline, and their sources get the reason", async () => {
    const { sim, crowd, nodes: [a, b] } = await three(75);
    const stuck = crowd.connect(a, "stuck");
    stuck.bytesPerMs = 0;
    expect((await sim.settle(b.cluster.getConnection("stuck")))?.nodeId).toBe("a");
    let cancelled: unknown;
    const readable = new ReadableStream({
      pull: (controller) => controller.enqueue(new Uint8Array(65_536)),
      cancel: (reason) => void (cancelled = reason),
    });
    const streaming = b.cluster.deliverStream("stuck", readable, { delivery: "chunks" });
    await sim.clock.advance(100);
    await leave(sim, a, 3_000);
    const { outcome } = await sim.settle(streaming);
    expect(["closed", "node-lost"]).toContain(outcome);
    expect(String(cancelled)).toContain("stuck");
    await sim.stop();
  });
});

describe("a change of the secret", () => {
  const [before, after] = ["the secret of last year", "the secret of this year"] as const;
  const remote = { address: "192.0.2.1:1", private: false, sameHost: false };

  test.each([["WebSockets"], ["a broker"]])(
    "no message is lost when the secret is changed node by node, in three steps, over %s",
    async (way) => {
      const sim = new SimCluster(31);
      const network = new SocketNetwork(sim.clock);
      const broker = new FakeBroker(sim.clock);
      const origin = (nodeId: string): string => `ws://${nodeId}:1`;
      const senders = new Map<string, SimClusterNode>();
      const start = async (nodeId: string, secret: Secret): Promise<void> => {
        const context = {
          nodeId,
          clock: sim.clock,
          random: seededRandom(sim.nextSeed()),
          logger: silentLogger,
        };
        let transportType: ClusterTransport;
        if (way === "a broker") {
          const options = { clusterName: "flotilla", secret, dev: false };
          transportType = new BrokerTransport(broker.brokers(), options, context);
        } else {
          const nodes = ["a", "b", "c"].map((other) => ({ url: origin(other) }));
          const ws = new WsTransport(
            { nodes, advertise: origin(nodeId), secret, dialer: network.dialer },
            context,
          );
          network.listen(origin(nodeId), (socket, protocol) => {
            if (ws.admits(protocol)) return ws.accept(socket, remote);
            socket.close(4001, "another secret");
            return { message() {}, close() {} };
          });
          transportType = ws;
        }
        const node = await sim.node(nodeId, { secret, transportType });
        await sim.whole();
        senders.set(nodeId, node);
      };
      for (const nodeId of ["a", "b", "c"]) await start(nodeId, before);
      senders.get("c")?.connect("alice");
      await sim.clock.advance(100);
      const sent: Promise<ReadonlyMap<string, string>>[] = [];
      const traffic = every(sim.clock, 20, () => {
        for (const { cluster } of senders.values()) sent.push(cluster.deliver(["alice"], "still there?"));
      });
      for (const secret of [[before, after], [after, before], after]) {
        for (const nodeId of ["a", "b", "c"]) {
          const node = senders.get(nodeId);
          senders.delete(nodeId);
          // Like an SDK client, alice connects to another node before her node stops.
          senders.get(nodeId === "a" ? "b" : "a")?.connect("alice");
          await sim.clock.advance(100);
          if (node !== undefined) await sim.settle(node.cluster.shutdown());
          await start(nodeId, secret);
        }
      }
      traffic.cancel();
      const outcomes = (await sim.settle(Promise.all(sent))).map((each) => each.get("alice"));
      expect(outcomes.length).toBeGreaterThan(100);
      expect([...new Set(outcomes)]).toEqual(["delivered"]);
      await sim.stop();
    },
  );
});

describe("a leaving node with members of presence channels", () => {
  interface Crowding {
    /** Returns the channels that the client with this id subscribes to. */
    readonly roomsOf?: (id: string) => string[];
    /** Whether a client loads the member list of a channel. */
    readonly loads?: (room: string) => boolean;
    readonly info?: string;
    readonly admitMs?: number;
    readonly latencyMs?: number;
    /** How long node b needs to subscribe one client, after the client has connected. */
    readonly subscribeMs?: number;
  }

  /** Connects 1,000 clients to node a. Node b admits them one at a time. */
  async function crowded(
    { roomsOf = () => ["room"], loads = () => true, info = "", admitMs = 8, latencyMs = 0, subscribeMs = 0 }:
      Crowding = {},
  ) {
    const sim = new SimCluster(64);
    let busyUntil = 0;
    const crowd = new Crowd(sim, () => {
      busyUntil = Math.max(busyUntil, sim.clock.now()) + admitMs;
      return busyUntil - sim.clock.now() + latencyMs;
    });
    const options = { channels: { "room*": { presence: true } } };
    const [a, b] = [await crowd.node("a", options), await crowd.node("b", options)];
    await sim.whole();
    const ids = Array.from({ length: 1_000 }, (_, index) => `client-${index}`);
    // The first clients load their lists while the rooms are still small.
    for (const id of ids) {
      const sink = crowd.connect(a, id);
      for (const room of roomsOf(id)) {
        void a.cluster.channel(room).add(id, { info });
        if (loads(room)) {
          await sim.settle(
            a.cluster.node.connections.of(id, sink).members(room, new TimeShare(sim.clock), () => {}),
          );
        }
      }
    }
    await sim.clock.advance(100);
    let subscribedAt = 0;
    b.cluster.on("connectionopen", ({ connectionId: id }) => {
      subscribedAt = Math.max(subscribedAt, sim.clock.now()) + subscribeMs;
      sim.clock.timer(subscribedAt - sim.clock.now(), () => {
        for (const room of roomsOf(id)) void b.cluster.channel(room).add(id);
      });
    });
    return { sim, crowd, a, b };
  }

  longTest.each<[string, Crowding]>([
    ["connect", {}],
    ["subscribe", { admitMs: 0, subscribeMs: 8 }],
  ])("clients that load a long member list and are slow to %s cause no leave event", async (_, crowding) => {
    const { sim, a, b } = await crowded(crowding);
    let leaves = 0;
    b.cluster.channel("room").on("leave", () => leaves++);
    expect(await leave(sim, a)).toMatchObject({ moved: 1_000 });
    await sim.clock.advance(6_000);
    expect(leaves).toBe(0);
    expect(await sim.settle(b.cluster.channel("room").members())).toHaveLength(1_000);
    await sim.stop();
  });

  longTest.each<[string, Crowding]>([
    ["several short lists", { roomsOf: (id) => [0, 1, 2, 3, 4, 5].map((n) => `room-${n}-${id.at(-1)}`) }],
    ["a short list whose members have a large `info`", {
      roomsOf: (id) => [`room-${id.at(-1)}`],
      info: "x".repeat(900),
    }],
  ])("clients that load %s move in smaller batches", async (_, crowding) => {
    const { sim, a } = await crowded(crowding);
    expect((await leave(sim, a)).batches[0]?.size).toBeLessThan(700);
    await sim.stop();
  });

  longTest("members of many channels move in smaller batches, even if they load no list", async () => {
    const roomsOf = (id: string) => [`room-${id}`, ..."abcdefghi"];
    const { sim, a } = await crowded({ roomsOf, loads: () => false });
    expect((await leave(sim, a)).batches).toMatchObject([{ size: 500 }, { size: 500 }]);
    await sim.stop();
  });

  longTest.each([8, 15])(
    "a drain waits for late clients, so that no queue builds up (%i ms to admit a client)",
    async (admitMs) => {
      const { sim, a } = await crowded({ admitMs });
      const missingShares: number[] = [];
      a.cluster.on("drain", ({ left, moved, batch }) => missingShares.push((1_000 - left - moved) / batch));
      await leave(sim, a, 60_000);
      // The last batch is not cut short, so the node does not wait for its late clients.
      expect(Math.max(...missingShares.slice(0, -1))).toBeLessThanOrEqual(0.1);
      await sim.stop();
    },
  );

  longTest(
    "the last node of a cluster closes its clients in batches of the usual size, without waiting",
    async () => {
      const { sim, a, b } = await crowded();
      await leave(sim, b);
      // A member in its grace period must not make the drain wait.
      const visitor = a.connect("visitor");
      await sim.settle(a.cluster.channel("room").add("visitor"));
      a.cluster.unregisterConnection("visitor", visitor);
      expect(await leave(sim, a)).toMatchObject({ refused: 1_000, batches: [{ size: 1_000, ms: 0 }] });
      await sim.stop();
    },
  );

  longTest("slow batches that were cut short do not lower the batch size", async () => {
    const { sim, crowd, a } = await crowded({ admitMs: 0, latencyMs: 2_200 });
    for (let index = 0; index < 2_000; index++) crowd.connect(a, `device-${index}`);
    expect((await leave(sim, a)).batches.map(({ size }) => size)).toContain(1_000);
    await sim.stop();
  });

  longTest(
    "batches of clients that load a long member list stay large enough to meet the deadline",
    async () => {
      const { sim, a } = await crowded({ admitMs: 0, latencyMs: 1_400 });
      expect(await leave(sim, a, 5_000)).toMatchObject({ moved: 1_000, timedOut: 0 });
      await sim.stop();
    },
  );

  longTest(
    "clients that load a long member list move in batches of the usual size if the deadline is near",
    async () => {
      const { sim, a } = await crowded();
      expect((await leave(sim, a, 2_000)).batches).toMatchObject([{ size: 1_000 }]);
      await sim.stop();
    },
  );

  longTest("the batch size does not grow after a batch that was cut short", async () => {
    const { sim, crowd, a } = await crowded({ admitMs: 0.1 });
    for (let index = 0; index < 2_000; index++) crowd.connect(a, `device-${index}`);
    const sizes = (await leave(sim, a)).batches.map(({ size }) => size);
    expect(sizes.find((size) => size > 500)).toBe(1_000);
    await sim.stop();
  });

  longTest.each<[string, Crowding]>([
    ["load no member list", { loads: () => false }],
    ["are in many channels without presence", { roomsOf: () => [..."abcdefghij"], loads: () => false }],
    ["load only the list of their small room", {
      roomsOf: (id) => ["room", `room-${id.at(-1)}`],
      loads: (room) => room !== "room",
    }],
  ])("clients that %s move in batches of the usual size", async (_, crowding) => {
    const { sim, a } = await crowded(crowding);
    expect((await leave(sim, a)).batches).toMatchObject([{ size: 1_000 }]);
    await sim.stop();
  });
});
