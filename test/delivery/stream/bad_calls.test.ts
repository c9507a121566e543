/** Calls with invalid arguments, and calls that are aborted. */
import { describe, expect, test } from "bun:test";
import { FlotillaError } from "../../../src/lib/errors.ts";
import type { StreamOptions } from "../../../src/delivery/stream/contract.ts";
import type { StreamSource } from "../../../src/delivery/stream/source.ts";
import { both, cameTo, endless, PLACES, Source, StreamWorld, zeros } from "../../support/stream_world.ts";

const MIB = 1_048_576;

describe("a call that sends a stream", () => {
  const invalid: [string, StreamOptions][] = [
    ["options null", null as unknown as StreamOptions],
    ...[0, -1, 1.5, MIB + 1, NaN, "5"].map((chunkSize) => [`chunkSize ${chunkSize}`, { chunkSize }]),
    ["chunkSize 3 for text", { chunkSize: 3, messageType: "text" }],
    ...["json", 1, null].map((messageType) => [`messageType ${messageType}`, { messageType }]),
    ...["all", "", null].map((delivery) => [`delivery ${delivery}`, { delivery }]),
    ...[-1, 1.5, NaN, Infinity, "5", null, 2 ** 48].map((
      totalBytes,
    ) => [`totalBytes ${totalBytes}`, { totalBytes }]),
    ...["timeoutMs", "idleTimeoutMs", "stallTimeoutMs"].flatMap((name) =>
      [0, -1, NaN, Infinity, 2 ** 31, "5", null].map((value) => [`${name} ${value}`, { [name]: value }])
    ),
    ["onProgress that is not a function", { onProgress: {} }],
    ["signal that is not an AbortSignal", { signal: {} }],
    ["metadata that is a function", { metadata: () => {} }],
    ["metadata that contains itself", { metadata: circle() }],
    ["metadata that is a bigint", { metadata: 5n }],
    ["metadata that is too long", { metadata: "€".repeat(6_000) }],
  ] as [string, StreamOptions][];

  test("sending a stream with an invalid option fails with an error that names the option", async () => {
    const { world } = await both(2);
    for (const [name, options] of invalid) {
      const source = new Source(["x"]);
      const { what, reason } = await cameTo(world.a.cluster.deliverStream("plain", source.readable, options));
      expect({ name, what }).toEqual({ name, what: "rejects invalid-option" });
      expect(reason).toContain(name.split(" ")[0] as string);
      expect(source.readable.locked).toBe(false);
      expect(() => world.a.cluster.openStream("plain", options)).toThrow(FlotillaError);
    }
    await world.expectNothingLeft();
  });

  test("sending a stream fails with a descriptive error if the source is locked, already read or of the wrong type", async () => {
    const { world } = await both(2);
    const locked = new Source(["x"]).readable;
    locked.getReader();
    const used = new Response("x");
    await used.text();
    const invalid: [unknown, string][] = [
      [locked, "locked"],
      [used, "read already"],
      [undefined, "undefined"],
      [5, "5"],
      [{}, "{}"],
      [Promise.resolve("x"), "an instance of Promise"],
      [new WritableStream(), "an instance of WritableStream"],
    ];
    for (const [source, name] of invalid) {
      const call = world.a.cluster.deliverStream("plain", source as StreamSource);
      const { what, reason } = await cameTo(call);
      expect(what).toBe("rejects invalid-option");
      expect(reason).toContain(name);
    }
    await world.expectNothingLeft();
  });

  test("a stream has the metadata that the application passed, even if the application changes the object later", async () => {
    const { world, sdk } = await both(2);
    const metadata: Record<string, unknown> = { name: "a file" };
    const first = world.a.cluster.deliverStream("sdk", new Source(["x"]).readable, { metadata });
    metadata["self"] = metadata;
    expect((await world.run(first)).outcome).toBe("acknowledged");
    expect(await world.run(world.a.cluster.routeStream("sdk", new Source(["y"]).readable))).toBe(true);
    expect(sdk.streams.map(({ head }) => head.metadata)).toEqual([{ name: "a file" }, null]);
    await world.expectNothingLeft();
  });

  test("sending a stream fails immediately if another call is still reading the same source", async () => {
    const { world } = await both(2);
    const { readable } = new Source(["x"]);
    const first = world.a.cluster.deliverStream("plain", readable);
    expect((await cameTo(world.a.cluster.deliverStream("sdk", readable))).what).toBe(
      "rejects invalid-option",
    );
    expect((await world.run(first)).outcome).toBe("delivered");
    await world.expectNothingLeft();
  });

  test("routeStreams() rejects if the connectionIds are a string instead of a list", async () => {
    const { world } = await both(2);
    const source = new Source(["x"]);
    const call = world.a.cluster.routeStreams("plain" as unknown as string[], source.readable);
    expect(await call.catch(({ code }) => code)).toBe("invalid-option");
    expect(source.readable.locked).toBe(false);
    await world.expectNothingLeft();
  });

  test("a call whose signal is already aborted sends no stream", async () => {
    const { world, sdk } = await both(2);
    const source = new Source(zeros(10));
    const reason = new Error("too late");
    const signal = AbortSignal.abort(reason);
    const call = world.a.cluster.deliverStream("sdk", source.readable, { signal });
    const { what, reason: said } = await world.run(cameTo(call));
    expect(what).toBe("timeout");
    expect(said).toContain("too late");
    await world.sim.clock.advance(10);
    expect(source.reason === reason).toBe(true);
    expect(sdk.streams.length).toBe(0);
    await world.expectNothingLeft();
  });

  test.each(PLACES)(
    "deliverStream() to a client %s ends with the outcome `timeout` if the caller aborts mid-stream",
    async (_, nodes) => {
      const { world, sdk } = await both(nodes);
      const controller = new AbortController();
      const source = new Source(endless(world));
      const call = world.a.cluster.deliverStream("sdk", source.readable, { signal: controller.signal });
      await world.until(() => (sdk.streams[0]?.bytes ?? 0) > 20_000);
      const reason = new Error("changed my mind");
      controller.abort(reason);
      const { what, reason: said } = await world.run(cameTo(call));
      expect(what).toBe("timeout");
      expect(said).toContain("changed my mind");
      await world.sim.clock.advance(10);
      expect(source.reason === reason).toBe(true);
      expect(sdk.streams[0]?.aborted?.message).toContain("changed my mind");
      await world.expectNothingLeft();
    },
  );

  test("the result of an aborted stream counts every chunk that a local client has received", async () => {
    const world = await StreamWorld.of(1);
    const sink = world.a.connect("plain");
    await world.ready();
    const controller = new AbortController();
    const stream = world.a.cluster.openStream("plain", { delivery: "chunks", signal: controller.signal });
    const writer = stream.getWriter();
    const writeAndAbort = async (): Promise<void> => {
      while (sink.received.length < 10) await writer.write(new Uint8Array(65_536));
      controller.abort();
    };
    await world.run(writeAndAbort());
    const chunks = sink.received.length;
    expect(await world.run(stream.result)).toMatchObject({ chunks, bytes: chunks * 65_536 });
    await world.expectNothingLeft();
  });

  test("with delivery `message`, an aborted stream includes unsent bytes in `result.bytes`", async () => {
    const world = await StreamWorld.of(1);
    const sink = world.a.connect("plain");
    await world.ready();
    const controller = new AbortController();
    const stream = world.a.cluster.openStream("plain", {
      signal: controller.signal,
      onProgress: () => controller.abort(),
    });
    await world.run(stream.getWriter().write(new Uint8Array(65_536)));
    expect(await world.run(stream.result)).toMatchObject({ outcome: "timeout", bytes: 65_536 });
    expect(sink.received).toEqual([]);
    await world.expectNothingLeft();
  });

  test("aborting the signal ends a stream call at once, whatever the call is waiting for", async () => {
    const world = await StreamWorld.of(2);
    world.b.connect("stopped", 0);
    const sdk = world.b.connectSdk("sdk");
    await world.ready();
    sdk.reading = false;
    const abortAfter = async (
      ms: number,
      id: string,
      data: Iterable<unknown>,
      options: StreamOptions = {},
    ) => {
      const controller = new AbortController();
      const { signal } = controller;
      const source = new Source(data);
      const call = world.a.cluster.deliverStream(id, source.readable, { ...options, signal });
      await world.sim.clock.advance(ms);
      controller.abort(new Error("enough"));
      const began = world.sim.clock.now();
      expect((await world.run(call)).outcome).toBe("timeout");
      expect(world.sim.clock.now()).toBe(began);
      await world.sim.clock.advance(10);
      return source.cancelled;
    };
    expect(await abortAfter(100, "stopped", zeros(1_000), { delivery: "chunks" })).toBe("enough");
    // The source is not cancelled, because it has already ended. The call is waiting for the client's
    // confirmation.
    expect(await abortAfter(100, "sdk", ["short"])).toBe(undefined);
    world.sim.hub.setFaults({ latencyMs: 1_000 });
    expect(await abortAfter(100, "sdk", zeros(10))).toBe("enough");
    expect(await abortAfter(100, "nobody", zeros(10))).toBe("enough");
    world.sim.hub.setFaults({});
    world.b.cluster.unregisterConnection("stopped");
    await world.expectNothingLeft(5_000);
  });

  test("a call that sends a stream rejects with `not-running` after shutdown", async () => {
    const { world } = await both(2);
    await world.run(world.a.cluster.shutdown());
    const source = new Source(["x"]);
    expect((await cameTo(world.a.cluster.deliverStream("plain", source.readable))).what)
      .toBe("rejects not-running");
    expect(() => world.a.cluster.openStream("plain")).toThrow(FlotillaError);
    expect(source.readable.locked).toBe(false);
  });
});

function circle(): unknown {
  const one: Record<string, unknown> = {};
  one["self"] = one;
  return one;
}
