import { describe, expect, test } from "bun:test";
import { type ClusterOptions, silentLogger } from "../../../mod.ts";
import { Attendance } from "../../../src/delivery/channel/presence/attendance.ts";
import { MemberLists } from "../../../src/delivery/channel/member_lists.ts";
import { MemberQueries, type PageQuery } from "../../../src/delivery/channel/member_queries.ts";
import { withParsedInfo } from "../../../src/delivery/channel/stored_member.ts";
import type { StoredMember } from "../../../src/protocol/members.ts";
import { decodeToClient, KIND } from "../../../src/protocol/sdk/frames.ts";
import { encodeReply } from "../../../src/protocol/relayed.ts";
import type { Member } from "../../../src/protocol/values.ts";
import { QUESTIONS_MAX } from "../../../src/delivery/directory/options.ts";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { utf8Length } from "../../../src/lib/codec/utf8_length.ts";
import { TimeShare } from "../../../src/lib/load/time_share.ts";
import { ROUTER_DEFAULTS } from "../../../src/delivery/router/contract.ts";
import { SDK } from "../../../src/protocol/sdk/protocol.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { longTest } from "../../support/long_test.ts";
import { withIndex } from "../../support/memory_index.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";

interface World extends AsyncDisposable {
  readonly sim: SimCluster;
  readonly a: SimClusterNode;
  readonly b: SimClusterNode;
  readonly c: SimClusterNode;
}

async function world(options: Partial<ClusterOptions> = {}): Promise<World> {
  const sim = new SimCluster(7);
  const [a, b, c] = [
    await sim.node("a", options),
    await sim.node("b", options),
    await sim.node("c", options),
  ];
  await sim.whole();
  await sim.clock.runUntil(() => [a, b, c].every(({ cluster }) => cluster.ready), 10_000);
  return { sim, a, b, c, [Symbol.asyncDispose]: () => sim.stop() };
}

const ROOMS = { channels: { "room:*": { presence: true } } };

/** What `MemberLists` and `MemberQueries` need from their node. */
function listContext(clock: Clock) {
  return { links: { nodeId: "a" }, clock, joined: () => Promise.resolve(undefined) };
}

