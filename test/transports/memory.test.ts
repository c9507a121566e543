import { describe, expect, test } from "bun:test";
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { seededRandom } from "../../src/lib/random.ts";
import type { TransportSink } from "../../src/peers/transport.ts";
import { MemoryHub, type MemoryHubOptions } from "../../transports/memory.ts";
import { transportConformance } from "../support/conformance.ts";
import { SimClock } from "../support/sim_clock.ts";
import { simWorld } from "../support/sim_world.ts";
import { until } from "../support/until.ts";
import { longTest } from "../support/long_test.ts";

function conformance(name: string, options: Partial<MemoryHubOptions>, lossless: boolean): void {
  transportConformance(name, {
    features: lossless ? ["lossless"] : [],
    announcesStops: true,
    make() {
      const clock = new SimClock();
      const random = seededRandom(42);
      const hub = new MemoryHub({ clock, random, ...options });
      return Promise.resolve(simWorld(
        clock,
        (nodeId) => Promise.resolve(hub.transport(nodeId)),
        async (nodeId) => {
          for (let round = 0; round < 100; round++) hub.inject("outsider", nodeId, random.bytes(round));
          await clock.advance(100);
        },
      ));
    },
  });
}

conformance("memory", {}, true);
conformance("memory with latency, jitter and little bandwidth", {
  features: ["lossless"],
  faults: { latencyMs: 20, jitterMs: 30, bytesPerSecond: 10_000_000 },
}, true);
conformance("memory with loss, duplication and reordering", {
  faults: { lossProbability: 0.2, duplicationProbability: 0.1, reorderProbability: 0.3, latencyMs: 5 },
}, false);

test("the transport never sets a timer with a negative delay, which would trigger a Node warning", async () => {
  const delays: number[] = [];
  let now = 0;
  const clock: Clock = {
    now: () => now++,
    wallTime: () => 0,
    timer(delayMs, fire) {
      delays.push(delayMs);
      return systemClock.timer(0, fire);
    },
  };
  const hub = new MemoryHub({ clock, random: seededRandom(1) });
  const recorder = new Recorder();
  for (const nodeId of ["a", "b"]) await hub.transport(nodeId).start(recorder);
  await until("both are seen", () => recorder.lines.length === 2);
  expect(delays.filter((delayMs) => delayMs < 0)).toEqual([]);
});

/** Records packets and events as lines of text. */
class Recorder implements TransportSink {
  readonly lines: string[] = [];

  packet(from: string, packet: Bytes): void {
    this.lines.push(`${from}: ${new TextDecoder().decode(packet)}`);
  }

  peerSeen(nodeId: string): void {
    this.lines.push(`seen ${nodeId}`);
  }

  peerGone(nodeId: string): void {
    this.lines.push(`gone ${nodeId}`);
  }

  /** Returns the lines that were recorded since the last call of `take()`. */
  take(): string[] {
    return this.lines.splice(0);
  }
}

async function pair(options: Partial<MemoryHubOptions> = {}) {
  const clock = new SimClock();
  const hub = new MemoryHub({ clock, random: seededRandom(1), ...options });
  const [a, b] = [hub.transport("a"), hub.transport("b")];
  const [atA, atB] = [new Recorder(), new Recorder()];
  await a.start(atA);
  await b.start(atB);
  await clock.advance(1_000);
  atA.take();
  atB.take();
  return { clock, hub, a, b, atA, atB };
}

