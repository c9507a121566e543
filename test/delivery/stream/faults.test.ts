/** Tests what happens to a stream when a node crashes, a node shuts down, or a link fails. */
import { describe, expect, test } from "bun:test";
import type { StreamDelivery } from "../../../src/delivery/stream/contract.ts";
import { codeOf } from "../../support/code_of.ts";
import { bytesOf } from "../../support/fake_sdk.ts";
import type { SimClusterNode } from "../../support/sim_cluster.ts";
import {
  both,
  endless,
  expectBytes,
  parts,
  pattern,
  received,
  Source,
  StreamWorld,
  zeros,
} from "../../support/stream_world.ts";

const MIB = 1_048_576;
const LOSSY = {
  lossProbability: 0.05,
  duplicationProbability: 0.05,
  reorderProbability: 0.1,
  reorderMs: 10,
  latencyMs: 3,
  jitterMs: 2,
};

/** Simulates a crash: the node's timers stop, and its packets are lost. */
function kill(world: StreamWorld, node: SimClusterNode): void {
  node.clock.pause();
  world.sim.hub.partition([[node.cluster.nodeId]]);
}

/** Like `StreamWorld.expectNothingLeft`, but checks a single node, because the others may have crashed. */
async function expectNothingLeftOn(world: StreamWorld, node: SimClusterNode): Promise<void> {
  await world.sim.clock.advance(100);
  expect(Object.values(node.cluster.stats().streams)).toEqual([0, 0, 0, 0, 0]);
  expect(node.cluster.stats().queuedBytes).toBe(0);
}

describe("a stream to another node", () => {
  test.each(["plain", "sdk"])(
    "a stream ends with the outcome `node-lost` and cancels its source when the client's node crashes (client: %s)",
    async (id) => {
      const { world } = await both(2);
      const source = new Source(endless(world));
      const call = world.a.cluster.deliverStream(id, source.readable);
      await world.until(() => source.pulledBytes > 50_000);
      kill(world, world.b);
      const result = await world.run(call);
      expect(result.outcome).toBe("node-lost");
      expect(result.reason).toContain("b ended");
      await world.sim.clock.advance(50);
      expect(source.reason).toMatchObject({ code: "node-lost" });
      await expectNothingLeftOn(world, world.a);
    },
  );

  test("a stream ends when the client's node crashes, whether the stream is opening, waiting for the client or closing", async () => {
    for (const when of ["opening", "full", "closing"]) {
      const { world, sdk } = await both(2);
      sdk.reading = false;
      if (when === "opening") kill(world, world.b);
      const source = new Source(when === "closing" ? ["x"] : zeros(100));
      const options = { stallTimeoutMs: 60_000 };
      const call = world.a.cluster.deliverStream("sdk", source.readable, options);
      await world.sim.clock.advance(100);
      if (when !== "opening") kill(world, world.b);
      const { outcome } = await world.run(call);
      // If the node crashes before the stream is open, `deliveryTimeoutMs` and the peer timeout expire at
      // about the same time. Whichever fires first decides the outcome.
      expect(["node-lost", "timeout"].includes(outcome)).toBe(true);
      if (when !== "opening") expect(outcome).toBe("node-lost");
      await world.sim.clock.advance(3_000);
      await expectNothingLeftOn(world, world.a);
    }
  });

  test("a stream ends within 200 ms with the outcome `closed` or `node-lost` when the client's node shuts down", async () => {
    const { world } = await both(2);
    for (const id of ["plain", "sdk"]) {
      const source = new Source(endless(world));
      const call = world.a.cluster.deliverStream(id, source.readable);
      await world.until(() => source.pulledBytes > 50_000);
      if (id === "sdk") await world.run(world.b.cluster.shutdown());
      else world.b.cluster.unregisterConnection("plain");
      const began = world.sim.clock.now();
      const { outcome } = await world.run(call);
      expect(["closed", "node-lost"].includes(outcome)).toBe(true);
      expect(world.sim.clock.now() - began).toBeLessThan(200);
      await world.sim.clock.advance(50);
      expect(source.cancelled === undefined).toBe(false);
    }
    await expectNothingLeftOn(world, world.a);
    await expectNothingLeftOn(world, world.b);
  });
});