describe("channels", () => {
  test("a publication reaches all subscribed connections on all nodes, and nobody else", async () => {
    await using it = await world();
    const { sim, a, b, c } = it;
    const [alice, bob, eve] = [a.connect("alice"), b.connect("bob"), b.connect("eve")];
    const room = c.cluster.channel("news");
    await sim.settle(Promise.all([room.add("alice"), room.add("bob")]));
    expect(await sim.settle(a.cluster.channel("news").publish("hi"))).toEqual({ connections: 2, unknown: 0 });
    expect([alice.received, bob.received, eve.received]).toEqual([["hi"], ["hi"], []]);
    const bytes = new Uint8Array([1, 2]);
    expect(await sim.settle(room.publish(bytes, { except: "bob" }))).toEqual({ connections: 1, unknown: 0 });
    expect([alice.received, bob.received]).toEqual([["hi", bytes], ["hi"]]);
  });

  test("the application may reuse its buffer right after calling publish() or broadcast()", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const bob = b.connect("bob");
    await sim.settle(a.cluster.channel("news").add("bob"));
    const bytes = new Uint8Array([1]);
    const published = a.cluster.channel("news").publish(bytes);
    bytes[0] = 2;
    const broadcast = a.cluster.broadcast(bytes);
    bytes[0] = 3;
    await sim.settle(Promise.all([published, broadcast]));
    expect(bob.received).toEqual([new Uint8Array([1]), new Uint8Array([2])]);
  });

  test("once add() has resolved, the subscriber gets the next publication from another node, even over a slow link", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    sim.hub.setFaults({ latencyMs: 20 });
    const bob = b.connect("bob");
    await sim.settle(
      b.cluster.channel("news").add("bob").then(() => a.cluster.channel("news").publish("hi")),
    );
    expect(bob.received).toEqual(["hi"]);
  });

  test("once add() has resolved, the subscriber gets publications even if its node has just started", async () => {
    await using it = await world();
    const { sim, a } = it;
    sim.hub.setFaults({ latencyMs: 20 });
    const d = await sim.node("d");
    d.connect("dan");
    await sim.settle(d.cluster.channel("news").add("dan"));
    expect(await sim.settle(a.cluster.channel("news").publish("hi"))).toEqual({ connections: 1, unknown: 0 });
  });

  longTest(
    "add() in a channel without presence does not wait until a new node has received all members",
    async () => {
      const sim = new SimCluster(7);
      sim.hub.setFaults({ latencyMs: 10 });
      const a = await sim.node("a", ROOMS);
      await sim.clock.runUntil(() => a.cluster.ready);
      a.connect("alice");
      for (let index = 0; index < 3_000; index++) {
        a.connect(`${index}`);
        await a.cluster.channel("room:1").add(`${index}`, { info: "i".repeat(1_000) });
      }
      const b = await sim.node("b", ROOMS);
      await sim.clock.runUntil(() => a.events.includes("up b"));
      // By then, the snapshot of the members has filled the control lane.
      await sim.clock.advance(37);
      await sim.settle(a.cluster.channel("news").add("alice"));
      const addedAt = sim.clock.now();
      await sim.clock.runUntil(() => b.cluster.ready);
      expect(sim.clock.now() - addedAt).toBeGreaterThan(100);
      await sim.stop();
    },
  );

  longTest("add() resolves while a peer keeps 7,000 publications in flight", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("bob");
    b.cluster.channel("prices").on("message", () => {});
    sim.hub.setFaults({ latencyMs: 20 });
    await sim.clock.advance(100);
    const publishers = Array.from({ length: 7_000 }, async () => {
      for (let count = 0; count < 5; count++) await a.cluster.channel("prices").publish("1");
    });
    await sim.clock.advance(70);
    const start = sim.clock.now();
    await sim.settle(b.cluster.channel("news").add("bob"));
    const waitedMs = sim.clock.now() - start;
    await sim.settle(Promise.all(publishers));
    expect(waitedMs).toBeLessThan(100);
  });

  longTest("10,000 members that are removed one after another leave at once on the other nodes", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    const room = a.cluster.channel("room:1");
    const ids = Array.from({ length: 10_000 }, (_, index) => `${index}`);
    for (const id of ids) a.connect(id);
    await sim.settle(Promise.all(ids.map((id) => room.add(id))));
    for (const id of ids) await room.remove(id);
    await sim.clock.advance(100);
    expect((await sim.settle(b.cluster.channel("room:1").members())).length).toBe(0);
  });

  /** Makes `count` changes of 1 KB each to the table of members. */
  function changeInfo({ cluster }: SimClusterNode, connectionId: string, count: number): void {
    for (let index = 0; index < count; index++) {
      void cluster.channel("room:1").add(connectionId, { info: `${index}`.padEnd(1_000) });
    }
  }

  longTest(
    "a peer learns of a new user even while members change faster than the link can carry",
    async () => {
      const sim = new SimCluster(1);
      const [a, b] = [await sim.node("a", ROOMS), await sim.node("b", ROOMS)];
      await sim.clock.runUntil(() => a.cluster.ready && b.cluster.ready);
      sim.hub.setFaults({ latencyMs: 40 });
      a.connect("eve");
      changeInfo(a, "eve", 6_000);
      await sim.clock.advance(100);
      a.connect("tab", undefined, { userId: "ann" });
      await sim.clock.advance(500);
      expect(await sim.settle(b.cluster.user("ann").publish("hi"))).toEqual({ connections: 1, unknown: 0 });
      expect(b.cluster.getConnectionNodeId("tab")).toBe("a");
      await sim.stop();
    },
  );

  longTest("add() does not wait until a peer has received the later changes of other members", async () => {
    const sim = new SimCluster(1);
    const [a, b] = [await sim.node("a", ROOMS), await sim.node("b", ROOMS)];
    await sim.clock.runUntil(() => a.cluster.ready && b.cluster.ready);
    sim.hub.setFaults({ latencyMs: 40 });
    a.connect("ann");
    a.connect("eve");
    changeInfo(a, "eve", 500);
    const added = a.cluster.channel("room:2").add("ann");
    await sim.clock.advance(1);
    changeInfo(a, "eve", 5_000);
    expect(await sim.settle(codeOf(added), 500)).toBe("resolved");
    expect(await sim.settle(b.cluster.channel("room:2").members())).toMatchObject([{ connectionId: "ann" }]);
    await sim.stop();
  });

  test("publish() on a starting node reports `unknown` if a peer is lost before the node has joined", async () => {
    await using it = await world();
    const { sim, a } = it;
    const alice = a.connect("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    // Node d keeps joining, because it cannot reach node c.
    sim.hub.partition([["c"]]);
    const d = await sim.node("d", { peerTimeoutMs: 3_000 });
    await sim.clock.advance(100);
    const published = d.cluster.channel("news").publish("hi");
    sim.hub.partition([["a"], ["c"]]);
    expect(await sim.settle(published)).toEqual({ connections: 0, unknown: 1 });
    expect(alice.received).toEqual([]);
  });

  test.each([["busy", 0, 1_000], ["suspect", 3_000, 500]])(
    "a new node waits for a %s peer that its transport discovers late, as a broker does",
    async (_, silentMs, delayMs) => {
      await using it = await world();
      const { sim, b } = it;
      b.connect("bob");
      await sim.settle(b.cluster.channel("news").add("bob"));
      b.clock.pause();
      await sim.clock.advance(silentMs);
      sim.hub.cut("b", "d");
      sim.clock.timer(delayMs, () => {
        b.clock.resume();
        sim.hub.heal();
      });
      const d = await sim.node("d");
      d.connect("dan");
      const published = d.cluster.channel("news").publish("from d");
      await sim.settle(d.cluster.channel("sport").add("dan"));
      const reachedOne = { connections: 1, unknown: 0 };
      expect(await sim.settle(b.cluster.channel("sport").publish("from b"))).toEqual(reachedOne);
      expect(await sim.settle(published)).toEqual(reachedOne);
    },
  );

  test("a new node stops waiting for a peer that leaves before the transport has discovered it", async () => {
    await using it = await world();
    const { sim, b } = it;
    sim.hub.cut("b", "d");
    const d = await sim.node("d");
    await sim.clock.advance(100);
    expect(d.cluster.ready).toBe(false);
    await sim.settle(b.cluster.shutdown());
    await sim.clock.runUntil(() => d.cluster.ready, 100);
  });

  test("a publication in a channel without subscribers reaches nobody", async () => {
    await using it = await world();
    const { sim, a } = it;
    expect(await sim.settle(a.cluster.channel("void").publish("x"))).toEqual({ connections: 0, unknown: 0 });
    expect(await sim.settle(a.cluster.channel("void").members())).toEqual([]);
  });

  test("a publication waits while `clientBytesMax` is used up, and then reaches each subscriber exactly once", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a, b } = it;
    const names = Array.from({ length: 20 }, (_, index) => `client-${index}`);
    const clients = names.map((name) => b.connect(name, 10_000));
    const late = b.connect("late", 10_000);
    const room = b.cluster.channel("news");
    await sim.settle(Promise.all(names.map((name) => room.add(name))));
    const texts = ["1", "2"].map((text) => text.repeat(20_000));
    const published = Promise.all(texts.map((text) => a.cluster.channel("news").publish(text)));
    await sim.clock.runUntil(() => clients[0]?.bufferedBytes !== 0, 1_000);
    expect(clients.at(-1)?.bufferedBytes).toBe(0);
    const adding = room.add("late");
    expect(await sim.settle(published)).toEqual([{ connections: 20, unknown: 0 }, {
      connections: 21,
      unknown: 0,
    }]);
    await sim.settle(adding);
    await sim.clock.advance(1_000);
    expect(clients.map(({ received }) => received)).toEqual(clients.map(() => texts));
    expect(late.received).toEqual(texts.slice(1));
  });

  test("a publication to subscribers that never read leaves memory for a direct message to another client", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a } = it;
    const room = a.cluster.channel("news");
    for (let index = 0; index < 20; index++) {
      a.connect(`stalled-${index}`, 0);
      await sim.settle(room.add(`stalled-${index}`));
    }
    a.connect("bob");
    const text = "x".repeat(10_000);
    const published = room.publish(text);
    await sim.clock.advance(100);
    expect((await sim.settle(a.cluster.deliver(["bob"], text))).get("bob")).toBe("delivered");
    await sim.settle(published);
  });

  test("a short publication does not wait while direct messages use the memory reserve", async () => {
    await using it = await world({ clientBytesMax: 1_048_576 });
    const { sim, a } = it;
    const room = a.cluster.channel("news");
    a.connect("alice", 1_000);
    const bob = a.connect("bob");
    await sim.settle(Promise.all([room.add("alice"), room.add("bob")]));
    const delivered = a.cluster.deliver(["alice"], "x".repeat(480_000));
    const text = "x".repeat(5_000);
    const published = room.publish(text);
    // Together, these publications exceed their share of the reserve, so each must give its memory back.
    for (let count = 0; count < 10; count++) {
      void room.publish(text, { except: "alice" });
      await sim.clock.advance(1);
    }
    expect(bob.received.length).toBe(11);
    expect(await sim.settle(published)).toEqual({ connections: 2, unknown: 0 });
    await sim.settle(delivered);
  });

  test("if publish() counts a subscriber as reached, the subscriber gets the message even after stalling for ten seconds", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const bob = b.connect("bob", 0);
    const room = a.cluster.channel("news");
    await sim.settle(room.add("bob"));
    for (const text of ["x".repeat(300_000), "waits in the outbox"]) {
      expect(await sim.settle(room.publish(text))).toEqual({ connections: 1, unknown: 0 });
    }
    await sim.clock.advance(10_000);
    bob.bytesPerMs = Infinity;
    await sim.clock.advance(10);
    expect([bob.received.length, bob.closedWith]).toEqual([2, undefined]);
  });

  test("a slow SDK client learns of its removal from a channel even while the node drops messages to it", async () => {
    await using it = await world({ slowConsumer: "drop" });
    const { sim, a } = it;
    const bob = a.connectSdk("bob", 0);
    const room = a.cluster.channel("news");
    await sim.settle(room.add("bob"));
    while ((await sim.settle(room.publish("x".repeat(100_000)))).connections > 0) await sim.clock.advance(1);
    await sim.settle(room.remove("bob"));
    bob.bytesPerMs = Infinity;
    await sim.clock.advance(10);
    expect(bob.received.at(-1)?.[0]).toBe(KIND.removed);
  });

  longTest(
    "publish() counts a node as `unknown` if the node drops the publication because too many publications are waiting for memory",
    async () => {
      await using it = await world({ clientBytesMax: 262_144 });
      const { sim, a, b } = it;
      const names = Array.from({ length: 4 }, (_, index) => `client-${index}`);
      for (const name of names) b.connect(name, 10_000);
      await sim.settle(Promise.all(names.map((name) => b.cluster.channel("news").add(name))));
      for (const { cluster } of [a, b]) {
        const startedAt = sim.clock.now();
        const published = Array.from(
          { length: 120 },
          () => cluster.channel("news").publish("x".repeat(100_000)),
        );
        expect((await sim.settle(Promise.all(published))).at(-1)).toEqual({ connections: 0, unknown: 1 });
        expect(sim.clock.now() - startedAt).toBeLessThan(5_000);
      }
    },
  );

  test("even empty publications count towards the size limit of the publication queue", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a } = it;
    const room = a.cluster.channel("news");
    for (const name of ["alice", "bob"]) {
      a.connect(name, 10_000);
      await sim.settle(room.add(name));
    }
    // The first publication uses up the memory for clients (`clientBytesMax`). The second one has to wait,
    // and fills all but 10 kB of the queue.
    const lengths = [100_000, ROUTER_DEFAULTS.waitingBytesMax - 10_000, ...Array(100).fill(0)];
    const published = lengths.map((length) => room.publish(new Uint8Array(length)));
    expect((await sim.settle(Promise.all(published))).at(-1)).toEqual({ connections: 0, unknown: 1 });
  });

  test("a short publication that is queued does not retain the whole packet in which it arrived", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a, b } = it;
    const [alice] = [b.connect("alice", 1_000), b.connect("bob", 1_000)];
    await sim.settle(Promise.all(["alice", "bob"].map((name) => b.cluster.channel("news").add(name))));
    void b.cluster.channel("news").publish("x".repeat(100_000));
    const room = a.cluster.channel("news");
    await sim.settle(Promise.all([room.publish(new Uint8Array(2)), room.publish("x".repeat(50_000))]));
    await sim.clock.runUntil(() => alice.received.length > 1, 1_000);
    expect((alice.received[1] as Bytes).buffer.byteLength).toBeLessThan(1_000);
  });

  test("publish() counts a node as `unknown` if the node is still waiting for memory at the deadline", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a } = it;
    const room = a.cluster.channel("news");
    for (const name of ["alice", "bob"]) {
      a.connect(name, 0);
      await sim.settle(room.add(name));
    }
    const published = room.publish("x".repeat(100_000), { timeoutMs: 100 });
    expect(await sim.settle(published)).toEqual({ connections: 1, unknown: 1 });
  });

  test("publish() does not wait for a node whose `messageBytesMax` is too small, and counts that node as `unknown`", async () => {
    await using it = await world();
    const { sim, a } = it;
    const d = await sim.node("d", { messageBytesMax: 100_000 });
    d.connect("dan");
    await sim.settle(d.cluster.channel("news").add("dan"));
    const startedAt = sim.clock.now();
    const published = a.cluster.channel("news").publish("x".repeat(100_001));
    expect(await sim.settle(published)).toEqual({ connections: 0, unknown: 1 });
    expect(sim.clock.now() - startedAt).toBeLessThan(1_000);
  });

  test.each(["drop", "wait"] as const)(
    "with slowConsumer %s, a full outbox does not grow, and publish() counts its node as `unknown`",
    async (slowConsumer) => {
      await using it = await world({ slowConsumer });
      const { sim, a, b } = it;
      b.connect("alice");
      b.connect("bob", 0);
      const room = a.cluster.channel("news");
      await sim.settle(Promise.all([room.add("alice"), room.add("bob")]));
      for (let count = 0; count < 30; count++) {
        await sim.settle(room.publish("x".repeat(100_000)));
        await sim.clock.advance(1_000);
      }
      // 11 publications fill the queue, and 11 more may wait behind them.
      expect(b.cluster.stats().queuedBytes).toBe(2_200_000);
      expect(await sim.settle(room.publish("x"))).toEqual({ connections: 1, unknown: 1 });
    },
  );

  test.each(["close", "drop", "wait"] as const)(
    "with slowConsumer %s, a fast subscriber gets a burst of publications that exceeds outboxBytesMax",
    async (slowConsumer) => {
      await using it = await world({ slowConsumer, outboxBytesMax: 1_000 });
      const { sim, a } = it;
      const bob = a.connect("bob", 1_000_000);
      const room = a.cluster.channel("news");
      await sim.settle(room.add("bob"));
      await sim.settle(Promise.all(Array.from({ length: 20 }, () => room.publish("x".repeat(200)))));
      await sim.clock.advance(10);
      expect(bob.received).toHaveLength(20);
    },
  );

  test("with slowConsumer wait, a fast subscriber gets a burst of publications between direct messages", async () => {
    await using it = await world({ slowConsumer: "wait", outboxBytesMax: 1_000 });
    const { sim, a } = it;
    const bob = a.connect("bob", 1_000_000);
    const room = a.cluster.channel("news");
    await sim.settle(room.add("bob"));
    const sent: Promise<unknown>[] = [];
    for (let count = 0; count < 10; count++) {
      await room.publish("x");
      sent.push(a.cluster.routeMessage("bob", "x".repeat(400)));
    }
    await sim.settle(Promise.all(sent));
    await sim.clock.advance(10);
    expect(bob.received).toHaveLength(20);
  });

  test.each(["close", "drop", "wait"] as const)(
    "with slowConsumer %s, a fast subscriber gets a burst of joins that exceeds outboxBytesMax",
    async (slowConsumer) => {
      await using it = await world({ ...ROOMS, slowConsumer, outboxBytesMax: 1_000 });
      const { sim, a } = it;
      const bob = a.connectSdk("bob", 1_000_000);
      await sim.settle(a.cluster.node.connections.of("bob", bob).subscribe("room:1", { presence: true }));
      await sim.clock.advance(10);
      const before = bob.received.length;
      const names = Array.from({ length: 20 }, (_, index) => `visitor-${index}`);
      for (const name of names) a.connect(name);
      await sim.settle(Promise.all(names.map((name) => a.cluster.channel("room:1").add(name))));
      await sim.clock.advance(10);
      expect(bob.received.slice(before).map((frame) => frame[0])).toEqual(names.map(() => KIND.presence));
    },
  );

  test.each(["close", "drop", "wait"] as const)(
    "with slowConsumer %s, a fast client gets a burst of long replies, such as member lists",
    async (slowConsumer) => {
      await using it = await world({ slowConsumer, outboxBytesMax: 10_000 });
      const { sim, a } = it;
      const bob = a.connectSdk("bob", 1_000_000);
      const replies = [1, 2, 3, 4].map((number) => encodeReply(number, "x".repeat(6_000)));
      await sim.settle(
        Promise.all(
          replies.map((reply) => a.cluster.node.connections.of("bob", bob).reply(Promise.resolve(reply))),
        ),
      );
      await sim.clock.advance(10);
      expect(bob.received.map(({ length }) => length)).toEqual(replies.map(({ length }) => length));
    },
  );

  test("a fast client stays connected when many of its requests fail at once", async () => {
    await using it = await world({ outboxBytesMax: 1_000 });
    const { sim, a } = it;
    const bob = a.connectSdk("bob", 1_000_000);
    const error = new FlotillaError("handler-failed", "the database is down");
    const replies = Array.from({ length: 20 }, (_, number) => Promise.resolve(encodeReply(number, error)));
    await sim.settle(
      Promise.all(replies.map((reply) => a.cluster.node.connections.of("bob", bob).reply(reply))),
    );
    await sim.clock.advance(10);
    expect([bob.closedWith, bob.received.length]).toEqual([undefined, 20]);
  });

  test.each([["joins", 0, 2], ["a partition", 1, 0]] as const)(
    "an SDK client whose outbox was full during %s later gets %i `missed` frames and %i events",
    async (event, missed, events) => {
      await using it = await world({ ...ROOMS, slowConsumer: "wait" });
      const { sim, a } = it;
      const bob = a.connectSdk("bob", 0);
      const room = a.cluster.channel("room:1");
      await sim.settle(a.cluster.node.connections.of("bob", bob).subscribe("room:1", { presence: true }));
      while ((await sim.settle(room.publish("x".repeat(100_000)))).connections > 0) {
        await sim.clock.advance(1);
      }
      if (event === "joins") {
        for (const name of ["alice", "eve"]) {
          a.connect(name);
          await sim.settle(room.add(name));
        }
      } else {
        sim.hub.block("b", "a");
        await sim.clock.runUntil(() => a.events.includes("down b timeout"), 60_000);
        sim.hub.heal();
        await sim.whole();
      }
      bob.bytesPerMs = Infinity;
      await sim.clock.advance(10);
      expect(bob.received.filter((frame) => frame[0] === KIND.missed)).toHaveLength(missed);
      expect(bob.received.filter((frame) => frame[0] === KIND.presence)).toHaveLength(events);
    },
  );

  test("a connection gets no more publications after its removal from the channel", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const bob = b.connect("bob");
    const room = a.cluster.channel("news");
    await sim.settle(room.add("bob"));
    expect(await sim.settle(room.remove("bob"))).toBe(true);
    expect(await sim.settle(room.remove("bob"))).toBe(false);
    expect(await sim.settle(room.remove("nobody"))).toBe(false);
    await sim.settle(room.publish("late"));
    expect(bob.received).toEqual([]);
  });

  test("only nodes with subscribers are asked to pass on a publication", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("bob");
    await sim.settle(a.cluster.channel("news").add("bob"));
    await sim.clock.advance(3_000);
    const before = a.cluster.stats().links.packetsSent;
    for (let round = 0; round < 50; round++) await sim.settle(a.cluster.channel("empty").publish("x"));
    expect(a.cluster.stats().links.packetsSent - before).toBeLessThan(10);
  });

  test("server-side listeners receive publications from any node, along with the publisher's id", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const heard: unknown[] = [];
    const stop = b.cluster.channel("news").on(
      "message",
      (data, info) => heard.push([data, info.connectionId]),
    );
    await sim.clock.advance(100);
    await sim.settle(a.cluster.channel("news").publish("one"));
    await sim.settle(b.cluster.channel("news").publish(new Uint8Array([2])));
    stop();
    await sim.settle(a.cluster.channel("news").publish("three"));
    expect(heard).toEqual([["one", null], [new Uint8Array([2]), null]]);
  });

  test("removing a listener twice does not affect listeners that were added later", async () => {
    await using it = await world();
    const { sim, a } = it;
    const room = a.cluster.channel("news");
    const heard: unknown[] = [];
    const stop = room.on("message", () => {});
    stop();
    room.on("message", (data) => heard.push(data));
    stop();
    await sim.settle(room.publish("x"));
    expect(heard).toEqual(["x"]);
  });

  test("a node gets a channel's publications until its last listener is removed", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const heard: unknown[] = [];
    const stops = ["first", "second"].map((name) =>
      b.cluster.channel("news").on("message", (data) => heard.push(`${name} ${data}`))
    );
    for (const [round, stop] of stops.entries()) {
      await sim.clock.advance(2_000);
      await sim.settle(a.cluster.channel("news").publish(String(round)));
      stop();
    }
    expect(heard).toEqual(["first 0", "second 0", "second 1"]);
    await sim.clock.advance(2_000);
    // If node a still sent publications to node b, this partition would make `unknown` 1.
    sim.hub.partition([["b"]]);
    expect(await sim.settle(a.cluster.channel("news").publish("2"))).toEqual({ connections: 0, unknown: 0 });
  });

  test("add() rejects with `not-found` if no node has the connection", async () => {
    await using it = await world();
    const { sim, a } = it;
    expect(await codeOf(sim.settle(a.cluster.channel("news").add("nobody")))).toBe("not-found");
  });

  test("publish() rejects with `invalid-option` if it gets a connectionId instead of its options", async () => {
    await using it = await world();
    for (const target of [it.a.cluster.channel("news"), it.a.cluster.user("ann")]) {
      expect(await codeOf(it.sim.settle(target.publish("hi", "bob" as never)))).toBe("invalid-option");
    }
  });

  test("add() and remove() reject with `invalid-option` if the connectionId is not a string", async () => {
    await using it = await world();
    const news = it.a.cluster.channel("news");
    for (const id of [undefined, null, 42] as never[]) {
      expect(await codeOf(it.sim.settle(news.add(id)))).toBe("invalid-option");
      expect(await codeOf(it.sim.settle(news.remove(id)))).toBe("invalid-option");
    }
  });

  test("a connection can be subscribed to at most connectionChannelsMax channels", async () => {
    await using it = await world({ connectionChannelsMax: 2 });
    const { sim, a, b } = it;
    b.connect("bob");
    const add = (name: string): Promise<string> => codeOf(sim.settle(a.cluster.channel(name).add("bob")));
    expect([await add("1"), await add("2"), await add("3"), await add("2")]).toEqual([
      "resolved",
      "resolved",
      "backpressure",
      "resolved",
    ]);
    await sim.settle(a.cluster.channel("1").remove("bob"));
    expect(await add("3")).toBe("resolved");
  });

  test.each([
    ["an empty text", ""],
    ["a dot", "."],
    ["two dots", ".."],
    ["256 bytes", "x".repeat(256)],
    ["128 characters that take two bytes each", "ö".repeat(128)],
    ["half a character", "\ud800"],
  ])("a channel cannot have the name %s", async (_, name) => {
    await using it = await world();
    expect(() => it.a.cluster.channel(name)).toThrow("1 to 255 bytes of well-formed text");
  });

  test.each([
    ["255 bytes", "x".repeat(255)],
    ["a null character", "\0"],
    ["a null character between letters", "a\0b"],
    ["characters with a meaning in URLs", "room 42/ü?#%"],
    ["a character of several code points", "👩‍👩‍👧"],
    ["a character that changes the direction of text", "\u202e"],
    ["a property of all objects", "constructor"],
    ["the prototype of objects", "__proto__"],
  ])(
    "a channel with presence can have the name %s",
    async (_, name) => {
      await using it = await world({ channels: { "*": { presence: true } } });
      const { sim, a, b, c } = it;
      const bob = b.connect("bob");
      await sim.settle(a.cluster.channel(name).add("bob", { info: 1 }));
      await sim.settle(c.cluster.channel(name).publish("x"));
      expect(bob.received).toEqual(["x"]);
      expect((await sim.settle(c.cluster.channel(name).members())).map(({ connectionId }) => connectionId))
        .toEqual([
          "bob",
        ]);
    },
  );

  test("the info of a member must be JSON of at most 1 KiB", async () => {
    await using it = await world();
    const { sim, a } = it;
    a.connect("alice");
    const add = (info: unknown): Promise<string> =>
      codeOf(sim.settle(a.cluster.channel("x").add("alice", { info })));
    expect(await add("x".repeat(1_022))).toBe("resolved");
    expect(await add("x".repeat(1_023))).toBe("too-large");
    expect(await add("x".repeat(1_000_000))).toBe("too-large");
    expect(await add(() => {})).toBe("invalid-option");
    expect(await add(1n)).toBe("invalid-option");
  });
});

