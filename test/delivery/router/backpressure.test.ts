import { describe, expect, test } from "bun:test";
import { SDK } from "../../../src/protocol/sdk/protocol.ts";
import { SLOW_MS } from "../../../src/delivery/connection/client_memory.ts";
import type { Outbox } from "../../../src/delivery/connection/outbox.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";
import type { Outcome } from "../../../src/lib/outcome.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeCluster, type FakeNode } from "./fake_cluster.ts";

/** The outbox can hold three messages. */
const WAIT = { slowConsumer: "wait", outboxBytesMax: 1_500, sinkBytesMax: 500 } as const;

/** Sends `count` messages of 500 bytes. Each begins with its number. */
function send(node: FakeNode, connectionId: string, count: number, timeoutMs = 5_000): Promise<Outcome[]> {
  const calls = Array.from({ length: count }, async (_, index) => {
    const outcomes = await node.router.deliver([connectionId], `${index} `.padEnd(500, "x"), { timeoutMs });
    return outcomes.get(connectionId) as Outcome;
  });
  return Promise.all(calls);
}

/** Like `send()`, but waits after each message, because a burst is allowed to exceed the outbox's limit. */
async function sendSlowly(cluster: FakeCluster, node: FakeNode, count: number): Promise<Promise<Outcome>[]> {
  const calls: Promise<Outcome>[] = [];
  for (let index = 0; index < count; index++) {
    const call = node.router.deliver(["bob"], `${index} `.padEnd(500, "x"), { timeoutMs: 60_000 });
    calls.push(call.then((outcomes) => outcomes.get("bob") as Outcome));
    await cluster.clock.advance(SLOW_MS);
  }
  return calls;
}

function numbers(received: readonly unknown[]): number[] {
  return received.map((data) => parseInt(String(data), 10));
}

describe("messages to a slow client under the policy `wait`", () => {
  test.each([["another node", 1], ["this node", 0]])(
    "a slow client on %s gets all messages in order, as fast as it reads",
    async (_, owner) => {
      const cluster = new FakeCluster(2, { outbox: WAIT });
      const [a, b] = [cluster.node(0), cluster.node(owner)];
      const sink = b.connect("bob", 50);
      await cluster.clock.advance(5);
      const outcomes = await cluster.run(send(a, "bob", 100));
      expect(new Set(outcomes)).toEqual(new Set(["delivered"]));
      expect(numbers(sink.received)).toEqual(Array.from({ length: 100 }, (_, index) => index));
      expect(cluster.idle).toBe(true);
    },
  );

  test("messages end with the outcome `timeout` or `backpressure` if a slow client has not received them by the deadline", async () => {
    const cluster = new FakeCluster(2, { outbox: WAIT });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const began = cluster.clock.now();
    const outcomes = await cluster.run(send(a, "bob", 6, 300));
    expect(cluster.clock.now() - began).toBeLessThanOrEqual(305);
    expect(outcomes).toEqual([
      "timeout",
      "timeout",
      "timeout",
      "backpressure",
      "backpressure",
      "backpressure",
    ]);
    expect(cluster.idle).toBe(true);
    sink.bytesPerMs = 500;
    expect(await cluster.run(send(a, "bob", 1))).toEqual(["delivered"]);
    expect(numbers(sink.received)).toEqual([0, 0]);
  });

  test("the router does not leak outbox listeners when messages to a slow client time out", async () => {
    const cluster = new FakeCluster(1, { outbox: WAIT });
    const a = cluster.node(0);
    a.connect("bob", 0);
    const outbox = a.outbox("bob") as Outbox;
    let listeners = 0;
    const whenWritable = outbox.whenWritable.bind(outbox);
    outbox.whenWritable = (listener) => {
      listeners++;
      whenWritable(listener);
    };
    for (let round = 0; round < 5; round++) await cluster.run(send(a, "bob", 4, 10));
    expect(listeners).toBe(1);
  });

  test("a slow client does not delay messages to other clients of its node", async () => {
    const cluster = new FakeCluster(2, { outbox: WAIT });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    b.connect("slow", 0);
    b.connect("fast");
    await cluster.clock.advance(5);
    const slow = send(a, "slow", 10, 1_000);
    const began = cluster.clock.now();
    expect(await cluster.run(send(a, "fast", 10))).toEqual(Array<Outcome>(10).fill("delivered"));
    expect(cluster.clock.now() - began).toBeLessThanOrEqual(2);
    await cluster.run(slow);
  });

  test("all messages arrive in order even if the client's outbox fills and drains while further messages are in flight", async () => {
    const cluster = new FakeCluster(2, { outbox: WAIT });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 300);
    await cluster.clock.advance(5);
    cluster.network.delayMs = () => 20;
    const calls: Promise<boolean>[] = [];
    for (let index = 0; index < 100; index++) {
      calls.push(a.router.routeMessage("bob", `${index} `.padEnd(500)));
      await cluster.clock.advance(1);
    }
    expect(new Set(await cluster.run(Promise.all(calls)))).toEqual(new Set([true]));
    expect(numbers(sink.received)).toEqual(Array.from({ length: 100 }, (_, index) => index));
    expect(cluster.idle).toBe(true);
  });

  test("a message that times out while queued at the client's node does not block the next message", async () => {
    const cluster = new FakeCluster(2, { outbox: WAIT });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const earlier = send(b, "bob", 3);
    cluster.network.delayMs = () => 20;
    const givenUp = a.router.routeMessage("bob", "1", { timeoutMs: 10 });
    await cluster.clock.advance(5);
    const next = a.router.routeMessage("bob", "2");
    // The first message has arrived at the client's node, the second has not.
    await cluster.clock.advance(16);
    sink.bytesPerMs = 1_000_000;
    expect(await cluster.run(Promise.all([givenUp, next]))).toEqual([false, true]);
    expect(await cluster.run(earlier)).toEqual(["delivered", "delivered", "delivered"]);
    expect(sink.received.at(-1)).toBe("2");
    expect(cluster.idle).toBe(true);
  });

  test("messages from several nodes all arrive, and those of one node arrive in order", async () => {
    const cluster = new FakeCluster(4, { outbox: WAIT });
    const owner = cluster.node(3);
    const sink = owner.connect("bob", 100);
    await cluster.clock.advance(5);
    const callers = [0, 1, 2].map((index) => cluster.node(index));
    const calls = callers.flatMap(({ router, nodeId }) =>
      Array.from({ length: 30 }, (_, index) => router.routeMessage("bob", `${index} ${nodeId}`.padEnd(500)))
    );
    expect(new Set(await cluster.run(Promise.all(calls)))).toEqual(new Set([true]));
    for (const { nodeId } of callers) {
      const own = sink.received.filter((data) => String(data).includes(nodeId));
      expect(numbers(own)).toEqual(Array.from({ length: 30 }, (_, index) => index));
    }
    expect(cluster.idle).toBe(true);
  });

  test("messages queued for a disconnected client are delivered only if the client reconnects", async () => {
    const cluster = new FakeCluster(3, { outbox: WAIT });
    const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    b.connect("bob", 0);
    b.connect("carol", 0);
    await cluster.clock.advance(5);
    const gone = send(a, "bob", 6);
    const moved = send(a, "carol", 6);
    await cluster.clock.advance(20);
    b.disconnect("bob");
    b.disconnect("carol");
    const sink = c.connect("carol", 100);
    expect(await cluster.run(gone)).toEqual([
      "closed",
      "closed",
      "closed",
      "not-found",
      "not-found",
      "not-found",
    ]);
    expect(await cluster.run(moved)).toEqual([
      "closed",
      "closed",
      "closed",
      "delivered",
      "delivered",
      "delivered",
    ]);
    expect(numbers(sink.received)).toEqual([3, 4, 5]);
    expect(cluster.idle).toBe(true);
  });
});