describe("a stream from another node", () => {
  test("a stream is aborted and its resources are released when the sending node crashes", async () => {
    const world = await StreamWorld.of(2);
    const [plain, chunked] = [world.b.connect("plain"), world.b.connect("chunked")];
    const sdk = world.b.connectSdk("sdk");
    await world.ready();
    for (const [id, delivery] of [["plain"], ["sdk"], ["chunked", "chunks"]] as [string, StreamDelivery?][]) {
      void world.a.cluster.deliverStream(id, new Source(endless(world, 70_000)).readable, { delivery });
    }
    await world.until(() => chunked.received.length > 3);
    expect(world.b.cluster.stats().streams).toMatchObject({ streams: 3, connections: 3, watches: 3 });
    kill(world, world.a);
    await world.until(() => sdk.streams[0]?.aborted !== undefined);
    expect(sdk.streams[0]?.aborted?.code).toBe("node-lost");
    const { length } = chunked.received;
    await expectNothingLeftOn(world, world.b);
    expect(plain.received).toEqual([]);
    expect(chunked.received.length).toBe(length);
    for (const sink of [plain, chunked, sdk]) expect(sink.closedWith).toBe(undefined);
  });

  test("a stream ends with the outcome `node-lost` when the sending node shuts down", async () => {
    const { world, sdk } = await both(2);
    const here = world.a.connectSdk("here");
    await world.ready();
    const sources = ["plain", "sdk", "here", "nobody"].map((id) => {
      const source = new Source(endless(world));
      return { source, call: world.a.cluster.deliverStream(id, source.readable) };
    });
    await world.sim.clock.advance(105);
    const stream = world.a.cluster.openStream("sdk");
    const writer = stream.getWriter();
    const ended = writer.closed.catch(() => "ended");
    await world.sim.clock.advance(5);
    await world.run(world.a.cluster.shutdown());
    const outcomes = await Promise.all(sources.map(async ({ call }) => (await call).outcome));
    expect(outcomes).toEqual(["node-lost", "node-lost", "node-lost", "not-found"]);
    expect((await stream.result).outcome).toBe("node-lost");
    expect(await ended).toBe("ended");
    await world.sim.clock.advance(50);
    for (const { source } of sources) expect(source.cancelled === undefined).toBe(false);
    expect(sdk.streams.map(({ aborted }) => aborted?.code)).toEqual(["node-lost", "node-lost"]);
    expect(here.closedWith?.code).toBe(1001);
    await expectNothingLeftOn(world, world.a);
    await expectNothingLeftOn(world, world.b);
  });
});