describe("members", () => {
  test.each([["with the option presence", "room:1"], ["without the option presence", "other"]])(
    "in a channel %s, all nodes list the same members",
    async (_, name) => {
      await using it = await world(ROOMS);
      const { sim, a, b, c } = it;
      a.connect("1", Infinity, { userId: "ann" });
      b.connect("2");
      await sim.settle(c.cluster.channel(name).add("1", { info: { name: "Ann" } }));
      await sim.settle(c.cluster.channel(name).add("2"));
      for (const { cluster } of [a, b, c]) {
        const members = await sim.settle(cluster.channel(name).members());
        members.sort((one, two) => one.connectionId < two.connectionId ? -1 : 1);
        expect(members).toMatchObject([
          { connectionId: "1", userId: "ann", info: { name: "Ann" }, nodeId: "a" },
          { connectionId: "2", userId: null, info: null, nodeId: "b" },
        ]);
      }
    },
  );

  test("in a channel without presence, 300 concurrent members() calls all return the complete list", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const names = Array.from({ length: 100 }, (_, index) => `client-${index}`);
    for (const name of names) b.connect(name);
    const room = a.cluster.channel("news");
    await sim.settle(Promise.all(names.map((name) => room.add(name, { info: "x".repeat(1_000) }))));
    const lists = await sim.settle(Promise.all(Array.from({ length: 300 }, () => room.members())));
    expect([...new Set(lists.map(({ length }) => length))]).toEqual([100]);
  });

  test("a burst of member list requests for one channel does not starve a request for another channel", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const ids = Array.from({ length: 100 }, (_, index) => `member-${index}`);
    const sinks = ids.map((id) => a.connect(id));
    const info = "x".repeat(1_000);
    await sim.settle(Promise.all(ids.map((id) => a.cluster.channel("room:large").add(id, { info }))));
    await sim.settle(a.cluster.channel("room:small").members());
    const answered: string[] = [];
    const ask = (id: string, sink: FakeSink, name: string): Promise<unknown> =>
      a.cluster.node.connections.of(id, sink).members(name, new TimeShare(sim.clock), () => {}).then(
        () => answered.push(name),
      );
    const burst = sinks.map((sink, index) => ask(`member-${index}`, sink, "room:large"));
    await sim.settle(Promise.all([...burst, ask("alice", a.connect("alice"), "room:small")]));
    expect(answered.indexOf("room:small")).toBeLessThan(20);
  });

  test("members() includes a newly added connection even while an older members() call is in flight", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    for (const name of ["alice", "ann"]) a.connect(name);
    b.connect("bob");
    const room = a.cluster.channel("news");
    await sim.settle(Promise.all([room.add("alice"), room.add("bob")]));
    sim.hub.setFaults({ latencyMs: 100 });
    const earlier = room.members();
    await sim.clock.advance(10);
    await sim.settle(room.add("ann"));
    const lists = await sim.settle(Promise.all([earlier, room.members()]));
    expect(lists.map(({ length }) => length)).toEqual([2, 3]);
  });

  /** Adds the same clients of `node` to several channels, each with 1 KB of `info`. Returns the channels' names. */
  async function fillChannels(
    node: SimClusterNode,
    { channels, members }: { channels: number; members: number },
  ): Promise<string[]> {
    const ids = Array.from({ length: members }, (_, index) => `client-${index}`);
    for (const id of ids) node.connect(id);
    const rooms = Array.from({ length: channels }, (_, index) => `news-${index}`);
    const info = "x".repeat(1_000);
    await Promise.all(rooms.flatMap((room) => ids.map((id) => node.cluster.channel(room).add(id, { info }))));
    return rooms;
  }

  longTest.each([["fast", Infinity], ["slow", 2_000_000]])(
    "concurrent members() calls for many large channels all return the complete list over a %s link",
    async (_, bytesPerSecond) => {
      await using it = await world();
      const { sim, a, b } = it;
      const rooms = await sim.settle(fillChannels(b, { channels: 150, members: 100 }));
      sim.hub.setFaults({ latencyMs: 2, bytesPerSecond }, "b", "a");
      const count = (room: string) =>
        a.cluster.channel(room).members().then(({ length }) => length, ({ code }) => code);
      expect([...new Set(await sim.settle(Promise.all(rooms.map(count))))]).toEqual([100]);
    },
  );

  test("concurrent members() calls for many medium-sized channels share their round trips", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const rooms = await sim.settle(fillChannels(b, { channels: 60, members: 10 }));
    sim.hub.setFaults({ latencyMs: 50 });
    const startedAt = sim.clock.now();
    const lists = await sim.settle(Promise.all(rooms.map((room) => a.cluster.channel(room).members())));
    expect(lists.flat().length).toBe(600);
    expect(sim.clock.now() - startedAt).toBeLessThan(500);
  });

  test("if a node does not answer, the queries that wait for their turn skip it after one timeout", async () => {
    await using it = await world({ peerTimeoutMs: 60_000 });
    const { sim, a, b } = it;
    b.connect("bob", Infinity, { userId: "bob" });
    await sim.clock.advance(100);
    b.clock.pause();
    const startedAt = sim.clock.now();
    await sim.settle(Promise.all(Array.from({ length: 1_000 }, () => a.cluster.user("bob").connections())));
    expect(Math.round((sim.clock.now() - startedAt) / 1_000)).toBe(5);
    b.clock.resume();
    expect(await sim.settle(a.cluster.user("bob").connections())).toHaveLength(1);
  });

  test("clients share one query for a channel's members, even while the lists of another channel use up each turn", async () => {
    const clock = new SimClock();
    const long = [{ info: JSON.stringify("x".repeat(1_000_000)) }];
    const audiences = {
      presenceOf: (name: string) => name === "busy" ? { members: () => long, count: () => 1 } : undefined,
    };
    // Each query builds a list, which stays in memory until its clients are answered.
    let count = 0;
    const queries = { list: () => (count++, Promise.resolve([])) };
    const context = listContext(clock);
    const lists = new MemberLists(context, audiences as never, queries as never, { flush: () => 0 } as never);
    const ask = (name: string) =>
      Array.from({ length: 10 }, () => lists.forClient(name, {} as never, new TimeShare(clock), () => {}));
    const texts = Promise.all([...ask("busy"), ...ask("room")]);
    await clock.advance(100);
    expect((await texts).slice(10)).toEqual(Array(10).fill("[]"));
    expect(count).toBeLessThan(3);
  });

  test("a node refuses a client's member list above 64 MB, and still yields to the event loop before it encodes the next list", async () => {
    const clock = new SimClock();
    // Each character takes three bytes, so the list has 66 MB.
    const members = [{ info: JSON.stringify("部".repeat(22_000_000)) }];
    let encoded = 0;
    const audiences = { presenceOf: () => ({ count: () => 1, members: () => (encoded++, members) }) };
    const feeds = { flush: () => 0 };
    const lists = new MemberLists(listContext(clock), audiences as never, {} as never, feeds as never);
    const ask = () => codeOf(lists.forClient("room", {} as never, new TimeShare(clock), () => {}));
    const [first, second] = [ask(), ask()];
    expect([await first, encoded]).toEqual(["too-large", 1]);
    await clock.advance(100);
    expect(await second).toBe("too-large");
  });

  /** Resolves with the JSON list that a node sends to a client for the given members. */
  function listForClient(members: readonly StoredMember[]): Promise<string> {
    const audiences = { presenceOf: () => ({ count: () => 1, members: () => members }) };
    const feeds = { flush: () => 0 };
    const clock = new SimClock();
    const lists = new MemberLists(
      listContext(clock),
      audiences as never,
      {} as never,
      feeds as never,
    );
    return lists.forClient("room", {} as never, new TimeShare(clock), () => {});
  }

  function memberWith(info: unknown): StoredMember {
    return { connectionId: "eve", userId: null, info: JSON.stringify(info), nodeId: "a", joinedAt: 0 };
  }

  test.each([0, 1_000, 1_001])("a client's list of %i members is complete", async (length) => {
    const members = Array.from({ length }, (_, at) => memberWith({ at }));
    expect(JSON.parse(await listForClient(members))).toEqual(members.map(withParsedInfo));
  });

  test("a client's member list is refused with `too-large` even if it would exceed the runtime's longest string", async () => {
    const members = Array(2_200_000).fill(memberWith("x".repeat(1_000)));
    expect(await codeOf(listForClient(members))).toBe("too-large");
  });

  longTest("a client's member list of exactly 64 MB is sent, and one more byte is refused", async () => {
    // `listJson()` encodes 1,000 members at a time. It must not stop early after the first 1,000, which nearly fill
    // the list.
    const list = (info: string) => listForClient([memberWith(info), ...Array(1_000).fill(memberWith(null))]);
    const longest = "x".repeat(64_000_000 - (await list("")).length);
    expect((await list(longest)).length).toBe(64_000_000);
    expect(await codeOf(list(`${longest}x`))).toBe("too-large");
  });

  test("if queries for members arrive faster than a node answers, those that have waited for ten seconds are refused", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("bob", Infinity, { userId: "bob" });
    await sim.clock.advance(100);
    sim.hub.setFaults({ latencyMs: 1_100 });
    const ask = () => codeOf(a.cluster.user("bob").connections());
    // In ten seconds, five round trips begin, each with 128 queries.
    const burst = Promise.all(Array.from({ length: 700 }, ask));
    await sim.clock.advance(9_000);
    expect(await sim.settle(ask())).toBe("resolved");
    expect(await sim.settle(burst)).toEqual([
      ...Array(640).fill("resolved"),
      ...Array(60).fill("backpressure"),
    ]);
  });

  test("long lists are refused while other lists with two million members wait for a slow node", async () => {
    const clock = new SimClock();
    const members = Array(700_000).fill({ connectionId: "eve", joinedAt: 0 });
    const call = async (nodeId: string, _: string, { audience, after }: PageQuery): Promise<unknown> => {
      if (nodeId === "slow") await sleep(clock, 10);
      if (nodeId === "slow" || audience === "short") return { members: [], next: null };
      return after === 0 ? { members: [], next: { after: 1, bytes: 250_000 } } : { members, next: null };
    };
    const context = listContext(clock);
    const queries = new MemberQueries(
      context,
      { allNodesOf: () => ["fast", "slow"] } as never,
      { call } as never,
    );
    const outcomes: Promise<string>[] = [];
    const list = (audience: string): void => {
      outcomes.push(
        queries.list(audience).then(() => "resolved", ({ code, message }) => `${code}: ${message}`),
      );
    };
    for (const audience of ["long", "long", "long", "long", "short"]) {
      list(audience);
      await clock.advance(1);
    }
    await clock.advance(20);
    list("long");
    await clock.advance(20);
    expect(await Promise.all(outcomes)).toEqual([
      ...Array(3).fill("resolved"),
      "backpressure: cannot list the members: other unfinished lists already hold 2100000 members; try again later",
      "resolved",
      "resolved",
    ]);
  });

  test("a members() call succeeds even if the query that it waited for was refused", async () => {
    const answers = [() => Promise.reject(new FlotillaError("backpressure", "")), () => Promise.resolve([])];
    const queries = { list: () => answers.shift()?.() };
    const context = listContext(new SimClock());
    const lists = new MemberLists(context, { presenceOf() {} } as never, queries as never, {} as never);
    const codes = await Promise.all([1, 2].map(() => codeOf(lists.ofChannel("room"))));
    expect(codes).toEqual(["backpressure", "resolved"]);
  });

  test("channels.list() and user().connections() reject with `backpressure` instead of leaving out an overloaded node", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("bob", Infinity, { userId: "bob" });
    await sim.settle(b.cluster.channel("news").add("bob"));
    const count = () =>
      a.cluster.node.channels.channelList.page({ limit: 1 }).then(
        ([news]) => news?.members,
        ({ code }) => code,
      );
    // At most 10,000 requests to one node may be in flight.
    sim.hub.setFaults({ latencyMs: 100 });
    const counts = Promise.all(Array.from({ length: 10_001 }, count));
    await sim.clock.advance(1);
    expect(await sim.settle(codeOf(a.cluster.user("bob").connections()))).toBe("backpressure");
    expect([...new Set(await sim.settle(counts))]).toEqual([1, "backpressure"]);
  });

  test("on shutdown, pending members() and list() calls reject instead of returning incomplete results", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("bob");
    await sim.settle(b.cluster.channel("news").add("bob"));
    sim.hub.setFaults({ latencyMs: 100 });
    const codes = Promise.all([
      codeOf(a.cluster.channel("news").members()),
      codeOf(a.cluster.node.channels.channelList.page({ limit: 1 })),
    ]);
    await sim.clock.advance(1);
    await sim.settle(a.cluster.shutdown({ force: true }));
    expect(await sim.settle(codes)).toEqual(["not-running", "not-running"]);
  });

  test("members() is up to date after every add() and remove()", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const names = Array.from({ length: 20 }, (_, index) => `client-${index + 10}`);
    for (const [index, name] of names.entries()) (index % 2 === 0 ? a : b).connect(name);
    const room = c.cluster.channel("room:1");
    const listed = async (): Promise<string[]> => {
      const members = await sim.settle(room.members());
      return members.map(({ connectionId }) => connectionId).sort();
    };
    for (const [index, name] of names.entries()) {
      await sim.settle(room.add(name));
      await sim.settle(room.add(name, { info: "again" }));
      expect(await listed()).toEqual(names.slice(0, index + 1));
    }
    for (const [index, name] of names.entries()) {
      await sim.settle(room.remove(name));
      expect(await listed()).toEqual(names.slice(index + 1));
    }
  });

  test("a channel reports one `join` and one `leave` for a user with two connections", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const events: string[] = [];
    const room = c.cluster.channel("room:1");
    room.on("join", ({ userId }) => events.push(`join ${userId}`));
    room.on("leave", ({ userId }) => events.push(`leave ${userId}`));
    const [one, two] = [
      a.connect("1", Infinity, { userId: "ann" }),
      b.connect("2", Infinity, { userId: "ann" }),
    ];
    await sim.settle(room.add("1"));
    await sim.settle(room.add("2"));
    a.cluster.unregisterConnection("1", one);
    await sim.clock.advance(10_000);
    expect(events).toEqual(["join ann"]);
    b.cluster.unregisterConnection("2", two);
    await sim.clock.advance(4_900);
    expect(events).toEqual(["join ann"]);
    await sim.clock.advance(200);
    expect(events).toEqual(["join ann", "leave ann"]);
  });

  test("members() lists a disconnected user's last connection until leaveDelayMs has passed", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    room.on("leave", () => {});
    for (const id of ["lost", "removed"]) {
      a.connect(id, Infinity, { userId: "ann" });
      await sim.settle(room.add(id));
    }
    await sim.settle(room.remove("removed"));
    a.cluster.unregisterConnection("lost");
    expect(await sim.settle(room.members())).toMatchObject([{ connectionId: "lost" }]);
  });

  test("when many clients join at once, a publication from another node's `join` listener reaches each of them", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    const ids = Array.from({ length: 200 }, (_, index) => `${index}`);
    const sinks = ids.map((id) => a.connect(id));
    a.connect("host");
    await sim.settle(a.cluster.channel("room:lobby").add("host"));
    for (const id of ids) {
      const room = b.cluster.channel(`room:${id}`);
      room.on("join", () => void room.publish("welcome"));
    }
    await sim.clock.advance(100);
    // The lobby already has a subscriber on node a, so the first join changes only the member table.
    // The long `info` spreads the members over several packets.
    const info = "x".repeat(900);
    sim.hub.setFaults({ bytesPerSecond: 10_000_000 });
    const joins = [
      a.cluster.channel("room:lobby").add("0"),
      ...ids.map((id) => a.cluster.channel(`room:${id}`).add(id, { info })),
    ];
    await sim.settle(Promise.all(joins));
    await sim.clock.advance(100);
    expect(sinks.filter(({ received }) => received.length === 1)).toHaveLength(ids.length);
  });

  /** Slows the links down, and queues so many subscriptions on node a that sending them takes 4 s. */
  async function queueSubscriptions({ sim, a }: Awaited<ReturnType<typeof world>>): Promise<void> {
    sim.hub.setFaults({ bytesPerSecond: 500_000 });
    for (let client = 0; client < 10; client++) {
      a.connect(`${client}`);
      for (let index = 0; index < 900; index++) {
        void a.cluster.channel(`${client}:${index}:`.padEnd(220, "x")).add(`${client}`);
      }
    }
    await sim.clock.advance(10);
  }

  longTest(
    "publish() in a `join` listener reports `unknown` if the member's subscription has not arrived yet",
    async () => {
      await using it = await world(ROOMS);
      const { sim, a, b } = it;
      const room = b.cluster.channel("room:1");
      const results: unknown[] = [];
      room.on("join", () => void room.publish("welcome").then((result) => results.push(result)));
      await queueSubscriptions(it);
      a.connect("tab");
      const added = a.cluster.channel("room:1").add("tab");
      await sim.clock.advance(2_000);
      expect(results).toEqual([{ connections: 0, unknown: 1 }]);
      await sim.settle(added);
    },
  );

  longTest(
    "while a new user's subscription is queued, a publication reports the node as unknown",
    async () => {
      await using it = await world(ROOMS);
      const { sim, a, b } = it;
      const publishTo = (userId: string): Promise<unknown> =>
        sim.settle(b.cluster.user(userId).publish("hello"));
      a.connect("old", undefined, { userId: "bob" });
      await queueSubscriptions(it);
      a.connect("new", undefined, { userId: "ann" });
      await sim.clock.advance(2_000);
      expect(await publishTo("ann")).toEqual({ connections: 0, unknown: 1 });
      expect(await publishTo("bob")).toEqual({ connections: 1, unknown: 0 });
      await sim.clock.advance(10_000);
      expect(await publishTo("ann")).toEqual({ connections: 1, unknown: 0 });
      expect(await publishTo("nobody")).toEqual({ connections: 0, unknown: 0 });
    },
  );

  test("a member that reconnects to another node within 5 s is reported neither as leaving nor as joining", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const events: string[] = [];
    const room = c.cluster.channel("room:1");
    a.connect("bob");
    await sim.settle(room.add("bob"));
    await sim.clock.advance(5);
    room.on("join", ({ connectionId }) => events.push(`join ${connectionId}`));
    room.on("leave", ({ connectionId }) => events.push(`leave ${connectionId}`));
    await sim.settle(room.members());
    await sim.settle(a.cluster.shutdown({ force: true }));
    await sim.clock.advance(3_000);
    b.connect("bob");
    await sim.settle(room.add("bob"));
    await sim.clock.advance(10_000);
    expect(events).toEqual([]);
    expect(await sim.settle(room.members())).toMatchObject([{ connectionId: "bob", nodeId: "b" }]);
  });

  // With an index, a grace period ends with the last node that has cared about its channel.
  test.each([
    "their connections close",
    ...withIndex ? [] : ["their node shuts down"],
    "the previous listener stops",
  ])(
    "a new listener gets no `join` for returning users, and `leave` for the others, after %s",
    async (cause) => {
      await using it = await world(ROOMS);
      const { sim, a, b } = it;
      const room = b.cluster.channel("room:1");
      const stop = cause === "the previous listener stops" ? room.on("join", () => {}) : undefined;
      for (const userId of ["ann", "bob"]) {
        a.connect(userId, Infinity, { userId });
        await sim.settle(room.add(userId));
      }
      if (cause === "their node shuts down") await sim.settle(a.cluster.shutdown({ force: true }));
      else for (const id of ["ann", "bob"]) a.cluster.unregisterConnection(id);
      await sim.clock.advance(3_000);
      stop?.();
      const listed = await sim.settle(room.members());
      const events: string[] = [];
      room.on("join", ({ userId }) => events.push(`join ${userId}`));
      room.on("leave", ({ userId }) => events.push(`leave ${userId}`));
      b.connect("back", Infinity, { userId: "ann" });
      await sim.settle(room.add("back"));
      await sim.clock.advance(2_100);
      expect(events).toEqual(["leave bob"]);
      expect(listed.map(({ userId }) => userId)).toEqual(["ann", "bob"]);
    },
  );

  test.skipIf(withIndex)(
    "a first listener that starts during `nodedown` knows the members of the lost node",
    async () => {
      await using it = await world({ channels: { room: { presence: true, leaveDelayMs: 10_000 } } });
      const { sim, a, b } = it;
      const room = b.cluster.channel("room");
      for (const userId of ["ann", "bob"]) {
        a.connect(userId, Infinity, { userId });
        await sim.settle(room.add(userId));
      }
      const events: string[] = [];
      const { promise: listing, resolve } = Promise.withResolvers();
      const stop = b.cluster.on("nodedown", () => {
        stop();
        room.on("join", ({ userId }) => events.push(`join ${userId}`));
        room.on("leave", ({ userId }) => events.push(`leave ${userId}`));
        resolve(room.members());
      });
      sim.hub.partition([["a"]]);
      const listed = await sim.settle(listing);
      b.connect("back", Infinity, { userId: "ann" });
      await sim.settle(room.add("back"));
      await sim.clock.advance(10_000);
      expect(events).toEqual(["leave bob"]);
      expect(listed).toMatchObject([{ userId: "ann" }, { userId: "bob" }]);
    },
  );

  test("a member gets the full leaveDelayMs even if a crashed node still claims the same connectionId", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const left: string[] = [];
    c.cluster.channel("room:1").on("leave", ({ connectionId }) => left.push(connectionId));
    a.connect("bob");
    await sim.settle(a.cluster.channel("room:1").add("bob"));
    sim.hub.partition([["a"]]);
    b.connect("bob");
    const adding = b.cluster.channel("room:1").add("bob");
    await sim.clock.advance(3_000);
    b.cluster.unregisterConnection("bob");
    await sim.clock.advance(4_900);
    expect(left).toEqual([]);
    await sim.clock.advance(200);
    expect(left).toEqual(["bob"]);
    await adding;
  });

  test("without listeners, members() lists a reconnected user once, and not at all after remove()", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    const room = b.cluster.channel("room:1");
    a.connect("old", Infinity, { userId: "ann" });
    await sim.settle(room.add("old"));
    a.cluster.unregisterConnection("old");
    a.connect("new", Infinity, { userId: "ann" });
    await sim.settle(room.add("new"));
    expect(await sim.settle(room.members())).toMatchObject([{ connectionId: "new" }]);
    await sim.settle(room.remove("new"));
    await sim.clock.advance(100);
    expect(await sim.settle(room.members())).toEqual([]);
  });

  test("a user stays in the channel if one connection is removed while another one reconnects", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const room = c.cluster.channel("room:1");
    for (const id of ["lost", "removed"]) {
      a.connect(id, Infinity, { userId: "ann" });
      await sim.settle(room.add(id));
    }
    await sim.clock.advance(5);
    const events: string[] = [];
    for (const event of ["join", "leave"] as const) room.on(event, () => void events.push(event));
    a.cluster.unregisterConnection("lost");
    await sim.settle(room.remove("removed"));
    await sim.clock.advance(1_000);
    b.connect("back", Infinity, { userId: "ann" });
    await sim.settle(room.add("back"));
    expect(events).toEqual([]);
    await sim.settle(room.remove("back"));
    await sim.clock.advance(100);
    expect(events).toEqual(["leave"]);
  });

  test("a user's leaveDelayMs starts when the last connection closes, not when an earlier connection's node fails", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const left: unknown[] = [];
    const room = c.cluster.channel("room:1");
    room.on("leave", ({ userId }) => left.push(userId));
    a.connect("1", Infinity, { userId: "ann" });
    const two = b.connect("2", Infinity, { userId: "ann" });
    await sim.settle(Promise.all([room.add("1"), room.add("2")]));
    sim.hub.partition([["a"], ["b", "c"]]);
    await sim.clock.advance(4_000);
    b.cluster.unregisterConnection("2", two);
    await sim.clock.advance(4_900);
    expect(left).toEqual([]);
    await sim.clock.advance(200);
    expect(left).toEqual(["ann"]);
  });

  test("a node with a `leave` listener keeps listing a disconnected member until it emits `leave`", async () => {
    await using it = await world(ROOMS);
    const { sim, a, c } = it;
    const room = c.cluster.channel("room:1");
    const left: string[] = [];
    room.on("leave", ({ connectionId }) => left.push(connectionId));
    const bob = a.connect("bob");
    await sim.settle(room.add("bob"));
    a.cluster.unregisterConnection("bob", bob);
    await sim.clock.advance(4_900);
    expect([left, await sim.settle(room.members())]).toMatchObject([[], [{ connectionId: "bob" }]]);
    await sim.clock.advance(200);
    expect([left, await sim.settle(room.members())]).toEqual([["bob"], []]);
  });

  test("during `nodedown`, members() still lists the members of the lost node", async () => {
    const sim = new SimCluster(1);
    const options = { channels: { room: { presence: true } } };
    const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
    await sim.whole();
    const room = a.cluster.channel("room");
    room.on("leave", () => {});
    b.connect("alice");
    await sim.settle(room.add("alice"));
    const listed = new Promise((resolve) => a.cluster.on("nodedown", () => resolve(room.members())));
    sim.hub.partition([["b"]]);
    expect(await sim.settle(listed)).toMatchObject([{ connectionId: "alice" }]);
    await sim.stop();
  });

  test("a node that has just started emits no `join` for members that had joined before", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    a.connect("bob");
    await sim.settle(a.cluster.channel("room:1").add("bob"));
    const joined: string[] = [];
    const starting = sim.node("d", ROOMS);
    const { cluster } = sim.nodes.at(-1) as SimClusterNode;
    cluster.channel("room:1").on("join", ({ connectionId }) => joined.push(connectionId));
    await starting;
    await sim.whole();
    await sim.clock.advance(1_000);
    expect((await cluster.channel("room:1").members()).length).toBe(1);
    a.connect("ann");
    await sim.settle(cluster.channel("room:1").add("ann"));
    expect(joined).toEqual(["ann"]);
  });

  test("a starting node that has emitted `leave` emits `join` when it learns of the user's other connection", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    a.connect("1", Infinity, { userId: "ann" });
    b.connect("2", Infinity, { userId: "ann" });
    b.connect("3", Infinity, { userId: "bob" });
    for (const id of ["1", "2", "3"]) await sim.settle(a.cluster.channel("room:1").add(id));
    sim.hub.setFaults({ latencyMs: 300 }, "b", "d");
    const { cluster } = await sim.node("d", ROOMS);
    const events: string[] = [];
    for (const event of ["join", "leave"] as const) {
      cluster.channel("room:1").on(event, ({ userId }) => events.push(`${event} ${userId}`));
    }
    await sim.clock.advance(100);
    await sim.settle(a.cluster.channel("room:1").remove("1"));
    await sim.settle(cluster.channel("room:1").members());
    expect(events).toEqual(["leave ann", "join ann"]);
  });

  test("a starting node emits `join` events even while an unreachable peer delays its initial sync", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    sim.hub.block("d", "c");
    const d = await sim.node("d", ROOMS);
    const joined: string[] = [];
    d.cluster.channel("room:1").on("join", ({ connectionId }) => joined.push(connectionId));
    await sim.clock.advance(1_000);
    expect(d.cluster.ready).toBe(false);
    a.connect("ann");
    d.connect("dan");
    await sim.settle(a.cluster.channel("room:1").add("ann"));
    await sim.settle(d.cluster.channel("room:1").add("dan"));
    expect(joined).toEqual(["ann", "dan"]);
  });

  test("a client receives no more presence events after a `join` listener has removed it from the channel", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    const events: string[] = [];
    room.on("join", ({ connectionId }) => {
      if (connectionId === "eve") void room.remove("eve");
    });
    for (const event of ["join", "leave"] as const) {
      room.on(event, ({ connectionId }) => events.push(`${event} ${connectionId}`));
    }
    const eve = a.connectSdk("eve");
    await sim.settle(a.cluster.node.connections.of("eve", eve).subscribe("room:1", { presence: true }));
    a.connect("bob");
    await sim.settle(room.add("bob"));
    expect([events, eve.received.at(-1)?.[0]]).toEqual([["join eve", "leave eve", "join bob"], KIND.removed]);
  });

  test("a node stops tracking presence when a channel's last watcher is unregistered from within a `join` listener", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    const stop = room.on("join", ({ connectionId }) => a.cluster.unregisterConnection(connectionId));
    const eve = a.connectSdk("eve");
    await sim.settle(a.cluster.node.connections.of("eve", eve).subscribe("room:1", { presence: true }));
    stop();
    await sim.clock.advance(100);
    // Tracking without listeners has no visible effect, so the test counts the calls.
    const { present } = Attendance.prototype;
    let tracked = 0;
    Attendance.prototype.present = () => void tracked++;
    try {
      a.connect("bob");
      await sim.settle(room.add("bob"));
    } finally {
      Attendance.prototype.present = present;
    }
    expect(tracked).toBe(0);
  });

  test("a node reads a channel's members once per turn, however often its only watcher comes and goes", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    a.connect("bob");
    await sim.settle(room.add("bob"));
    const { present } = Attendance.prototype;
    let read = 0;
    Attendance.prototype.present = () => void read++;
    try {
      for (let round = 0; round < 10; round++) room.on("join", () => {})();
    } finally {
      Attendance.prototype.present = present;
    }
    expect(read).toBe(1);
  });

  test("a node remembers the members of a large channel for some seconds after its last watcher has gone", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    const ids = Array.from({ length: 500 }, (_, index) => `member-${index}`);
    for (const id of ids) a.connect(id);
    await sim.settle(Promise.all(ids.map((id) => room.add(id))));
    const { present } = Attendance.prototype;
    const reads: number[] = [];
    try {
      for (const pauseMs of [0, 3_000, 3_000, 3_000, 6_000]) {
        await sim.clock.advance(pauseMs);
        let read = 0;
        Attendance.prototype.present = () => void read++;
        room.on("join", () => {})();
        reads.push(read);
      }
    } finally {
      Attendance.prototype.present = present;
    }
    expect(reads).toEqual([500, 0, 0, 0, 500]);
  });

  test("listeners get `join` before `leave`, even if the first `join` listener unregisters the connection", async () => {
    await using it = await world({ channels: { "room:*": { presence: true, leaveDelayMs: 0 } } });
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    const events: string[] = [];
    room.on("join", ({ connectionId }) => a.cluster.unregisterConnection(connectionId));
    for (const event of ["join", "leave"] as const) room.on(event, () => events.push(event));
    a.connect("eve");
    await sim.settle(room.add("eve"));
    expect(events).toEqual(["join", "leave"]);
  });

  test("the memory for a waiting `join` event does not grow with the number of listeners", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    a.connect("alice");
    let [calls, microtasks] = [0, 0];
    for (let count = 0; count < 1_000; count++) room.on("join", () => void calls++);
    const original = globalThis.queueMicrotask;
    globalThis.queueMicrotask = (task) => {
      microtasks++;
      original(task);
    };
    await sim.settle(room.add("alice")).finally(() => globalThis.queueMicrotask = original);
    expect(calls).toBe(1_000);
    expect(microtasks).toBeLessThan(100);
  });

  test("the error of an async `join` or `leave` listener is logged, and does not end the process", async () => {
    const failed: unknown[] = [];
    await using it = await world({
      ...ROOMS,
      logger: { ...silentLogger, error: (_message, fields) => void failed.push(fields?.["event"]) },
    });
    const { sim, a } = it;
    const room = a.cluster.channel("room:1");
    for (const event of ["join", "leave"] as const) {
      room.on(event, () => Promise.reject(new Error("the database is down")));
    }
    a.connect("bob");
    await sim.settle(room.add("bob"));
    await sim.settle(room.remove("bob"));
    expect(failed).toEqual(["join", "leave"]);
  });

  test("a member keeps its info when it is added again without info", async () => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    a.connect("bob");
    const room = a.cluster.channel("room:1");
    await sim.settle(room.add("bob", { info: "first" }));
    await sim.settle(room.add("bob"));
    expect(await sim.settle(room.members())).toMatchObject([{ info: "first" }]);
    await sim.settle(room.add("bob", { info: null }));
    expect(await sim.settle(room.members())).toMatchObject([{ info: null }]);
  });

  test.each(["join", "members()"])(
    "the application may change a member that it got from %s",
    async (source) => {
      await using it = await world(ROOMS);
      const { sim, a } = it;
      const room = a.cluster.channel("room:1");
      const change = (member: Member): void => {
        Object.assign(member.info as object, { email: "private" });
        Object.assign(member, { userId: null });
      };
      const left: Member[] = [];
      room.on("leave", (member) => left.push(member));
      if (source === "join") room.on("join", change);
      a.connect("tab", Infinity, { userId: "ann" });
      await sim.settle(room.add("tab", { info: {} }));
      a.cluster.unregisterConnection("tab");
      if (source === "members()") (await sim.settle(room.members())).forEach(change);
      await sim.clock.advance(6_000);
      expect(left.map(({ userId, info }) => ({ userId, info }))).toEqual([{ userId: "ann", info: {} }]);
    },
  );

  test("removing a member from a channel emits `leave` immediately", async () => {
    await using it = await world(ROOMS);
    const { sim, a, c } = it;
    const left: string[] = [];
    const room = c.cluster.channel("room:1");
    room.on("leave", ({ connectionId }) => left.push(connectionId));
    a.connect("bob");
    await sim.settle(room.add("bob"));
    await sim.settle(room.remove("bob"));
    await sim.clock.advance(10);
    expect(left).toEqual(["bob"]);
  });

  test("when a node is declared down, the other nodes emit `leave` for its members and no longer list them", async () => {
    await using it = await world(ROOMS);
    const { sim, a, c } = it;
    const left: string[] = [];
    const room = c.cluster.channel("room:1");
    room.on("leave", ({ connectionId }) => left.push(connectionId));
    a.connect("bob");
    await sim.settle(room.add("bob"));
    sim.hub.partition([["a"], ["b", "c"]]);
    await sim.clock.advance(6_500);
    expect(left).toEqual(["bob"]);
    expect(await sim.settle(room.members())).toEqual([]);
    expect(await sim.settle(it.b.cluster.channel("room:1").members())).toEqual([]);
  });

  test("a node's crash and quick restart do not change when leaveDelayMs expires", async () => {
    await using it = await world(ROOMS);
    const { sim, a, c } = it;
    const left: string[] = [];
    const room = c.cluster.channel("room:1");
    room.on("leave", ({ connectionId }) => left.push(connectionId));
    for (const id of ["lost", "back"]) {
      a.connect(id);
      await sim.settle(room.add(id));
    }
    const crashedAt = sim.clock.now();
    sim.hub.partition([["a"], ["b", "c"]], { cut: true });
    await sim.settle(a.cluster.shutdown({ force: true }));
    await sim.clock.advance(1_000);
    sim.hub.heal();
    const restarted = await sim.node("a", ROOMS);
    await sim.clock.runUntil(() => c.events.includes("down a restarted"), 5_000);
    restarted.connect("back");
    await sim.settle(room.add("back"));
    restarted.cluster.unregisterConnection("back");
    const closedAt = sim.clock.now();
    await sim.clock.runUntil(() => left.includes("lost"));
    expect(Math.abs(sim.clock.now() - crashedAt - 5_000)).toBeLessThan(100);
    await sim.clock.runUntil(() => left.includes("back"));
    expect(Math.abs(sim.clock.now() - closedAt - 5_000)).toBeLessThan(100);
  });

  test("a node that shuts down emits no `leave` for the members on other nodes", async () => {
    const options = { channels: { "room:*": { presence: true, leaveDelayMs: 0 } } };
    await using it = await world(options);
    const { sim, b } = it;
    // Like a real transport, this one takes a moment to stop.
    const transport = sim.hub.transport("d", sim.clock);
    const stop = transport.stop.bind(transport);
    transport.stop = () => sleep(sim.clock, 5).then(stop);
    const { cluster } = await sim.node("d", { ...options, transportType: transport });
    await sim.whole();
    b.connect("bob");
    await sim.settle(b.cluster.channel("room:1").add("bob"));
    const left: string[] = [];
    cluster.channel("room:1").on("leave", ({ connectionId }) => left.push(connectionId));
    await sim.settle(cluster.shutdown());
    expect(left).toEqual([]);
  });

  test.each(["room:1", "other"])(
    "a burst of members() calls in %s is answered over several turns",
    async (name) => {
      await using it = await world(ROOMS);
      const { sim, a } = it;
      const room = a.cluster.channel(name);
      const ids = Array.from({ length: 200 }, (_, index) => `${index}`);
      for (const id of ids) a.connect(id);
      await sim.settle(Promise.all(ids.map((id) => room.add(id))));
      // Such a burst occurs when a node dies, if a `leave` listener calls members().
      let answered = 0;
      const lengths = ids.map(() => room.members().then(({ length }) => (answered++, length)));
      const inFirstTurn = new Promise<number>((resolve) => sim.clock.timer(0, () => resolve(answered)));
      expect(await sim.settle(inFirstTurn)).toBeLessThan(100);
      expect(await sim.settle(Promise.all(lengths))).toEqual(ids.map(() => 200));
    },
  );

  test("calls of members() are spread over turns even if the channel grows while they wait", async () => {
    const clock = new SimClock();
    let count = 10_000;
    let copied = 0;
    const presence = { count: () => count, members: () => (copied++, []) };
    const context = listContext(clock);
    const lists = new MemberLists(context, { presenceOf: () => presence } as never, {} as never, {} as never);
    await lists.ofChannel("room"); // exhausts the per-turn budget, so the next calls must wait
    count = 1;
    const calls = Array.from({ length: 10 }, () => lists.ofChannel("room"));
    await Promise.resolve(); // lets the calls enter the queue
    count = 10_000;
    const inNextTurn = calls[0]?.then(() => copied);
    await clock.advance(20);
    expect(await inNextTurn).toBeLessThan(5);
    expect(await Promise.all(calls)).toHaveLength(10);
  });

  test("a node answers queries for members over several turns, and refuses those that have waited for two seconds", async () => {
    const clock = new SimClock();
    const view = clock.view();
    const info = JSON.stringify("x".repeat(1_000));
    const members = Array.from(
      { length: 1_000 },
      (_, at) => ({ connectionId: `${at}`, info, number: at + 1 }),
    );
    const context = listContext(view);
    const queries = new MemberQueries(
      context,
      { of: () => members, countOf: () => 1_000 } as never,
      {} as never,
    );
    const ask = () =>
      Promise.all(
        Array.from({ length: 10 }, () =>
          codeOf(queries.answer({ audience: "room", after: 1, bytes: 250_000 }))),
      );
    view.pause(); // The next turn begins late.
    const late = ask();
    await clock.advance(2_001);
    view.resume();
    await clock.advance(10);
    expect(await late).toEqual([...Array(8).fill("resolved"), "backpressure", "backpressure"]);
    const punctual = ask();
    await clock.advance(10);
    expect(await punctual).toEqual(Array(10).fill("resolved"));
  });

  test("the size of a page of members is limited in bytes, so that non-ASCII text cannot overflow a link", async () => {
    const text = "名".repeat(80);
    const member = { connectionId: text, userId: text, info: JSON.stringify(text), joinedAt: 1 };
    const members = Array.from({ length: 1_000 }, (_, at) => ({ ...member, number: at + 1 }));
    const audiences = { of: () => members, countOf: () => members.length };
    const context = { ...listContext(new SimClock()), links: { nodeId: "n".repeat(128) } };
    const queries = new MemberQueries(context, audiences as never, {} as never);
    const page = await queries.answer({ audience: "room", after: 0, bytes: 100_000 });
    expect(utf8Length(JSON.stringify(page))).toBeGreaterThan(90_000);
    expect(utf8Length(JSON.stringify(page))).toBeLessThan(101_000);
  });

  test("if one node refuses a query for members, the query ends on the other nodes before the next one begins", async () => {
    const clock = new SimClock();
    let [waiting, pages] = [0, 0];
    const call = async (nodeId: string, _name: string, { after }: PageQuery): Promise<unknown> => {
      if (nodeId === "overloaded") throw new FlotillaError("backpressure", "");
      waiting++;
      pages++;
      await sleep(clock, 10);
      waiting--;
      return { members: [], next: after < 9 ? { after: after + 1, bytes: 10_000 } : null };
    };
    const audiences = { allNodesOf: () => ["overloaded", "healthy"] };
    const context = listContext(clock);
    const queries = new MemberQueries(context, audiences as never, { call } as never);
    const refusal = codeOf(queries.list("room")).then((code) => [code, waiting]);
    await clock.advance(1_000);
    expect([await refusal, pages]).toEqual([["backpressure", 0], 1]);
  });

  test("members() of a quiet channel does not wait for a burst of calls in another channel", async () => {
    const clock = new SimClock();
    let copied = 0;
    const presence = { count: () => 10_000, members: () => (copied++, []) };
    const context = listContext(clock);
    const lists = new MemberLists(context, { presenceOf: () => presence } as never, {} as never, {} as never);
    const burst = Array.from({ length: 100 }, () => lists.ofChannel("busy"));
    const copiedBefore = lists.ofChannel("quiet").then(() => copied);
    await clock.advance(200);
    expect(await copiedBefore).toBeLessThan(5);
    expect(await Promise.all(burst)).toHaveLength(100);
  });

  test("members() rejects with `backpressure` while lists with three million members are waiting", async () => {
    const clock = new SimClock();
    const presence = { count: () => 1_000_000, members: () => [] };
    const context = listContext(clock);
    const lists = new MemberLists(context, { presenceOf: () => presence } as never, {} as never, {} as never);
    const codes = Promise.all([1, 2, 3, 4].map(() => codeOf(lists.ofChannel("room"))));
    await clock.advance(10);
    expect(await codes).toEqual(["resolved", "resolved", "resolved", "backpressure"]);
    expect(await codeOf(lists.ofChannel("room"))).toBe("resolved");
  });

  test("when a node with many channel members dies, the `leave` events are sent over several turns of the event loop", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    const { connections } = a.cluster.node;
    const lost = Array.from({ length: 200 }, (_, index) => `lost-${index}`);
    for (const id of lost) b.connect(id);
    await sim.settle(Promise.all(lost.map((id) => b.cluster.channel("room:1").add(id))));
    const ids = [...lost.map((_, index) => `watcher-${index}`), "asker", "quitter"];
    const sinks = ids.map((id) => Object.assign(a.connect(id), { protocol: SDK }));
    for (const presence of [false, true]) {
      await sim.settle(
        Promise.all(
          sinks.map((sink, at) => connections.of(ids[at] as string, sink).subscribe("room:1", { presence })),
        ),
      );
    }
    const sent = (): number => sinks.reduce((sum, { received }) => sum + received.length, 0);
    sim.hub.partition([["b"], ["a", "c"]]);
    await sim.clock.runUntil(() => sent() > 0);
    expect(sent()).toBeLessThan(25_000);

    // Checks that `asker` gets all earlier events before its member list, and that `quitter` gets no events
    // after it unsubscribes.
    const [asker, quitter] = sinks.splice(-2) as [FakeSink, FakeSink];
    await sim.settle(connections.of("asker", asker).members("room:1", new TimeShare(sim.clock), () => {}));
    expect(asker.received.length).toBe(200);
    const beforeQuitting = quitter.received.length;
    connections.of("quitter", quitter).unsubscribe("room:1");
    await sim.clock.advance(10);
    expect(quitter.received.length).toBe(beforeQuitting);
    expect(sent()).toBe(200 * 201);
    const frames = sinks.at(-1)?.received.map((frame) => decodeToClient(frame as Bytes));
    expect(frames?.map((frame) => frame.kind === "presence" && frame.member.connectionId)).toEqual([
      ...lost,
      "quitter",
    ]);
  });

  test("a channel without the option `presence` throws an error when a server listens to `join`", async () => {
    await using it = await world(ROOMS);
    expect(() => it.a.cluster.channel("other").on("join", () => {})).toThrow("presence: true");
  });
});