describe("messages to a slow client under the other policies", () => {
  test("the policy `drop` refuses new messages with the outcome `backpressure` and delivers all messages that it has accepted", async () => {
    const cluster = new FakeCluster(2, { outbox: { ...WAIT, slowConsumer: "drop" } });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const calls = await sendSlowly(cluster, a, 8);
    sink.bytesPerMs = 50;
    const outcomes = await cluster.run(Promise.all(calls));
    // Three messages fill the outbox, and three more may wait behind them.
    expect(outcomes).toEqual([...Array(6).fill("delivered"), "backpressure", "backpressure"]);
    expect(numbers(sink.received)).toEqual([0, 1, 2, 3, 4, 5]);
  });

  test("the policy `close` closes the connection with 4008, and all unsent messages end with the outcome `closed`", async () => {
    const cluster = new FakeCluster(2, { outbox: { ...WAIT, slowConsumer: "close" } });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const outcomes = await sendSlowly(cluster, a, 7);
    await cluster.clock.advance(5);
    expect(sink.closedWith?.code).toBe(4008);
    b.disconnect("bob");
    expect(await cluster.run(Promise.all(outcomes))).toEqual(Array<Outcome>(7).fill("closed"));
    expect(b.outboxes.counters.queuedBytes).toBe(0);
  });
});