describe("a stream over a faulty link", () => {
  test.each(
    [
      ["a lossless transport", ["lossless"]],
      ["a transport that may lose packets", []],
    ] as const,
  )(
    "a stream over a faulty link arrives complete although the link is cut repeatedly: %s",
    async (_, features) => {
      const world = await StreamWorld.of(2, { hub: { faults: { latencyMs: 2 }, features } });
      const [plain, chunked] = [world.b.connect("plain"), world.b.connect("chunked")];
      const sdk = world.b.connectSdk("sdk");
      await world.ready();
      const whole = pattern(3 * MIB);
      const calls = ([["plain"], ["sdk"], ["chunked", "chunks"]] as [string, StreamDelivery?][]).map(
        ([id, delivery]) =>
          world.a.cluster.deliverStream(id, new Source(parts(whole, 65_536)).readable, { delivery }),
      );
      for (let index = 0; index < 4; index++) {
        await world.sim.clock.advance(5);
        world.sim.hub.cut("a", "b");
        await world.sim.clock.advance(300);
        world.sim.hub.heal("a", "b");
        await world.sim.clock.advance(20);
      }
      const results = await world.run(Promise.all(calls));
      expect(results.map(({ outcome }) => outcome)).toEqual(["delivered", "acknowledged", "delivered"]);
      expect(world.a.events).toEqual(["up b"]);
      if (features.length > 0) expect(world.a.cluster.stats().links.sessionsResumed).toBeGreaterThan(0);
      expectBytes(received(plain.received), whole);
      expectBytes(received(chunked.received), whole);
      expectBytes(bytesOf(sdk.streams[0]), whole);
      await world.expectNothingLeft(1_000);
    },
    20_000,
  );

  test(
    "a stream over a faulty link arrives complete although packets are lost, repeated and reordered",
    async () => {
      const world = await StreamWorld.of(2, { hub: { faults: LOSSY }, seed: 77 });
      const [plain, chunked] = [world.b.connect("plain"), world.b.connect("chunked")];
      const sdk = world.b.connectSdk("sdk");
      await world.ready();
      const whole = pattern(3 * MIB + 11);
      const sha = async (data: Uint8Array<ArrayBuffer>) =>
        new Uint8Array(await crypto.subtle.digest("SHA-256", data));
      const calls = ([["plain"], ["sdk"], ["chunked", "chunks"]] as [string, StreamDelivery?][]).map(
        ([id, delivery]) =>
          world.a.cluster.deliverStream(id, new Source(parts(whole, 50_000)).readable, { delivery }),
      );
      const results = await world.run(Promise.all(calls), 300_000);
      expect(results.map(({ outcome }) => outcome)).toEqual(["delivered", "acknowledged", "delivered"]);
      for (const got of [received(plain.received), received(chunked.received), bytesOf(sdk.streams[0])]) {
        expect(await sha(got)).toEqual(await sha(whole));
      }
      expect(world.a.cluster.stats().links.retransmits).toBeGreaterThan(10);
      await world.expectNothingLeft(3_000);
    },
    20_000,
  );

  test(
    "when some of the streams on a slow link are aborted, the others still arrive complete",
    async () => {
      const faults = { bytesPerSecond: 2_000_000 };
      const world = await StreamWorld.of(2, { hub: { faults, features: ["lossless"] } });
      const sdk = world.b.connectSdk("sdk");
      await world.ready();
      const wholes = Array.from({ length: 12 }, (_, index) => pattern(MIB, index));
      const controller = new AbortController();
      const calls = wholes.map((whole, metadata) => {
        const signal = metadata % 4 === 3 ? controller.signal : undefined;
        const source = new Source(parts(whole, 65_536));
        return world.a.cluster.deliverStream("sdk", source.readable, { metadata, signal });
      });
      await world.sim.clock.advance(1_500);
      controller.abort();
      const results = await world.run(Promise.all(calls));
      expect(results.map(({ outcome }) => outcome)).toEqual(
        wholes.map((_, index) => index % 4 === 3 ? "timeout" : "acknowledged"),
      );
      for (const stream of sdk.streams) {
        const index = stream.head.metadata as number;
        if (index % 4 !== 3) expectBytes(bytesOf(stream), wholes[index] as Uint8Array<ArrayBuffer>);
        else expect(stream.aborted?.code).toBe("timeout");
      }
      await world.expectNothingLeft(1_000);
    },
    20_000,
  );
});

test("close() of an outgoing stream rejects if the client disconnects without reading the whole stream", async () => {
  const { world, sdk } = await both(2);
  sdk.reading = false;
  const writer = world.a.cluster.openStream("sdk").getWriter();
  await world.run(writer.write("hi"));
  const closed = codeOf(writer.close());
  await world.sim.clock.advance(50);
  world.b.cluster.unregisterConnection("sdk", sdk);
  expect(await world.run(closed)).toBe("closed");
  await world.sim.stop();
});

test("a write right after the client has disconnected rejects with the outcome", async () => {
  const { world } = await both(2);
  for (let microtasks = 0; microtasks < 5; microtasks++) {
    const sdk = world.a.connectSdk("here");
    const writer = world.a.cluster.openStream("here").getWriter();
    await world.sim.clock.advance(1);
    world.a.cluster.unregisterConnection("here", sdk);
    for (let count = 0; count < microtasks; count++) await Promise.resolve();
    expect(await world.run(codeOf(writer.write("hi").then(() => writer.closed)))).toBe("closed");
  }
  await world.sim.stop();
});