describe("users", () => {
  test("user().close() on a node that has just started closes the user's connections on other nodes", async () => {
    await using it = await world();
    const { sim, a } = it;
    a.connect("1", Infinity, { userId: "ann" });
    sim.hub.setFaults({ latencyMs: 20 });
    const { cluster } = await sim.node("d");
    expect(await sim.settle(cluster.user("ann").close())).toBe(1);
  });

  longTest("a flood of members() calls does not prevent remove() or user().close()", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("1", Infinity, { userId: "eve" });
    // At most 10,000 requests to one node may be in flight.
    const rooms = Array.from({ length: 10_000 }, (_, index) => `news-${index}`);
    for (const room of rooms) b.cluster.channel(room).on("message", () => {});
    await sim.settle(b.cluster.channel("news").add("1"));
    sim.hub.setFaults({ latencyMs: 20 });
    for (const room of rooms) void codeOf(a.cluster.channel(room).members());
    await sim.clock.advance(1);
    const calls = [codeOf(a.cluster.channel("news").remove("1")), a.cluster.user("eve").close()];
    expect(await sim.settle(Promise.all(calls))).toEqual(["resolved", 1]);
  });

  test("a flood of publications does not prevent user().close()", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    // So many requests do not fit into the room that the publications leave on the link.
    const users = Array.from({ length: 1_000 }, (_, index) => `user-${index}`);
    const sinks = users.map((userId) => b.connect(userId, Infinity, { userId }));
    b.cluster.channel("news").on("message", () => {});
    await sim.clock.advance(10);
    sim.hub.setFaults({ bytesPerSecond: 1_500_000 });
    for (let count = 0; count < 2_400; count++) void a.cluster.channel("news").publish(new Uint8Array(5_000));
    await sim.settle(Promise.all(users.map((userId) => a.cluster.user(userId).close())));
    expect(sinks.filter(({ closedWith }) => closedWith === undefined).length).toBe(0);
  });

  test("a flood of direct messages does not starve requests between nodes", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const ids = Array.from({ length: 200 }, (_, index) => `${index}`);
    for (const id of ids) b.connect(id);
    b.cluster.onNodeRequest("ping", () => "pong");
    await sim.clock.advance(10);
    sim.hub.setFaults({ bytesPerSecond: 3_000_000 });
    let isFlooding = true;
    const floods = ids.map(async (id) => {
      for (let count = 0; isFlooding && count < 10; count++) {
        await a.cluster.deliver([id], new Uint8Array(50_000));
      }
    });
    await sim.clock.advance(1);
    // Together, the requests exceed half a lane, so some of them have to wait for room.
    const requests = ids.slice(0, 40).map(() => a.cluster.requestNode("b", "ping", new Uint8Array(60_000)));
    const outcome = await sim.settle(codeOf(Promise.all(requests)));
    isFlooding = false;
    await sim.settle(Promise.all(floods));
    expect(outcome).toBe("resolved");
  });

  test.each([[60, 5_000_000], [110, 1_000_000], [160, 3_000_000]])(
    "%d publishers that never pause do not starve a node request of %d bytes",
    async (publishers, bytes) => {
      await using it = await world();
      const { sim, a, b } = it;
      b.cluster.onNodeRequest("ping", () => "pong");
      b.cluster.channel("news").on("message", () => {});
      await sim.clock.advance(10);
      sim.hub.setFaults({ bytesPerSecond: 10_000_000 });
      let isFlooding = true;
      const floods = Array.from({ length: publishers }, async () => {
        for (let count = 0; isFlooding && count < 50; count++) {
          await a.cluster.channel("news").publish(new Uint8Array(50_000));
        }
      });
      await sim.clock.advance(500);
      const outcome = await sim.settle(codeOf(a.cluster.requestNode("b", "ping", new Uint8Array(bytes))));
      isFlooding = false;
      await sim.settle(Promise.all(floods));
      expect(outcome).toBe("resolved");
    },
  );

  test("user().close() closes the connections on a node that answers too late", async () => {
    await using it = await world({ deliveryTimeoutMs: 100 });
    const { sim, a, b } = it;
    const eve = b.connect("1", Infinity, { userId: "eve" });
    await sim.clock.advance(10);
    sim.hub.setFaults({ latencyMs: 200 });
    expect(await sim.settle(a.cluster.user("eve").close(4_001))).toBe(0);
    await sim.clock.advance(1_000);
    expect(eve.closedWith?.code).toBe(4_001);
  });

  test("all connections of a user can be listed, reached with one message, and closed", async () => {
    await using it = await world();
    const { sim, a, b, c } = it;
    const [one, two, other] = [
      a.connect("1", Infinity, { userId: "ann" }),
      b.connect("2", Infinity, { userId: "ann" }),
      b.connect("3", Infinity, { userId: "bob" }),
    ];
    await sim.clock.advance(10);
    const ann = c.cluster.user("ann");
    expect(await sim.settle(ann.publish("for all her tabs"))).toEqual({ connections: 2, unknown: 0 });
    expect([one.received, two.received, other.received]).toEqual([
      ["for all her tabs"],
      ["for all her tabs"],
      [],
    ]);
    expect((await sim.settle(ann.connections())).map(({ nodeId }) => nodeId).sort()).toEqual(["a", "b"]);
    expect(await sim.settle(ann.close(3_000, "bye"))).toBe(2);
    expect([one.closedWith?.code, two.closedWith?.code, other.closedWith]).toEqual([3_000, 3_000, undefined]);
  });
});

