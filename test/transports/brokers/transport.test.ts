/**
 * Tests `BrokerTransport`, the code that the transports for all kinds of brokers share. Uses a fake broker in
 * virtual time.
 */
import { describe, expect, test } from "bun:test";
import { type Bytes, concatBytes, utf8 } from "../../../src/lib/bytes.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { ClusterLinks } from "../../../src/peers/link/links.ts";
import type { TransportSink } from "../../../src/peers/transport.ts";
import { DEFAULT_LIMITS } from "../../../transports/brokers/contract.ts";
import { BrokerKeys, channelOf, headerOf, KIND } from "../../../transports/brokers/keys.ts";
import { BrokerPeers } from "../../../transports/brokers/peers.ts";
import { BrokerTransport } from "../../../transports/brokers/transport.ts";
import { transportConformance } from "../../support/conformance.ts";
import { FakeBroker } from "./fake_broker.ts";
import { pendingCrypto } from "../../support/pending_crypto.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { simWorld } from "../../support/sim_world.ts";

const newClock = (): SimClock => new SimClock({ pending: pendingCrypto });

transportConformance("a broker in virtual time", {
  features: [],
  announcesStops: false,
  make() {
    const clock = newClock();
    const random = seededRandom(5);
    const broker = new FakeBroker(clock);
    const options = { clusterName: "one", secret: "s", dev: false };
    return Promise.resolve(simWorld(
      clock,
      (nodeId) =>
        Promise.resolve(
          new BrokerTransport(broker.brokers(), options, { nodeId, clock, random, logger: silentLogger }),
        ),
    ));
  },
});

let seed = 1;

class Station implements TransportSink {
  readonly lines: string[] = [];
  readonly log: string[] = [];
  readonly transport: BrokerTransport;

  constructor(
    world: { broker: FakeBroker; clock: SimClock },
    nodeId: string,
    options: {
      clusterName?: string;
      secret?: string | string[] | undefined;
      dev?: boolean;
      database?: number;
    } = {},
  ) {
    const note = (message: string, fields: object = {}): void =>
      void this.log.push(message + ("reason" in fields ? `: ${fields.reason}` : ""));
    this.transport = new BrokerTransport(
      world.broker.brokers(options.database),
      { clusterName: "one", secret: "s", dev: false, ...options },
      {
        nodeId,
        clock: world.clock,
        random: seededRandom(seed++),
        logger: { debug() {}, info: note, warn: note, error: note },
      },
    );
  }

  packet(from: string, packet: Bytes): void {
    this.lines.push(`${from}: ${new TextDecoder().decode(packet)}`);
  }

  peerSeen(nodeId: string): void {
    this.lines.push(`seen ${nodeId}`);
  }

  peerGone(nodeId: string): void {
    this.lines.push(`gone ${nodeId}`);
  }

  has(line: string): boolean {
    return this.lines.includes(line);
  }
}

async function two(): Promise<{ clock: SimClock; broker: FakeBroker; a: Station; b: Station }> {
  const clock = newClock();
  const broker = new FakeBroker(clock);
  const a = new Station({ broker, clock }, "a"), b = new Station({ broker, clock }, "b");
  for (const station of [a, b]) {
    void station.transport.start(station);
    await clock.advance(100);
  }
  await clock.runUntil(() => a.has("seen b") && b.has("seen a"), 1_000);
  return { clock, broker, a, b };
}

