/** Tests the limits on streams: memory per connection and per node, message length, and chunk size. */
import { describe, expect, test } from "bun:test";
import { encodeCredit } from "../../../src/protocol/sdk/frames.ts";
import { parts, pattern, Source, StreamWorld, zeros } from "../../support/stream_world.ts";

const MIB = 1_048_576;

describe("a stream", () => {
  test("a second stream ends with `backpressure` if the connection's budget has room for only one", async () => {
    const world = await StreamWorld.of(2, { messageBytesMax: 3 * MIB, connectionStreamBytesMax: 5 * MIB });
    const sink = world.b.connect("x", 10_000);
    await world.ready();
    const totalBytes = 3 * MIB;
    const send = () => {
      const source = new Source(zeros(48));
      return { source, call: world.a.cluster.deliverStream("x", source.readable, { totalBytes }) };
    };
    const [one, two] = [send(), send()];
    expect((await world.run(two.call)).outcome).toBe("backpressure");
    await world.until(() => two.source.cancelled !== undefined);
    expect(two.source.pulledBytes).toBe(0);
    expect((await world.run(one.call)).outcome).toBe("delivered");
    expect((await world.run(send().call)).outcome).toBe("delivered");
    expect(sink.received.length).toBe(2);
    await world.expectNothingLeft();
  });

  test("a second stream ends with `backpressure` if the node's budget has room for only one", async () => {
    const world = await StreamWorld.of(2, { clientBytesMax: 4 * MIB });
    for (const id of ["x", "y"]) world.b.connect(id, 10_000);
    const sdk = world.b.connectSdk("sdk");
    await world.ready();
    const totalBytes = 20 * 65_536;
    const send = (id: string) =>
      world.a.cluster.deliverStream(id, new Source(zeros(20)).readable, { totalBytes });
    const first = send("x");
    expect((await world.run(send("y"))).outcome).toBe("backpressure");
    expect((await world.run(send("sdk"))).outcome).toBe("acknowledged");
    expect((await world.run(first)).outcome).toBe("delivered");
    expect((await world.run(send("y"))).outcome).toBe("delivered");
    expect(sdk.streams.length).toBe(1);
    await world.expectNothingLeft();
  });

  test("a second concurrent stream with `delivery: chunks` to the same connection ends with the outcome `backpressure`", async () => {
    const world = await StreamWorld.of(2);
    world.b.connect("x", 5_000);
    await world.ready();
    const send = () => {
      const source = new Source(zeros(20));
      return world.a.cluster.deliverStream("x", source.readable, { delivery: "chunks" });
    };
    const [one, two] = [send(), send()];
    expect(await world.run(two)).toMatchObject({ outcome: "backpressure", bytes: 0 });
    expect((await world.run(one)).outcome).toBe("delivered");
    expect((await world.run(send())).outcome).toBe("delivered");
    await world.expectNothingLeft();
  });

  test("a stream ends with the outcome `too-large` if it is delivered as one message and is longer than messageBytesMax", async () => {
    const world = await StreamWorld.of(2, { messageBytesMax: MIB });
    const sink = world.b.connect("x");
    await world.ready();
    const known = new Source(zeros(17));
    const options = { totalBytes: 17 * 65_536 };
    const first = await world.run(world.a.cluster.deliverStream("x", known.readable, options));
    expect(first.outcome).toBe("too-large");
    expect(first.reason).toContain('delivery: "chunks"');
    expect(known.pulledBytes).toBe(0);
    const unknown = new Source(zeros(1_000));
    const second = await world.run(world.a.cluster.deliverStream("x", unknown.readable));
    expect(second).toMatchObject({ outcome: "too-large", bytes: 0, chunks: 0 });
    expect(second.reason).toContain('delivery: "chunks"');
    expect(unknown.pulledBytes).toBeLessThan(3 * MIB);
    const fits = await world.run(world.a.cluster.deliverStream("x", new Source(zeros(16)).readable));
    expect(fits).toMatchObject({ outcome: "delivered", bytes: MIB });
    expect(sink.received.length).toBe(1);
    await world.expectNothingLeft();
  });

  test("1,000 streams that are opened and abandoned release all their resources", async () => {
    const world = await StreamWorld.of(2);
    const sdks = [world.b.connectSdk("x"), world.b.connectSdk("y", 1_000)];
    await world.ready();
    const ids = ["x", "y", "nobody"];
    const results: Promise<unknown>[] = [];
    for (let index = 0; index < 1_000; index++) {
      const stream = world.a.cluster.openStream(ids[index % 3] as string, { idleTimeoutMs: 5_000 });
      const writer = stream.getWriter();
      results.push(stream.result.catch(() => {}));
      for (const ended of [writer.closed, index % 2 === 0 ? writer.write("x") : undefined]) {
        ended?.catch(() => {});
      }
      if (index % 5 === 0) writer.abort(new Error("abandoned")).catch(() => {});
    }
    await world.run(Promise.all(results));
    await world.sim.clock.advance(500);
    for (const { streams } of sdks) {
      expect(streams.every(({ aborted }) => aborted !== undefined)).toBe(true);
      expect(streams.length).toBeGreaterThan(100);
    }
    await world.expectNothingLeft();
  }, 20_000);
});