test("registering a connection again with a new userId moves it from the old user to the new one", async () => {
  await using it = await world(ROOMS);
  const { sim, a, b } = it;
  const events: string[] = [];
  const room = b.cluster.channel("room:1");
  const socket = a.connect("1", Infinity, { userId: "ann" });
  await sim.settle(room.add("1", { info: "first" }));
  await sim.clock.advance(5);
  room.on("join", ({ userId }) => events.push(`join ${userId}`));
  room.on("leave", ({ userId }) => events.push(`leave ${userId}`));
  await sim.settle(room.members());
  a.cluster.registerConnection("1", { userId: "bob" }, socket);
  await sim.clock.advance(2_000);
  await sim.settle(Promise.all([b.cluster.user("ann").publish("ann"), b.cluster.user("bob").publish("bob")]));
  expect(socket.received).toEqual(["bob"]);
  expect(events).toEqual(["leave ann", "join bob"]);
  expect(await sim.settle(room.members())).toMatchObject([{ userId: "bob", info: "first" }]);
});

test.each(["userId", "socket"])(
  "a connection leaves nothing behind if a `leave` listener unregisters it while it gets a new %s",
  async (changed) => {
    await using it = await world({ channels: { room: { presence: true, leaveDelayMs: 0 } } });
    const { sim, a } = it;
    const room = a.cluster.channel("room");
    const present = new Set<string | null>();
    room.on("join", ({ userId }) => present.add(userId));
    room.on("leave", ({ userId }) => present.delete(userId));
    room.on("leave", ({ connectionId }) => a.cluster.unregisterConnection(connectionId));
    const socket = a.connect("1", Infinity, { userId: "ann" });
    await sim.settle(room.add("1"));
    if (changed === "userId") a.cluster.registerConnection("1", { userId: "bob" }, socket);
    else a.connect("1", Infinity, { userId: "bob" });
    await sim.clock.advance(0);
    expect([[...present], await sim.settle(a.cluster.user("bob").connections())]).toEqual([[], []]);
  },
);