describe("BrokerTransport", () => {
  test("a broker transport requires a secret unless the option `dev` is set", () => {
    const world = { clock: newClock(), broker: new FakeBroker(newClock()) };
    expect(() => new Station(world, "a", { secret: undefined })).toThrow("needs a secret");
    expect(() => new Station(world, "a", { secret: "" })).toThrow("needs a secret");
    expect(() => new Station(world, "a", { secret: undefined, dev: true })).not.toThrow();
  });

  test("discovery over a broker ends after half a second if no node answers", async () => {
    const { clock, broker, a, b } = await two();
    await clock.runUntil(() => !a.transport.isDiscovering && !b.transport.isDiscovering, 1_000);
    for (const [world, ms] of [[broker, 100], [new FakeBroker(clock), 500]] as const) {
      const late = new Station({ broker: world, clock }, "late");
      void late.transport.start(late);
      const startedAt = clock.now();
      while (late.transport.isDiscovering && clock.now() - startedAt < 1_000) await clock.advance(10);
      expect(late.has("seen a")).toBe(world === broker);
      expect(clock.now() - startedAt).toBeLessThan(ms + 100);
      expect(clock.now() - startedAt).toBeGreaterThan(ms - 100);
    }
  });

  test("nodes that start together do not end each other's discovery, because a running node may answer later", async () => {
    const { clock, a, b } = await two();
    expect([a.transport.isDiscovering, b.transport.isDiscovering]).toEqual([true, true]);
    await clock.runUntil(() => !a.transport.isDiscovering && !b.transport.isDiscovering, 500);
  });

  test.each([
    ["name", { clusterName: "other" }],
    ["secret", { secret: "other" }],
  ])("a broker transport does not find nodes of a cluster with another %s", async (_what, options) => {
    const { clock, broker, a } = await two();
    const other = new Station({ broker, clock }, "c", options);
    void other.transport.start(other);
    await clock.advance(20_000);
    expect([a.has("seen c"), other.lines]).toEqual([false, []]);
  });

  test("a broker transport retries until the broker is available, and logs the failure and the recovery once each", async () => {
    const clock = newClock();
    const broker = new FakeBroker(clock);
    broker.state = "refuses";
    const a = new Station({ broker, clock }, "a");
    await a.transport.start(a);
    await clock.advance(120_000);
    expect(a.log).toEqual(["cannot connect to the broker; retrying: nobody is there"]);
    const pauses = broker.attempts.slice(1).map((at, index) => at - (broker.attempts[index] ?? 0));
    expect([Math.max(...pauses) < 3_000, Math.min(...pauses.slice(8)) >= 1_000]).toEqual([true, true]);
    broker.state = "up";
    await clock.advance(10_000);
    expect([a.log[1], a.log.length, broker.open]).toEqual(["the broker works again", 2, 1]);
  });

  test.each([
    ["long", 8_000],
    ["soon", 3_000],
  ])(
    "nodes keep their sessions if the broker is away for 2.8 s, %s after the previous outage",
    async (_when, upMs) => {
      const clock = newClock();
      const broker = new FakeBroker(clock);
      const options = { clusterName: "one", secret: "only the nodes know" };
      const random = seededRandom(1);
      const nodes = ["a", "b", "c"].map((nodeId) => {
        const context = { nodeId, clock, random, logger: silentLogger };
        const transport = new BrokerTransport(broker.brokers(), { ...options, dev: false }, context);
        return new ClusterLinks(transport, options, context);
      });
      for (const links of nodes) void links.start();
      for (let outage = 0; outage < 10; outage++) {
        await clock.advance(upMs);
        broker.state = "refuses";
        broker.cut();
        await clock.advance(2_800);
        broker.state = "up";
      }
      await clock.advance(8_000);
      const sessions = nodes.map((links) => [links.stats().sessionsStarted, links.stats().sessionsEnded]);
      expect(sessions).toEqual([[2, 0], [2, 0], [2, 0]]);
    },
  );

  test.each([0, 170])(
    "three idle nodes that start %d ms apart publish less than five messages a second",
    async (gapMs) => {
      const clock = newClock(), broker = new FakeBroker(clock), random = seededRandom(1);
      const options = { clusterName: "one", secret: "only the nodes know" }, nodes = [];
      for (const nodeId of "abc") {
        const context = { nodeId, clock, random, logger: silentLogger };
        const redis = { ...broker.broker(), ...DEFAULT_LIMITS };
        const transport = new BrokerTransport(
          { name: "fake", discovers: redis, carries: redis },
          { ...options, dev: false },
          context,
        );
        const links = new ClusterLinks(transport, options, context);
        nodes.push(links);
        void links.start();
        await clock.advance(gapMs);
      }
      await clock.advance(10_000);
      const before = broker.published.length;
      await clock.advance(60_000);
      expect(broker.published.length - before).toBeLessThan(5 * 60);
      expect(nodes.map((links) => [...links.sessions()].length)).toEqual([2, 2, 2]);
    },
  );

  test("a broker transport backs off if the broker stays away after a lost connection", async () => {
    const { clock, broker } = await two();
    await clock.advance(10_000);
    broker.state = "refuses";
    broker.cut();
    await clock.advance(10_000);
    const before = broker.attempts.length;
    await clock.advance(60_000);
    expect(broker.attempts.length - before < 80).toBe(true);
  });

  test("a broker transport backs off if the broker accepts connections but delivers no messages", async () => {
    const { clock, broker } = await two();
    broker.mute = true;
    await clock.advance(30_000);
    const before = broker.attempts.length;
    await clock.advance(60_000);
    expect(broker.attempts.length - before).toBeLessThan(36);
  });

  test("a broker transport logs each distinct failure reason once per outage", async () => {
    const clock = newClock();
    const broker = new FakeBroker(clock);
    broker.state = "refuses";
    const a = new Station({ broker, clock }, "a");
    await a.transport.start(a);
    for (
      const reason of [
        "no answer after 3 ms",
        "no answer after 4 ms",
        "wrong password",
        "no answer after 5 ms",
      ]
    ) {
      broker.reason = reason;
      await clock.advance(10_000);
    }
    expect(a.log).toEqual([
      "cannot connect to the broker; retrying: no answer after 3 ms",
      "still cannot use the broker, for another reason: wrong password",
    ]);
    broker.state = "up";
    await clock.advance(10_000);
    broker.state = "refuses";
    broker.cut();
    await clock.advance(10_000);
    expect(a.log.slice(2)).toEqual([
      "the broker works again",
      "lost the connection to the broker; retrying: cut",
      "still cannot use the broker, for another reason: no answer after 5 ms",
    ]);
  });

  test("a broker transport reports the number of unavailable brokers in the `brokers-away` counter", async () => {
    const { clock, broker, a } = await two();
    expect(a.transport.counters()["brokers-away"]).toBe(0);
    broker.state = "refuses";
    broker.cut();
    expect(a.transport.counters()["brokers-away"]).toBe(1);
    broker.state = "up";
    await clock.advance(10_000);
    expect(a.transport.counters()["brokers-away"]).toBe(0);
  });

  test("a broker transport aborts and retries a connection attempt that hangs", async () => {
    const clock = newClock();
    const broker = new FakeBroker(clock);
    broker.state = "hangs";
    const a = new Station({ broker, clock }, "a");
    await a.transport.start(a);
    await clock.advance(11_000);
    expect([a.log.length, broker.attempts.length]).toEqual([1, 2]);
    await a.transport.stop();
    expect([broker.open, clock.timers]).toEqual([0, 0]);
  });

  test("a broker transport reconnects when the broker stops delivering messages, but not when peers are idle", async () => {
    const { clock, broker, a } = await two();
    await clock.advance(30_000);
    expect(broker.attempts.length).toBe(2);
    broker.mute = true;
    await clock.advance(6_000);
    expect(broker.attempts.length >= 4).toBe(true);
    expect(a.log[0]).toContain("lost the connection to the broker; retrying: received no message for");
    broker.mute = false;
    await clock.advance(10_000);
    expect(a.log.at(-1)).toBe("the broker works again");
    a.transport.send("b", utf8("again"));
    await clock.advance(10);
    const before = broker.attempts.length;
    await clock.advance(60_000);
    expect(broker.attempts.length).toBe(before);
  });

  test("when the broker stops accepting messages, the transport keeps its send queue bounded and reconnects", async () => {
    const { clock, broker, a } = await two();
    broker.publishing = "stuck";
    const packet = new Uint8Array(131_072);
    for (let count = 0; count < 1_000; count++) a.transport.send("b", packet);
    expect(a.transport.queuedBytes("b") <= 32 * 1_048_576).toBe(true);
    expect(a.transport.counters()["queue-full"] > 700).toBe(true);
    await clock.advance(4_000);
    expect(a.log[0]).toContain("the broker accepted no message for");
    broker.publishing = "taken";
    await clock.advance(10_000);
    expect(a.transport.queuedBytes("b")).toBe(0);
    a.transport.send("b", utf8("again"));
  });

  test("a broker transport stays connected while a large backlog drains slowly", async () => {
    const { clock, broker, a, b } = await two();
    broker.bytesPerSecond = 500_000;
    for (let count = 0; count < 64; count++) a.transport.send("b", new Uint8Array(131_072));
    await clock.runUntil(() => b.lines.filter((line) => line.startsWith("a: ")).length === 64, 20_000);
    expect([broker.attempts.length, a.log]).toEqual([2, []]);
  });

  test("a broker transport counts messages that the broker rejects, and logs the broker's reason when the connection is lost", async () => {
    const { clock, broker, a } = await two();
    broker.publishing = "refused";
    a.transport.send("b", utf8("one"));
    await clock.advance(500);
    expect([a.transport.counters().refused >= 1, broker.attempts.length]).toEqual([true, 2]);
    await clock.advance(6_000);
    expect(a.log[0]).toContain("too many requests");
  });

  test("a broker transport drops and counts packets that are sent while the broker is unavailable", async () => {
    const { clock, broker, a, b } = await two();
    broker.state = "refuses";
    broker.cut();
    a.transport.send("b", utf8("lost"));
    await clock.advance(20_000);
    broker.state = "up";
    await clock.advance(10_000);
    a.transport.send("b", utf8("found"));
    await clock.advance(10);
    expect([b.has("a: lost"), b.has("a: found")]).toEqual([false, true]);
    expect(a.transport.counters().disconnected).toBe(1);
  });

  test("a broker transport asks the unknown sender of a packet to introduce itself", async () => {
    const { clock, broker, a } = await two();
    const again = new Station({ broker, clock }, "b");
    broker.mute = true;
    await again.transport.start(again);
    await clock.advance(5);
    broker.mute = false;
    // The restarted node b does not know node a yet, because the muted broker dropped the discovery messages.
    a.transport.send("b", utf8("who?"));
    await clock.runUntil(() => again.has("seen a"), 100);
    a.transport.send("b", utf8("it is me"));
    await clock.advance(10);
    expect(again.has("a: it is me")).toBe(true);
    expect(again.transport.counters()["unknown-sender"]).toBe(1);
  });

  test("a broker transport delivers packets that arrive while it decrypts their sender's introduction", async () => {
    const { clock, broker, a } = await two();
    // The restarted node b does not know node a, because the muted broker drops the discovery messages.
    const again = new Station({ broker, clock }, "b");
    broker.mute = true;
    await again.transport.start(again);
    await clock.advance(5);
    const before = broker.published.length;
    a.transport.broadcast(utf8("one"));
    await clock.advance(0);
    for (const text of ["two", "three"]) a.transport.send("b", utf8(text));
    await clock.advance(0);
    broker.deliverTogether(broker.published.slice(before));
    await clock.advance(0);
    expect(again.lines).toEqual(["seen a", "a: one", "a: two", "a: three"]);
  });

  test("a node does not answer a discovery request that it is still decrypting when its links begin to stop", async () => {
    const clock = newClock();
    const broker = new FakeBroker(clock);
    const context = { nodeId: "leaving", clock, random: seededRandom(seed++), logger: silentLogger };
    const options = { clusterName: "one", secret: "only the nodes know" };
    const transport = new BrokerTransport(broker.brokers(), { ...options, dev: false }, context);
    const links = new ClusterLinks(transport, options, context);
    void links.start();
    const a = new Station({ broker, clock }, "a", options);
    void a.transport.start(a);
    await clock.advance(100);
    broker.mute = true;
    const before = broker.published.length;
    const late = new Station({ broker, clock }, "late", options);
    await late.transport.start(late);
    await clock.advance(5);
    broker.mute = false;
    broker.deliverTogether(broker.published.slice(before));
    void links.stop();
    await clock.advance(100);
    expect([late.has("seen a"), late.has("seen leaving")]).toEqual([true, false]);
  });

  test("a broker transport ignores another process with the same nodeId, and logs the conflict only once", async () => {
    const { clock, broker, a } = await two();
    const rival = new Station({ broker, clock }, "a");
    await rival.transport.start(rival);
    await clock.advance(100);
    rival.transport.broadcast(utf8("me"));
    rival.transport.broadcast(utf8("me too"));
    await clock.advance(100);
    expect(a.log).toEqual(["another process uses the nodeId of this node, or used it until just now"]);
    expect(a.transport.counters()["own-id"]).toBe(3);
    expect(a.has("a: me")).toBe(false);
  });

  test("a broker transport ignores forged discovery messages and rate-limits their decryption", async () => {
    const { clock, broker, a } = await two();
    const discovery = broker.published.find(({ message }) => message[0] === 0x12)?.channel;
    const note = broker.published.findLast(({ channel, message }) =>
      channel === discovery && message[0] === 0x12
    );
    a.lines.length = 0;
    for (let at = 1; at < (note?.message.byteLength ?? 0); at++) {
      const altered = note?.message.slice() ?? new Uint8Array(0);
      altered[at] = (altered[at] ?? 0) ^ 1;
      broker.publish(note?.channel ?? "", altered);
    }
    await clock.advance(10);
    expect(a.lines).toEqual([]);
    expect(a.transport.counters().forged >= 40).toBe(true);
    await clock.advance(2_000);
    for (let count = 0; count < 3_000; count++) {
      broker.publish(note?.channel ?? "", new Uint8Array(17).fill(0x12));
    }
    await clock.advance(10);
    expect(a.transport.counters().flood >= 1_900).toBe(true);
  });

  test("a broker transport rate-limits its answers when an attacker replays a discovery request", async () => {
    const { clock, broker, a } = await two();
    const asking = broker.published.find(({ message }) => message[0] === 0x12);
    await clock.advance(2_000);
    const before = broker.published.length;
    for (let count = 0; count < 500; count++) broker.publish(asking?.channel ?? "", asking?.message as Bytes);
    await clock.advance(500);
    expect(broker.published.length - before - 500 <= 8).toBe(true);
    expect(a.transport.counters().forged).toBe(0);
  });

  test("a broker transport stops after 5 s even if a connection to the broker does not close", async () => {
    const { clock, broker, a, b } = await two();
    broker.holds = true;
    let stopped = false;
    void a.transport.stop();
    // A second call of `stop()` must wait as well.
    void a.transport.stop().then(() => stopped = true);
    await clock.advance(4_900);
    expect(stopped).toBe(false);
    await clock.advance(200);
    expect([stopped, a.log.at(-1)]).toEqual([true, "a connection to the broker did not close in time"]);
    await clock.advance(0);
    broker.holds = false;
    await b.transport.stop();
    expect(clock.timers).toBe(0);
  });

  test("a transport with separate brokers for discovery and packets does not announce its node until both are connected", async () => {
    const clock = newClock();
    const discovers = new FakeBroker(clock), carries = new FakeBroker(clock);
    carries.state = "refuses";
    const transport = new BrokerTransport(
      { name: "two", discovers: discovers.broker(), carries: carries.broker() },
      { clusterName: "one", secret: "s", dev: false },
      { nodeId: "a", clock, random: seededRandom(seed++), logger: silentLogger },
    );
    await transport.start({ packet() {}, peerSeen() {}, peerGone() {} });
    const introductions = (): number =>
      discovers.published.filter(({ message }) => message[0] === 0x12).length;
    await clock.advance(10_000);
    expect([discovers.open, introductions()]).toEqual([1, 0]);
    carries.state = "up";
    await clock.advance(10_000);
    expect(introductions()).toBe(1);
    await transport.stop();
  });

  test("the peer table keeps a peer's new broker channel when the old channel is evicted", () => {
    const peers = new BrokerPeers();
    for (const channel of ["former", "new"]) peers.introduce("a", channel);
    for (let guest = 1; guest < 4_096; guest++) peers.introduce(`guest ${guest}`, `channel ${guest}`);
    expect([peers.nodeAt("former"), peers.channelOf("a")]).toEqual([undefined, "new"]);
  });

  test("a broker transport releases all connections and timers when it stops", async () => {
    const { clock, broker, a, b } = await two();
    await Promise.all([a.transport.stop(), b.transport.stop()]);
    expect([broker.open, clock.timers]).toEqual([0, 0]);
  });
});