describe("streams to clients that read slowly", () => {
  test("a slow client's stream ends with `backpressure` when the node needs the memory for another client's stream", async () => {
    const world = await StreamWorld.of(2, { clientBytesMax: 8 * MIB, connectionStreamBytesMax: MIB });
    const slow = ["1", "2", "3", "4"].map((id) => world.b.connectSdk(id));
    const honest = world.b.connectSdk("honest");
    await world.ready();
    const send = (id: string) => world.a.cluster.deliverStream(id, new Source(zeros(20)).readable);
    for (const sdk of slow) sdk.reading = false;
    const held = slow.flatMap((_, index) => Array.from({ length: 8 }, () => send(`${index + 1}`)));
    // The clients grant a little credit every second, so that their streams never count as stalled.
    for (let second = 0; second < 5; second++) {
      await world.sim.clock.advance(1_000);
      for (const sdk of slow) for (const { number } of sdk.streams) sdk.say(encodeCredit(number, second, 0));
    }
    expect(world.b.cluster.stats().streams.reservedBytes).toBe(4 * MIB);
    expect((await world.run(send("honest"))).outcome).toBe("acknowledged");
    expect(honest.streams[0]?.verified).toBe(true);
    for (const sdk of slow) sdk.reading = true;
    const outcomes = (await world.run(Promise.all(held))).map(({ outcome }) => outcome);
    expect(outcomes.filter((outcome) => outcome === "backpressure").length).toBe(1);
    await world.expectNothingLeft();
  });
});

describe("a stream of unknown length to a client without the SDK", () => {
  test("a stream of unknown length reserves memory as its data arrives, so that many such streams can be open at once", async () => {
    const world = await StreamWorld.of(2, { clientBytesMax: 32 * MIB });
    const ids = Array.from({ length: 50 }, (_, index) => `${index}`);
    for (const id of ids) world.b.connect(id);
    await world.ready();
    let finish = (): void => {};
    const finished = new Promise<string>((resolve) => finish = () => resolve("end"));
    const calls = ids.map((id) => world.a.cluster.deliverStream(id, new Source(["word", finished]).readable));
    await world.sim.clock.advance(100);
    expect(world.b.cluster.stats().streams.reservedBytes).toBeLessThan(8 * MIB);
    finish();
    const results = await world.run(Promise.all(calls));
    expect(results.filter(({ outcome }) => outcome !== "delivered")).toEqual([]);
    await world.expectNothingLeft();
  });

  test("a stream of unknown length ends with the outcome `backpressure` when there is no memory left for its data", async () => {
    const world = await StreamWorld.of(2, { clientBytesMax: 4 * MIB });
    for (const id of ["x", "y"]) world.b.connect(id);
    await world.ready();
    const send = (id: string) => world.a.cluster.deliverStream(id, new Source(zeros(24)).readable);
    const outcomes = (await world.run(Promise.all([send("x"), send("y")]))).map(({ outcome }) => outcome);
    expect(outcomes.sort()).toEqual(["backpressure", "delivered"]);
    await world.expectNothingLeft();
  });
});

describe("routeStream", () => {
  test("routeStream() rejects with an error that suggests `delivery: chunks` if the stream is too long for one message", async () => {
    const world = await StreamWorld.of(2, { messageBytesMax: MIB });
    const sink = world.b.connect("x");
    const sdk = world.b.connectSdk("sdk");
    await world.ready();
    const { routeStream, routeStreams } = world.a.cluster;
    const calls = [
      routeStream("x", new Blob([new Uint8Array(MIB + 1)])),
      routeStream("x", new Source(zeros(1_000)).readable),
      routeStreams(["sdk", "x"], new Source(zeros(17)).readable),
    ];
    for (const call of calls) {
      const error = await world.run(call.catch((thrown) => thrown));
      expect(error).toMatchObject({ code: "too-large" });
      expect(error.message).toContain('delivery: "chunks"');
    }
    expect([sink.received.length, sdk.streams[0]?.verified]).toEqual([0, true]);
    await world.expectNothingLeft();
  });
});

describe("a chunkSize", () => {
  test.each([1, 100, MIB])(
    "a stream with a chunkSize of %i bytes arrives in messages of this length",
    async (chunkSize) => {
      const world = await StreamWorld.of(2);
      const sink = world.b.connect("x");
      await world.ready();
      const size = chunkSize === MIB ? 2 * MIB + 1 : 1_001;
      const source = new Source(parts(pattern(size), 77_777));
      const options = { delivery: "chunks", chunkSize } as const;
      const result = await world.run(world.a.cluster.deliverStream("x", source.readable, options));
      expect(result.chunks).toBe(Math.ceil(size / chunkSize));
      expect(sink.received.length).toBe(result.chunks);
      expect(sink.received[0]?.length).toBe(chunkSize);
      await world.expectNothingLeft();
    },
  );
});