test.each(["a `leave` listener", "a socket that is sent `leave`"])(
  "a connection belongs only to its latest user if %s changes the userId again",
  async (caller) => {
    await using it = await world(ROOMS);
    const { sim, a } = it;
    const [first, second] = [a.cluster.channel("room:1"), a.cluster.channel("room:2")];
    const socket = a.connect("1", Infinity, { userId: "ann" });
    await sim.settle(Promise.all([first.add("1"), second.add("1")]));
    const watcher = a.connectSdk("watcher");
    await sim.settle(
      a.cluster.node.connections.of("watcher", watcher).subscribe("room:1", { presence: true }),
    );
    const change = (): void => a.cluster.registerConnection("1", { userId: "cat" }, socket);
    if (caller === "a `leave` listener") first.on("leave", change);
    else watcher.onReceived = change;
    a.cluster.registerConnection("1", { userId: "bob" }, socket);
    await sim.clock.advance(100);
    expect(await second.members()).toMatchObject([{ userId: "cat" }]);
    expect(await sim.settle(a.cluster.user("cat").connections())).toMatchObject([{ userId: "cat" }]);
    expect(await sim.settle(a.cluster.user("bob").connections())).toEqual([]);
  },
);

test("a `connectionclose` listener can unregister a user's connection while the client reconnects", async () => {
  await using it = await world();
  const { sim, a } = it;
  a.cluster.on("connectionclose", ({ connectionId }) => a.cluster.unregisterConnection(connectionId));
  a.connect("1", Infinity, { userId: "ann" });
  a.connect("1", Infinity, { userId: "ann" });
  expect(await sim.settle(a.cluster.user("ann").connections())).toEqual([]);
});