describe("nodes that share a broker", () => {
  /** Starts a node for each row of a nodeId and options, and lets them find each other. */
  async function started(...rows: [string, ConstructorParameters<typeof Station>[2]][]) {
    const clock = newClock(), broker = new FakeBroker(clock);
    const stations = rows.map(([nodeId, options]) => new Station({ broker, clock }, nodeId, options));
    for (const station of stations) {
      await station.transport.start(station);
      await clock.advance(100);
    }
    for (const { transport } of stations) transport.broadcast(utf8("all"));
    await clock.advance(100);
    return { clock, broker, stations };
  }
  const packetsOf = ({ lines }: Station): string[] => lines.filter((line) => !line.startsWith("seen"));

  test("nodes hear only those on their own database, even with equal nodeIds, and warn once", async () => {
    const { clock, stations } = await started(
      ...[0, 1, 2].flatMap((database) => ["a", "b"].map((nodeId) => [nodeId, { database }])),
    );
    for (const database of [0, 1, 2]) stations[2 * database].transport.send("b", utf8(`${database}`));
    await clock.advance(100);
    expect(stations.map(packetsOf)).toEqual(
      [0, 1, 2].flatMap((database) => [["b: all"], ["a: all", `a: ${database}`]]),
    );
    for (const { log } of stations) {
      expect(log).toEqual([expect.stringMatching(/another Redis database.*clusterName/)]);
    }
  });

  test("a node on database 1 exchanges packets with a node of a release that ignores databases", async () => {
    const { clock, broker, stations: [a] } = await started(["a", { database: 1 }]);
    const keys = await BrokerKeys.derive("one", "s");
    const [old, own] = await Promise.all(["old", "a"].map((nodeId) => keys.addressOf(nodeId)));
    const introduction = {
      nodeId: "old",
      instance: new Uint8Array(4),
      database: undefined,
      asks: true,
      hasDiscovered: false,
    };
    broker.publish(
      await keys.discoveryChannel(),
      await keys.encryptIntroduction(old, introduction, seededRandom(1)),
    );
    broker.publish(channelOf(own), concatBytes(headerOf(KIND.packet, old), utf8("hello")));
    await clock.advance(100);
    a.transport.send("old", utf8("welcome"));
    const [answer, packet] = broker.published.filter(({ channel }) => channel === channelOf(old));
    expect((await keys.decryptIntroduction(answer.message))?.nodeId).toBe("a");
    expect(packet.message).toEqual(concatBytes(headerOf(KIND.packet, own), utf8("welcome")));
    expect([packetsOf(a), a.log]).toEqual([["old: hello"], []]);
  });

  test("nodes on database 1 hear each other without a warning while their secret is being changed", async () => {
    const { clock, stations } = await started(["a", { database: 1, secret: ["s", "t"] }], ["b", {
      database: 1,
      secret: ["t", "s"],
    }]);
    stations[0].transport.send("b", utf8("one"));
    await clock.advance(100);
    expect(stations.map((station) => [packetsOf(station), station.log])).toEqual([[["b: all"], []], [[
      "a: all",
      "a: one",
    ], []]]);
  });

  test("nodes with the same cluster name and another secret warn once, and are not refused", async () => {
    const { stations } = await started(["a", {}], ["b", { secret: "t" }], ["c", { secret: "u" }], ["d", {
      clusterName: "two",
    }]);
    const warning = expect.stringContaining("another secret");
    expect(stations.map(({ log }) => log)).toEqual([[warning], [warning], [warning], []]);
    expect(stations.filter(({ transport }) => transport.refusal !== undefined)).toEqual([]);
  });

  test("a transport has a refusal while the broker refuses it, but not while the broker works or is away", async () => {
    const { clock, broker, stations: [{ transport }] } = await started(["a", {}]);
    const after = async (state: FakeBroker["state"], reason: string, ms: number) => {
      Object.assign(broker, { state, reason }).cut();
      await clock.advance(ms);
      return transport.refusal;
    };
    expect(await after("refuses", "nobody is there", 1_000)).toBeUndefined();
    expect(await after("refuses", "wrong password", 60_000)).toBe("cannot use the broker: mend it");
    expect(await after("refuses", "nobody is there", 15_000)).toBeUndefined();
    expect(await after("refuses", "wrong password", 4_000)).toBeDefined();
    expect(await after("up", "", 4_000)).toBeUndefined();
  });
});