describe("a full lane to another node", () => {
  test("messages that had to wait for a full lane arrive in order", async () => {
    const cluster = new FakeCluster(2);
    cluster.network.laneBytes = 3_000;
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const ids = Array.from({ length: 20 }, (_, index) => `b${index}`);
    const sinks = ids.map((id) => b.connect(id));
    await cluster.clock.advance(5);
    const calls = Array.from({ length: 50 }, (_, index) => a.router.deliver(ids, `${index} `.padEnd(1_000)));
    for (const outcomes of await cluster.run(Promise.all(calls))) {
      expect(new Set(outcomes.values())).toEqual(new Set(["delivered"]));
    }
    for (const sink of sinks) {
      expect(numbers(sink.received)).toEqual(Array.from({ length: 50 }, (_, index) => index));
    }
    expect(a.sessionWith(b).sentFrames[MESSAGES]).toBe(50);
    expect(cluster.idle).toBe(true);
  });

  test("the replies of clients wait for a full lane, up to `waitingBytesMax`", async () => {
    const cluster = new FakeCluster(2, { router: { waitingBytesMax: 25_000 } });
    cluster.network.laneBytes = 3_000;
    const [a, b] = [cluster.node(0), cluster.node(1)];
    Object.assign(b.connect("bob"), { protocol: SDK });
    await cluster.clock.advance(5);
    // The second round shows that the first one has released its bytes.
    for (const numbers of [[1, 2, 3, 4], [5, 6, 7, 8]]) {
      const outcomes = Promise.all(numbers.map(() => codeOf(a.router.request("bob", "?"))));
      await cluster.clock.advance(5);
      for (const number of numbers) {
        b.router.replied(b.outbox("bob") as Outbox, { kind: "reply", number, data: "x".repeat(10_000) });
      }
      expect(await cluster.run(outcomes)).toEqual(["resolved", "resolved", "resolved", "backpressure"]);
    }
  });

  test("a client's reply does not overtake the replies that wait for the lane", async () => {
    const cluster = new FakeCluster(2);
    cluster.network.laneBytes = 3_000;
    const [a, b] = [cluster.node(0), cluster.node(1)];
    Object.assign(b.connect("bob"), { protocol: SDK });
    await cluster.clock.advance(5);
    const lengths = [2_000, 1_500, 10];
    const arrived: number[] = [];
    const requests = lengths.map(async () => arrived.push((await a.router.request("bob", "?")).length));
    await cluster.clock.advance(5);
    for (const [index, length] of lengths.entries()) {
      const data = "x".repeat(length);
      b.router.replied(b.outbox("bob") as Outbox, { kind: "reply", number: index + 1, data });
    }
    await cluster.run(Promise.all(requests));
    expect(arrived).toEqual(lengths);
  });

  test("replies that were waiting when the session ended do not keep unsent messages from being retried", async () => {
    const cluster = new FakeCluster(2, { router: { waitingBytesMax: 25_000 } });
    cluster.network.laneBytes = 3_000;
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const names = ["alice", "amy"];
    for (const name of names) a.connect(name);
    Object.assign(b.connect("bob"), { protocol: SDK });
    await cluster.clock.advance(5);
    const requests = Promise.all([1, 2].map(() => codeOf(a.router.request("bob", "?"))));
    await cluster.clock.advance(5);
    for (const number of [1, 2]) {
      b.router.replied(b.outbox("bob") as Outbox, { kind: "reply", number, data: "x".repeat(20_000) });
    }
    const outcomes = b.router.deliver(names, new Uint8Array(3_000));
    cluster.network.end(b.sessionWith(a), "fault", 0);
    for (const name of names) b.connect(name);
    expect([...(await cluster.run(outcomes)).values()]).toEqual(["delivered", "delivered"]);
    await cluster.run(requests);
  });

  test("once the waiting messages fill `waitingBytesMax`, further messages end at once with the outcome `backpressure`", async () => {
    const cluster = new FakeCluster(3, { router: { waitingBytesMax: 10_000 } });
    cluster.network.laneBytes = 1_000;
    cluster.network.delayMs = () => 100;
    const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    b.connect("bob");
    c.connect("carol");
    await cluster.clock.advance(200);
    const calls = Array.from({ length: 20 }, () => a.router.deliver(["bob"], new Uint8Array(1_000)));
    const atOnce = await cluster.run(Promise.all(calls.slice(8)));
    expect(new Set(atOnce.map((outcomes) => outcomes.get("bob") as string))).toEqual(
      new Set(["backpressure"]),
    );
    expect(await cluster.run(a.router.routeMessage("carol", "not delayed by that"))).toBe(true);
    const waited = await cluster.run(Promise.all(calls.slice(0, 8)));
    expect(new Set(waited.map((outcomes) => outcomes.get("bob") as string))).toEqual(new Set(["delivered"]));
  });

  test("a message that has not been sent by its deadline gets the outcome `backpressure`, and is never sent afterwards", async () => {
    const cluster = new FakeCluster(2);
    cluster.network.laneBytes = 1_000;
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob");
    await cluster.clock.advance(5);
    cluster.network.delayMs = () => 500;
    const calls = [0, 1, 2].map(() => a.router.deliver(["bob"], new Uint8Array(1_000), { timeoutMs: 200 }));
    const outcomes = await cluster.run(Promise.all(calls));
    expect(outcomes.map((each) => each.get("bob") as string)).toEqual([
      "timeout",
      "backpressure",
      "backpressure",
    ]);
    await cluster.clock.advance(5_000);
    expect(sink.received.length).toBe(1);
    expect(cluster.idle).toBe(true);
  });
});