test("a user's socket can unregister its connection when it gets a message that was waiting for it", async () => {
  await using it = await world();
  const { sim, a } = it;
  const events: string[] = [];
  for (const name of ["connectionopen", "connectionclose"] as const) {
    a.cluster.on(name, () => events.push(name));
  }
  const sent = a.cluster.routeText("poll", "hi");
  const poll = new FakeSink(a.clock);
  poll.onReceived = () => a.cluster.unregisterConnection("poll", poll);
  a.cluster.registerConnection("poll", { userId: "ann" }, poll);
  expect(await sim.settle(sent)).toBe(true);
  expect(await sim.settle(a.cluster.user("ann").connections())).toEqual([]);
  expect(events).toEqual(["connectionopen", "connectionclose"]);
});

test("a client gets a broadcast once, even if its socket registers the client's next socket during send()", async () => {
  await using it = await world();
  const { sim, a } = it;
  const next = new FakeSink(a.clock);
  a.connect("poll").onReceived = () => a.cluster.registerConnection("poll", {}, next);
  expect(await sim.settle(a.cluster.broadcast("hi"))).toEqual({ connections: 1, unknown: 0 });
  expect(next.received).toEqual([]);
});

test("a `join` listener is not called if another listener removes it during the same event", async () => {
  await using it = await world(ROOMS);
  const { sim, a } = it;
  const room = a.cluster.channel("room:1");
  const joined: string[] = [];
  room.on("join", () => stop());
  const stop = room.on("join", ({ connectionId }) => joined.push(connectionId));
  a.connect("ann");
  await sim.settle(room.add("ann"));
  expect(joined).toEqual([]);
});

test("add() and remove() in a `message` listener do not change who gets the current message", async () => {
  await using it = await world();
  const { sim, a } = it;
  const room = a.cluster.channel("news");
  const [ann, bob] = [a.connect("ann"), a.connect("bob")];
  await sim.settle(room.add("ann"));
  room.on("message", () => Promise.all([room.remove("ann"), room.add("bob")]));
  for (const text of ["first", "second"]) await sim.settle(room.publish(text));
  expect([ann.received, bob.received]).toEqual([["first"], ["second"]]);
});

test("if a node shuts down during peer discovery, its pending calls reject with `not-running`", async () => {
  await using it = await world(ROOMS);
  const { sim, a } = it;
  a.connect("bob", undefined, { userId: "bob" });
  await sim.settle(a.cluster.channel("room:1").add("bob"));
  sim.hub.setFaults({ latencyMs: 100 });
  const { cluster } = await sim.node("d", { ...ROOMS, raft: true });
  const [room, user] = [cluster.channel("room:1"), cluster.user("bob")];
  const codes = [
    room.publish("hi"),
    room.members(),
    room.add("bob"),
    room.remove("bob"),
    user.publish("hi"),
    user.close(),
    cluster.broadcast("hi"),
    cluster.requestNode("a", "who", ""),
    cluster.requestNodes("who", ""),
  ].map((call) => codeOf(call));
  await sim.settle(cluster.shutdown());
  expect(await sim.settle(Promise.all(codes))).toEqual(codes.map(() => "not-running"));
});

test("a node that has shut down does not report a connected client as absent", async () => {
  await using it = await world();
  const { sim, a, b } = it;
  b.connect("bob", undefined, { userId: "bob" });
  const [room, user] = [a.cluster.channel("news"), a.cluster.user("bob")];
  await sim.settle(room.add("bob"));
  sim.hub.setFaults({ latencyMs: 100 });
  const codes = [codeOf(user.connections()), codeOf(user.close())];
  await sim.clock.advance(1);
  await sim.settle(a.cluster.shutdown({ force: true }));
  codes.push(codeOf(room.add("bob")), codeOf(room.remove("bob")));
  expect(await sim.settle(Promise.all(codes))).toEqual(codes.map(() => "not-running"));
});

test("a node that has shut down leaves no timers", async () => {
  const sim = new SimCluster(7);
  const node = await sim.node("a", ROOMS);
  const { cluster } = node;
  const stop = cluster.channel("news").on("message", () => {});
  node.connect("alice");
  await sim.settle(cluster.channel("room:1").add("alice"));
  // Fires the 0 ms timer that `add()` has set through the scheduler.
  await sim.clock.advance(0);
  await sim.settle(cluster.shutdown({ force: true }));
  stop();
  expect(sim.clock.timers).toBe(0);
});