describe("MemoryHub", () => {
  test("a node that restarts while packets to it are in flight sees its peers before discovery ends", async () => {
    const { clock, hub, a, b } = await pair({ features: ["lossless"], faults: { latencyMs: 20 } });
    a.send("b", utf8("x"));
    await b.stop();
    const [restarted, recorder] = [hub.transport("b"), new Recorder()];
    await restarted.start(recorder);
    await clock.runUntil(() => restarted.isDiscovering === false, 100);
    expect(recorder.take()).toEqual(["seen a"]);
  });

  test("a MemoryHub notifies a node when another node starts or stops", async () => {
    const clock = new SimClock();
    const hub = new MemoryHub({ clock, random: seededRandom(1) });
    const [a, b] = [hub.transport("a"), hub.transport("b")];
    const recorder = new Recorder();
    await a.start(recorder);
    await b.start(new Recorder());
    expect(recorder.lines).toEqual([]);
    await clock.advance(0);
    await b.stop();
    await clock.advance(0);
    expect(recorder.lines).toEqual(["seen b", "gone b"]);
    await a.stop();
    expect(clock.timers).toBe(0);
  });

  test("a MemoryHub copies packets when they are sent", async () => {
    const { clock, a, atB } = await pair();
    const packet = utf8("before");
    a.send("b", packet);
    packet.fill(0);
    await clock.advance(0);
    expect(atB.take()).toEqual(["a: before"]);
  });

  test("a MemoryHub loses, duplicates and reorders packets at the configured rates, and reproducibly for each seed", async () => {
    const run = async (): Promise<string[]> => {
      const { clock, a, atB } = await pair({
        faults: { lossProbability: 0.1, duplicationProbability: 0.1, reorderProbability: 0.1, latencyMs: 1 },
      });
      for (let number = 0; number < 1_000; number++) {
        a.send("b", utf8(String(number)));
        await clock.advance(1);
      }
      await clock.advance(100);
      return atB.take();
    };
    const lines = await run();
    const numbers = lines.map((line) => Number(line.slice(3)));
    const different = new Set(numbers).size;
    expect(different).toBeGreaterThan(850);
    expect(different).toBeLessThan(950);
    expect(numbers.length - different).toBeGreaterThan(50);
    expect(numbers.some((number, index) => number < (numbers[index - 1] ?? 0))).toBe(true);
    expect(await run()).toEqual(lines);
  });

  test("setFaults() can change the faults in one direction while the nodes are running", async () => {
    const { clock, hub, a, b, atA, atB } = await pair({ faults: {} });
    hub.setFaults({ lossProbability: 1 }, "a", "b");
    a.send("b", utf8("lost"));
    b.send("a", utf8("passes"));
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["b: passes"], []]);
    hub.setFaults({ latencyMs: 50 }, "a", "b");
    a.send("b", utf8("late"));
    await clock.advance(49);
    expect(atB.take()).toEqual([]);
    await clock.advance(1);
    expect(atB.take()).toEqual(["a: late"]);
  });

  test("a MemoryHub limits the bandwidth, reports queued bytes exactly, and drops packets when the queue is full", async () => {
    const { clock, a, atB } = await pair({ faults: { bytesPerSecond: 1_000, queueBytesMax: 250 } });
    for (const letter of "abc") a.send("b", utf8(letter.repeat(100)));
    expect(a.queuedBytes("b")).toBe(200);
    await clock.advance(99);
    expect([a.queuedBytes("b"), atB.take().length]).toEqual([200, 0]);
    await clock.advance(1);
    expect([a.queuedBytes("b"), atB.take().length]).toEqual([100, 1]);
    await clock.advance(1_000);
    expect([a.queuedBytes("b"), atB.take().length]).toEqual([0, 1]);
  });

  test("block() and partition() silently drop packets until heal() is called", async () => {
    const { clock, hub, a, b, atA, atB } = await pair({ faults: {} });
    hub.block("a", "b");
    a.send("b", utf8("blocked"));
    b.send("a", utf8("other direction"));
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["b: other direction"], []]);
    hub.heal("a", "b");
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["seen b"], ["seen a"]]);
    hub.partition([["a"], ["b"]]);
    a.send("b", utf8("parted"));
    b.send("a", utf8("parted"));
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([[], []]);
    hub.heal();
    a.send("b", utf8("healed"));
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["seen b"], ["seen a", "a: healed"]]);
  });

  test("a node that starts during a partition can reach only the nodes that were not passed to partition()", async () => {
    const { clock, hub, a, atA } = await pair({ faults: {} });
    hub.partition([["a"]]);
    const c = hub.transport("c");
    const atC = new Recorder();
    await c.start(atC);
    a.send("c", utf8("parted"));
    await clock.advance(0);
    expect([atA.take(), atC.take()]).toEqual([[], ["seen b"]]);
  });

  test("a lossless hub keeps packets in order when a new partition replaces the old one", async () => {
    const { clock, hub, a, atB } = await pair({ features: ["lossless"], faults: {} });
    hub.partition([["a"], ["b"]]);
    a.send("b", utf8("first"));
    hub.partition([["a", "b"], ["c"]]);
    a.send("b", utf8("second"));
    await clock.advance(0);
    expect(atB.take()).toEqual(["a: first", "a: second"]);
  });

  test("a lossless hub delivers the last packets of a node before it reports that the node has stopped", async () => {
    const { clock, hub, a, b, atB } = await pair({ features: ["lossless"], faults: { latencyMs: 20 } });
    a.send("b", utf8("last"));
    await a.stop();
    await clock.advance(50);
    expect(atB.take()).toEqual(["a: last", "gone a"]);
    const again = hub.transport("a");
    await again.start(new Recorder());
    again.send("b", utf8("last"));
    await again.stop();
    await hub.transport("a").start(new Recorder());
    await clock.advance(50);
    expect(atB.take()).toEqual(["seen a", "a: last", "gone a", "seen a"]);
    await b.stop();
  });

  test("a lossless hub holds back blocked packets and counts them as queued", async () => {
    const { clock, hub, a, atB } = await pair();
    hub.block("a", "b");
    a.send("b", utf8("one"));
    a.send("b", utf8("two"));
    await clock.advance(1_000);
    expect([a.queuedBytes("b"), atB.take()]).toEqual([6, []]);
    hub.heal();
    a.send("b", utf8("three"));
    await clock.advance(0);
    expect(a.queuedBytes("b")).toBe(0);
    expect(atB.take().filter((line) => line !== "seen a")).toEqual(["a: one", "a: two", "a: three"]);
  });

  test("cut() drops the packets in flight, and both nodes learn when the path breaks and when it heals", async () => {
    const { clock, hub, a, b, atA, atB } = await pair({
      features: ["lossless"],
      faults: { latencyMs: 10 },
    });
    a.send("b", utf8("under way"));
    hub.cut("b", "a");
    b.send("a", utf8("into the cut"));
    await clock.advance(100);
    expect([atA.take(), atB.take()]).toEqual([["gone b"], ["gone a"]]);
    hub.heal();
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["seen b"], ["seen a"]]);
    hub.partition([["a"], ["b"]], { cut: true });
    await clock.advance(0);
    expect([atA.take(), atB.take()]).toEqual([["gone b"], ["gone a"]]);
  });

  test("a tap sees every packet and can drop it, and inject() delivers a forged packet", async () => {
    const { clock, hub, a, b, atA, atB } = await pair();
    const seen: string[] = [];
    const untap = hub.tap(({ from, to, packet, broadcast }) => {
      seen.push(`${from} ${to} ${packet.byteLength} ${broadcast}`);
      return from === "b";
    });
    a.send("b", utf8("lost"));
    b.broadcast(utf8("all"));
    hub.inject("b", "a", utf8("made up"));
    await clock.advance(0);
    untap();
    a.send("b", utf8("unseen"));
    await clock.advance(0);
    expect(seen).toEqual(["a b 4 false", "b a 3 true"]);
    expect([atA.take(), atB.take()]).toEqual([["b: all", "b: made up"], ["a: unseen"]]);
  });

  test("a packet addressed to a duplicated nodeId reaches every node with that nodeId except the sender", async () => {
    const { clock, hub, b, a, atA } = await pair();
    const twin = hub.transport("a");
    const atTwin = new Recorder();
    await twin.start(atTwin);
    await clock.advance(0);
    atA.take();
    atTwin.take();
    b.send("a", utf8("both"));
    a.send("a", utf8("to the twin"));
    await clock.advance(0);
    expect([atA.take(), atTwin.take()]).toEqual([["b: both"], ["b: both", "a: to the twin"]]);
  });

  test("a MemoryHub holds the packets for a paused node until the node resumes", async () => {
    const clock = new SimClock();
    const hub = new MemoryHub({ clock, random: seededRandom(1) });
    const view = clock.view();
    const [a, b] = [hub.transport("a"), hub.transport("b", view)];
    const recorder = new Recorder();
    await a.start(new Recorder());
    await b.start(recorder);
    await clock.advance(0);
    recorder.take();
    view.pause();
    a.send("b", utf8("one"));
    await clock.advance(5_000);
    a.send("b", utf8("two"));
    await clock.advance(5_000);
    expect(recorder.take()).toEqual([]);
    view.resume();
    await clock.advance(0);
    expect(recorder.take()).toEqual(["a: one", "a: two"]);
  });

  longTest(
    "a MemoryHub uses a single timer to deliver a hundred thousand packets that were sent in one turn",
    async () => {
      const { clock, a, atB } = await pair();
      const packet = utf8("x");
      for (let count = 0; count < 100_000; count++) a.send("b", packet);
      expect(clock.timers).toBe(1);
      await clock.advance(0);
      expect(atB.take().length).toBe(100_000);
    },
  );

  test.each(
    [
      ["a probability over 1", { lossProbability: 1.5 }, []],
      ["a negative latency", { latencyMs: -1 }, []],
      ["no bandwidth at all", { bytesPerSecond: 0 }, []],
      ["loss on a lossless hub", { lossProbability: 0.1 }, ["lossless"]],
    ] as const,
  )("a MemoryHub rejects a fault plan with %s", (_what, faults, features) => {
    const make = () => new MemoryHub({ clock: new SimClock(), random: seededRandom(1), faults, features });
    expect(make).toThrow("fault plan");
  });
});