describe("a node that does not answer", () => {
  test("a subscriber that was added while a node was suspect gets that node's next publication", async () => {
    await using it = await world();
    const { sim, b, c } = it;
    const bob = b.connect("bob");
    sim.hub.partition([["a", "b"], ["c"]]);
    const published = b.cluster.channel("news").add("bob").then(() =>
      c.cluster.channel("news").publish("hi")
    );
    await sim.clock.advance(3_600);
    expect(b.cluster.view().nodes.find(({ nodeId }) => nodeId === "c")?.status).toBe("suspect");
    sim.hub.heal();
    await sim.settle(published);
    await sim.clock.advance(1_000);
    expect(bob.received).toEqual(["hi"]);
  });

  test("channel.add() succeeds once an unresponsive node is declared down, even after deliveryTimeoutMs", async () => {
    await using it = await world({ deliveryTimeoutMs: 1_000 });
    const { sim, a, b } = it;
    b.connect("bob");
    it.c.cluster.channel("news").on("message", () => {});
    await sim.clock.advance(1);
    sim.hub.partition([["a", "b"], ["c"]]);
    const start = sim.clock.now();
    await sim.settle(a.cluster.channel("news").add("bob"));
    expect(b.events).toContain("down c timeout");
    expect(sim.clock.now() - start).toBeLessThan(5_600);
  });

  test("channel.add() succeeds if packets to a third node are lost, but packets from that node still arrive", async () => {
    await using it = await world({ deliveryTimeoutMs: 1_000 });
    const { sim, a, b } = it;
    b.connect("bob");
    it.c.cluster.channel("news").on("message", () => {});
    await sim.clock.advance(1);
    sim.hub.block("b", "c");
    await sim.settle(a.cluster.channel("news").add("bob"));
    expect(b.events).toContain("down c timeout");
  });

  test("remove() finds a client at the event `nodeup` of its node, even if unknownConnection is `fail`", async () => {
    await using it = await world({ unknownConnection: "fail" });
    const { sim, a, b } = it;
    b.connect("bob");
    await sim.settle(b.cluster.channel("news").add("bob"));
    sim.hub.partition([["b"]]);
    await sim.clock.runUntil(() => a.events.includes("down b timeout"));
    const removed = Promise.withResolvers<boolean>();
    a.cluster.on("nodeup", () => removed.resolve(a.cluster.channel("news").remove("bob")));
    sim.hub.heal();
    expect(await sim.settle(removed.promise)).toBe(true);
  });

  test("add() and remove() reject with `timeout` if a node that may have the connection does not answer", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    sim.hub.block("b", "a");
    b.connect("bob");
    const news = a.cluster.channel("news");
    expect(await sim.settle(codeOf(news.remove("bob")))).toBe("timeout");
    // The first search has left bob in the "not found" cache.
    expect(await sim.settle(codeOf(news.add("bob")))).toBe("timeout");
  });

  test("remove() finds a client that connected after its node had answered an earlier search", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    sim.hub.setFaults({ latencyMs: 200 }, "b", "a");
    const early = a.cluster.routeText("bob", "too early");
    await sim.clock.advance(50);
    b.connect("bob");
    const added = b.cluster.channel("news").add("bob");
    await sim.clock.advance(50);
    expect(await sim.settle(a.cluster.channel("news").remove("bob"))).toBe(true);
    await sim.settle(Promise.all([early, added]));
  });

  test("remove() resolves with false for an unknown connection if only a guest does not answer", async () => {
    await using it = await world();
    const { sim, a } = it;
    await sim.node("g", { guest: true });
    await sim.whole();
    await sim.clock.advance(100);
    sim.hub.partition([["g"]]);
    expect(await sim.settle(a.cluster.channel("news").remove("bob"))).toBe(false);
    expect(a.events).not.toContain("down g timeout");
  });

  longTest(
    "remove() rejects with `backpressure` if too many unknown connections are being searched for",
    async () => {
      await using it = await world();
      const { sim, a } = it;
      const news = a.cluster.channel("news");
      const calls = Array.from({ length: QUESTIONS_MAX }, (_, index) => news.remove(`unknown-${index}`));
      expect(await sim.settle(codeOf(news.remove("bob")))).toBe("backpressure");
      await sim.settle(Promise.all(calls));
    },
  );

  test.each([["news", 10], ["room:1", 3_600]])(
    "a second subscriber of %s on the same node waits less than %d ms for a silent node",
    async (name, limitMs) => {
      await using it = await world(ROOMS);
      const { sim, b } = it;
      b.connect("bob");
      await sim.settle(b.cluster.channel(name).add("bob"));
      sim.hub.partition([["a", "b"], ["c"]]);
      b.connect("eve", Infinity, { userId: "eve" });
      const start = sim.clock.now();
      await sim.settle(b.cluster.channel(name).add("eve"));
      expect(sim.clock.now() - start).toBeLessThan(limitMs);
    },
  );

  test("publish() counts a node with subscribers as `unknown` if the node does not answer", async () => {
    await using it = await world();
    const { sim, a, b, c } = it;
    b.connect("bob");
    c.connect("cat");
    await sim.settle(
      Promise.all([a.cluster.channel("news").add("bob"), a.cluster.channel("news").add("cat")]),
    );
    sim.hub.partition([["a", "b"], ["c"]]);
    expect(await sim.settle(a.cluster.channel("news").publish("x"))).toEqual({ connections: 1, unknown: 1 });
  });

  test("publish() and broadcast() do not count a node that shuts down as `unknown`", async () => {
    await using it = await world();
    const { sim, a, c } = it;
    c.connect("cat");
    const room = a.cluster.channel("news");
    await sim.settle(room.add("cat"));
    sim.hub.setFaults({ latencyMs: 20 });
    await sim.settle(c.cluster.shutdown());
    // Node a has not learned of the shutdown yet.
    expect(a.events).not.toContain("down c left");
    const nobody = { connections: 0, unknown: 0 };
    expect(await sim.settle(Promise.all([room.publish("x"), a.cluster.broadcast("x")]))).toEqual([
      nobody,
      nobody,
    ]);
  });

  test("publish() counts a node as `unknown` if its answer is lost, and it shuts down before sending it again", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.clock.runUntil(() => a.cluster.ready && b.cluster.ready);
    const bob = b.connect("bob", Infinity, { userId: "bob" });
    await sim.clock.advance(100);
    sim.hub.block("b", "a");
    const published = a.cluster.user("bob").publish("hi");
    await sim.clock.advance(3);
    sim.hub.heal();
    await sim.settle(b.cluster.shutdown({ force: true }));
    expect([await sim.settle(published), bob.received]).toEqual([{ connections: 0, unknown: 1 }, ["hi"]]);
    expect(a.events).toContain("down b left");
    await sim.stop();
  });

  test("publish() counts a node as `unknown` if it shuts down after only some of its clients got the message", async () => {
    await using it = await world({ clientBytesMax: 262_144 });
    const { sim, a, b } = it;
    const clients = ["alice", "bob"].map((name) => b.connect(name, 1_000));
    await sim.settle(Promise.all(["alice", "bob"].map((name) => b.cluster.channel("news").add(name))));
    // The copy for alice uses up the memory for clients, so the copy for bob has to wait.
    const published = a.cluster.channel("news").publish("x".repeat(100_000));
    await sim.clock.runUntil(() => clients[0]?.bufferedBytes !== 0, 1_000);
    await sim.settle(b.cluster.shutdown({ force: true }));
    expect(await sim.settle(published)).toEqual({ connections: 0, unknown: 1 });
  });

  test("publish() does not wait for a node once that node is suspected to be down", async () => {
    await using it = await world();
    const { sim, a, c } = it;
    c.connect("cat");
    const room = a.cluster.channel("news");
    await sim.settle(room.add("cat"));
    sim.hub.partition([["a", "b"], ["c"]]);
    const start = sim.clock.now();
    expect(await sim.settle(room.publish("first"))).toEqual({ connections: 0, unknown: 1 });
    expect(sim.clock.now() - start).toBeLessThan(3_600);
    const second = sim.clock.now();
    expect(await sim.settle(room.publish("second"))).toEqual({ connections: 0, unknown: 1 });
    expect(sim.clock.now() - second).toBeLessThan(10);
  });

  test("empty publications count towards the memory limit of the queue for a suspect node", async () => {
    await using it = await world({ peerTimeoutMs: 20_000 });
    const { sim, a, c } = it;
    const room = a.cluster.channel("news");
    let heard = 0;
    c.cluster.channel("news").on("message", () => heard++);
    await sim.clock.advance(100);
    sim.hub.partition([["a", "b"], ["c"]]);
    await sim.clock.runUntil(() => a.cluster.view().nodes.some(({ status }) => status === "suspect"));
    // The first publication fills the lane. The second one leaves 10 kB of the queue free.
    const long = ROUTER_DEFAULTS.waitingBytesMax - 10_000;
    for (const length of [long, long, ...Array(100).fill(0)]) await room.publish(new Uint8Array(length));
    sim.hub.heal();
    await sim.clock.runUntil(() => heard > 2);
    await sim.settle(room.publish("last"));
    expect(heard).toBeLessThan(50);
  });

  test("a queued publication still arrives if the receiving node is briefly suspect", async () => {
    await using it = await world();
    const { sim, a, c } = it;
    const heard: number[] = [];
    c.cluster.channel("news").on("message", ({ length }) => void heard.push(length));
    await sim.clock.advance(100);
    c.clock.pause();
    const room = a.cluster.channel("news");
    // The first publication fills the lane.
    await sim.settle(Promise.all([room.publish(new Uint8Array(7_000_000)), room.publish("1")]));
    c.clock.resume();
    await sim.clock.advance(100);
    await sim.settle(room.publish("22"));
    expect(heard).toEqual([7_000_000, 1, 2]);
  });

  test("clients get a `missed` frame for a newly started node only if a partition delayed its joining", async () => {
    await using it = await world();
    const { sim, a } = it;
    const alice = a.connectSdk("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    await sim.node("e");
    await sim.whole();
    sim.hub.block("a", "d");
    sim.hub.block("d", "a");
    const d = await sim.node("d");
    const dan = d.connectSdk("dan");
    await sim.settle(d.cluster.channel("news").add("dan"));
    const kinds = (): unknown => [alice, dan].map(({ received }) => received.map((frame) => frame[0]));
    expect(kinds()).toEqual([[], []]);
    sim.hub.heal();
    await sim.whole();
    await sim.clock.advance(10);
    expect(kinds()).toEqual([[KIND.missed], [KIND.missed]]);
  });

  test("when a node restarts, SDK clients are warned of missed publications only if that node had been unreachable", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const alice = a.connectSdk("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    sim.hub.partition([["a", "c"], ["b"]]);
    await sim.clock.advance(8_000);
    expect(await sim.settle(b.cluster.channel("news").publish("hi"))).toEqual({ connections: 0, unknown: 0 });
    let node = b;
    for (let restart = 0; restart < 2; restart++) {
      await sim.settle(node.cluster.shutdown());
      sim.hub.heal();
      node = await sim.node("b");
      await sim.whole();
      await sim.clock.advance(10);
      expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
    }
  });

  test("SDK clients are warned of missed publications if an unreachable node restarts within peerTimeoutMs", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const alice = a.connectSdk("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    sim.hub.partition([["a", "c"], ["b"]], { cut: true });
    await sim.settle(b.cluster.channel("news").publish("hi", { timeoutMs: 500 }));
    await sim.settle(b.cluster.shutdown({ force: true }));
    sim.hub.heal();
    await sim.node("b");
    await sim.clock.runUntil(() => a.events.includes("down b restarted"), 5_000);
    await sim.clock.advance(10);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
  });

  test("SDK clients of a paused node are warned of missed publications if the publishing node has restarted", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const alice = a.connectSdk("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    await sim.settle(it.c.cluster.shutdown());
    a.clock.pause();
    await sim.clock.runUntil(() => b.events.includes("down a timeout"));
    expect(await sim.settle(b.cluster.channel("news").publish("hi"))).toEqual({ connections: 0, unknown: 0 });
    await sim.settle(b.cluster.shutdown());
    a.clock.resume();
    await sim.node("b");
    await sim.whole();
    await sim.clock.advance(10);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
  });

  async function subscribeAlice(sim: SimCluster, node: Awaited<ReturnType<SimCluster["node"]>>) {
    const alice = node.connectSdk("alice");
    await sim.settle(node.cluster.channel("news").add("alice"));
    return alice;
  }

  async function restartPublisher(sim: SimCluster): Promise<void> {
    await sim.node("a");
    await sim.clock.advance(1_000);
  }

  test("SDK clients are warned of missed publications if the publishing node restarts just as a partition ends", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const [publisher, receiver] = [await sim.node("a"), await sim.node("b")];
    const alice = await subscribeAlice(sim, receiver);
    sim.hub.partition([["a"], ["b"]]);
    await sim.clock.advance(6_000);
    const published = await sim.settle(publisher.cluster.channel("news").publish("hi"));
    expect(published).toEqual({ connections: 0, unknown: 0 });
    sim.hub.heal();
    // Loses the publishing node's first frames in the new session, but not its shutdown notice.
    await sim.clock.runUntil(() => receiver.events.at(-1) === "up a");
    sim.hub.block("a", "b");
    await sim.clock.runUntil(() => publisher.events.at(-1) === "up b");
    sim.hub.heal();
    await sim.settle(publisher.cluster.shutdown({ force: true }));
    await restartPublisher(sim);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
    await sim.stop();
  });

  test("SDK clients are warned of missed publications if no frame of the publishing node arrived before its restart", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    sim.hub.partition([["a"], ["b"]]);
    const [publisher, receiver] = [await sim.node("a"), await sim.node("b")];
    const alice = await subscribeAlice(sim, receiver);
    await sim.settle(publisher.cluster.channel("news").publish("hi"));
    sim.hub.heal();
    await sim.clock.runUntil(() => receiver.events.includes("up a"));
    await sim.settle(publisher.cluster.shutdown());
    await restartPublisher(sim);
    expect(receiver.events).toEqual(["up a", "down a left", "up a"]);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
    await sim.stop();
  });

  test("SDK clients are warned of missed publications if a forced shutdown prevents their retransmission", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const [publisher, receiver] = [await sim.node("a"), await sim.node("b")];
    const alice = await subscribeAlice(sim, receiver);
    sim.hub.partition([["a"], ["b"]]);
    const published = await sim.settle(publisher.cluster.channel("news").publish("hi"));
    expect(published).toEqual({ connections: 0, unknown: 1 });
    sim.hub.heal();
    await sim.settle(publisher.cluster.shutdown({ force: true }));
    await restartPublisher(sim);
    expect(receiver.events).toEqual(["up a", "down a left", "up a"]);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed]);
    await sim.stop();
  });

  test("SDK clients are not warned after a forced shutdown if only the acknowledgements were outstanding", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const [publisher, receiver] = [await sim.node("a"), await sim.node("b")];
    const alice = await subscribeAlice(sim, receiver);
    await sim.clock.runUntil(() => publisher.cluster.ready);
    const publishing = publisher.cluster.channel("news").publish("hi");
    await sim.clock.advance(1);
    await sim.settle(Promise.all([publishing, publisher.cluster.shutdown({ force: true })]));
    await restartPublisher(sim);
    expect(receiver.events).toEqual(["up a", "down a left", "up a"]);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.publication]);
    await sim.stop();
  });

  test("SDK clients are not warned after a restart if only frames of the control lane were lost", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const [publisher, receiver] = [await sim.node("a"), await sim.node("b")];
    const alice = await subscribeAlice(sim, receiver);
    await sim.clock.runUntil(() => publisher.cluster.ready);
    sim.hub.block("a", "b");
    publisher.connect("bob");
    await sim.clock.advance(3);
    sim.hub.heal();
    await sim.settle(publisher.cluster.shutdown({ force: true }));
    await restartPublisher(sim);
    expect(receiver.events).toEqual(["up a", "down a left", "up a"]);
    expect(alice.received).toEqual([]);
    await sim.stop();
  });

  test("SDK clients are not warned after the orderly restart of a node that lost a session while it was joining", async () => {
    const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
    const receiver = await sim.node("b", { pingIntervalMs: 100, peerTimeoutMs: 500 });
    const alice = await subscribeAlice(sim, receiver);
    // Node a keeps joining, because it waits for the silent node c.
    sim.hub.tap(({ from }) => from !== "c");
    await sim.node("c");
    const publisher = await sim.node("a");
    await sim.clock.runUntil(() => publisher.events.includes("up b"));
    sim.hub.block("a", "b");
    await sim.clock.runUntil(() => receiver.events.includes("down a timeout"));
    sim.hub.heal();
    await sim.clock.runUntil(() => publisher.cluster.ready);
    await sim.settle(publisher.cluster.shutdown());
    await restartPublisher(sim);
    expect(receiver.events).toEqual(["up a", "down a timeout", "up a", "down a left", "up a"]);
    expect(alice.received).toEqual([]);
    await sim.stop();
  });

  test("when a partition ends, subscribed SDK clients learn that they may have missed publications", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const [alice, bob] = [a.connectSdk("alice"), a.connectSdk("bob")];
    await sim.settle(b.cluster.channel("news").add("alice"));
    const missed = (frames: readonly (string | Uint8Array)[]): number =>
      frames.filter((frame) => frame[0] === KIND.missed).length;
    sim.hub.partition([["a"], ["b", "c"]]);
    await sim.clock.advance(8_000);
    sim.hub.heal();
    await sim.whole();
    expect(missed(alice.received)).toBeGreaterThan(0);
    expect(missed(bob.received)).toBe(0);
  });

  test("if a node reconnects to many peers at once, its SDK clients get two `missed` frames, not one per peer", async () => {
    await using it = await world();
    const { sim, a } = it;
    for (const nodeId of ["d", "e"]) await sim.node(nodeId);
    const alice = a.connectSdk("alice");
    await sim.settle(a.cluster.channel("news").add("alice"));
    a.clock.pause();
    await sim.clock.advance(7_000);
    a.clock.resume();
    await sim.whole();
    await sim.clock.advance(3_000);
    expect(alice.received.map((frame) => frame[0])).toEqual([KIND.missed, KIND.missed]);
  });

  test.each([["a", "b"], ["b", "a"]])(
    "if only one node has timed the other out, no publication is lost once both are up again (%s to %s)",
    async (from, to) => {
      const sim = new SimCluster(1, { faults: { latencyMs: 2 } });
      const [publisher, receiver] = [await sim.node(from), await sim.node(to)];
      await sim.whole();
      sim.hub.block(from, to);
      await sim.clock.runUntil(() => receiver.events.includes(`down ${from} timeout`));
      const alice = receiver.connect("alice");
      await sim.settle(receiver.cluster.channel("news").add("alice"));
      await sim.clock.advance(3_000);
      const { promise: published, resolve } = Promise.withResolvers<unknown>();
      const publishIfUp = (): void => {
        if (![publisher, receiver].every(({ events }) => events.at(-1)?.startsWith("up"))) return;
        resolve(publisher.cluster.channel("news").publish("hi"));
      };
      for (const { cluster } of [publisher, receiver]) cluster.on("nodeup", publishIfUp);
      expect(publisher.events).toEqual([`up ${to}`]);
      sim.hub.heal();
      expect(await sim.settle(published)).toEqual({ connections: 1, unknown: 0 });
      expect(alice.received).toEqual(["hi"]);
      await sim.stop();
    },
  );
});

describe("a client that moves to another node with the same connectionId", () => {
  /** Alice is in a room on node a. Then she connects to node b. Node a learns of the move 200 ms later. */
  async function moving(): Promise<World & { readonly events: string[] }> {
    const it = await world(ROOMS);
    const { sim, a, b, c } = it;
    const events: string[] = [];
    a.connect("alice");
    const room = c.cluster.channel("room:1");
    await sim.settle(room.add("alice"));
    for (const event of ["join", "leave"] as const) room.on(event, () => void events.push(event));
    await sim.settle(room.members());
    events.length = 0;
    sim.hub.setFaults({ latencyMs: 200 }, "b", "a");
    sim.hub.setFaults({ latencyMs: 20 }, "a", "c");
    b.connect("alice");
    return { ...it, events };
  }

  test("no `leave` or `join` is emitted when add() on a client's new node races with remove() on its old node", async () => {
    await using it = await moving();
    const { sim, a, b, events } = it;
    const joined = b.cluster.channel("room:1").add("alice");
    await sim.clock.advance(50);
    void a.cluster.channel("room:1").remove("alice");
    await sim.settle(joined);
    await sim.clock.advance(10_000);
    expect(events).toEqual([]);
  });

  test("add() and remove() reject with `timeout` if a client reconnects during every attempt", async () => {
    await using it = await world(ROOMS);
    const { sim, a, b } = it;
    sim.hub.setFaults({ latencyMs: 20 });
    const room = b.cluster.channel("room:1");
    const codes: string[] = [];
    for (let ms = 0; ms < 2_000; ms += 10) {
      a.connect("eve");
      await sim.clock.advance(10);
      if (ms !== 100) continue;
      for (const call of [room.add("eve"), room.remove("eve")]) {
        void codeOf(call).then((code) => codes.push(code));
      }
    }
    expect(codes).toEqual(["timeout", "timeout"]);
  });

  test("add() takes effect on a client's new node if the client is moving between nodes", async () => {
    await using it = await moving();
    const { sim, c } = it;
    const news = c.cluster.channel("news");
    await sim.settle(news.add("alice"));
    expect(await sim.settle(news.publish("hi"))).toEqual({ connections: 1, unknown: 0 });
  });

  test("remove() takes effect on a client's new node if the client is moving between nodes", async () => {
    await using it = await moving();
    const { sim, b, c } = it;
    const joined = b.cluster.channel("room:1").add("alice");
    expect(await sim.settle(c.cluster.channel("room:1").remove("alice"))).toBe(true);
    await sim.settle(joined);
    expect(await sim.settle(c.cluster.channel("room:1").members())).toEqual([]);
  });
});
