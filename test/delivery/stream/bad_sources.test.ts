/** Sources that fail, yield invalid data, stop yielding or never end. */
import { describe, expect, test } from "bun:test";
import {
  both,
  cameTo,
  endless,
  parts,
  pattern,
  PLACES,
  SILENCE,
  Source,
  StreamWorld,
  zeros,
} from "../../support/stream_world.ts";

const TEXT = { messageType: "text" } as const;
const half = (): unknown[] => [...parts(pattern(300_000), 50_000)];

describe.each(PLACES)("a stream to a client %s", (_, nodes) => {
  test.each(["plain", "sdk"])(
    "a call fails with `aborted` and the error of its source, which the client does not see (client: %s)",
    async (id) => {
      const { world, sdk } = await both(nodes);
      const failure = new Error("the disk broke");
      const source = new Source([...half(), failure]);
      const { what, cause } = await world.run(cameTo(world.a.cluster.deliverStream(id, source.readable)));
      expect(what).toBe("rejects aborted");
      expect(cause === failure).toBe(true);
      await world.sim.clock.advance(10);
      if (id === "sdk") {
        expect(sdk.streams[0]?.aborted).toMatchObject({
          code: "handler-failed",
          message: "the source of the stream failed",
        });
      } else expect(world.b.cluster.stats().messagesOut).toBe(0);
      await world.expectNothingLeft();
    },
  );

  test("a stream fails with `aborted` if its source had already failed before the call", async () => {
    const { world } = await both(nodes);
    const failure = new Error("the disk broke");
    const readable = new ReadableStream<string>({ start: (controller) => controller.error(failure) });
    const { what, cause } = await world.run(cameTo(world.a.cluster.deliverStream("plain", readable)));
    expect(what).toBe("rejects aborted");
    expect(cause === failure).toBe(true);
    await world.expectNothingLeft();
  });

  test.each([
    ["more than totalBytes", [...half(), ...half()], { totalBytes: 300_001 }, "but totalBytes is 300001"],
    ["less than totalBytes", half(), { totalBytes: 300_001 }, "only 300000 bytes, but totalBytes is 300001"],
    ["a byte although totalBytes is 0", ["x"], { totalBytes: 0 }, "at least 1 bytes"],
    ["undefined", [...half(), undefined], {}, "undefined"],
    ["an object", [...half(), { bytes: 5 }], {}, "neither a Uint8Array nor a string"],
    ["a number", [5], {}, "5"],
    ["bytes that are not UTF-8 as text", [...half(), new Uint8Array([0xff])], TEXT, "not UTF-8"],
    ["half a character as text", [new Uint8Array([0xe2, 0x82])], TEXT, "inside a UTF-8 character"],
  ])("a stream fails with malformed when the source yields %s", async (_, data, options, message) => {
    const { world, sdk } = await both(nodes);
    for (const id of ["plain", "sdk"]) {
      const source = new Source(data);
      const call = world.a.cluster.deliverStream(id, source.readable, options);
      const { what, reason } = await world.run(cameTo(call));
      expect(what).toBe("rejects malformed");
      expect(reason).toContain(message);
      await world.sim.clock.advance(10);
      if (!source.ended) expect(source.reason).toMatchObject({ code: "malformed" });
    }
    for (const stream of sdk.streams) expect(stream.aborted?.code).toBe("handler-failed");
    expect(world.b.cluster.stats().messagesOut - sdk.received.length).toBe(0);
    await world.expectNothingLeft();
  });

  test("a stream accepts a source that yields strings, bytes and empty pieces", async () => {
    const { world, sdk } = await both(nodes);
    const data = ["", "ab", new Uint8Array(0), new Uint8Array([99]), "", ""];
    for (const id of ["plain", "sdk"]) {
      const result = await world.run(world.a.cluster.deliverStream(id, new Source(data).readable));
      expect(result).toMatchObject({ bytes: 3, chunks: 1, reason: undefined });
    }
    expect(sdk.streams[0]?.parts).toEqual([new Uint8Array([97, 98, 99])]);
    await world.expectNothingLeft();
  });

  test("a stream ends with the outcome `timeout` when the source yields no data for idleTimeoutMs, even if it yields empty pieces", async () => {
    const { world, sdk } = await both(nodes);
    const silent = new Source([...half(), SILENCE]);
    const began = world.sim.clock.now();
    const options = { idleTimeoutMs: 1_000 };
    const first = await world.run(cameTo(world.a.cluster.deliverStream("sdk", silent.readable, options)));
    expect(first.what).toBe("timeout");
    expect(first.reason).toContain("yielded nothing for 1000 ms");
    expect(world.sim.clock.now() - began).toBeGreaterThanOrEqual(1_000);
    expect(world.sim.clock.now() - began).toBeLessThanOrEqual(1_300);
    await world.sim.clock.advance(10);
    expect(silent.reason).toMatchObject({ code: "timeout" });
    expect(sdk.streams[0]?.aborted?.code).toBe("timeout");

    const empty = new Source(endless(world, 0));
    const call = world.a.cluster.deliverStream("plain", empty.readable, options);
    expect((await world.run(cameTo(call), 5_000)).what).toBe("timeout");
    await world.expectNothingLeft();
  });

  test("a stream ends with the outcome `timeout` after timeoutMs when the source never ends", async () => {
    const { world, sdk } = await both(nodes);
    const source = new Source(endless(world));
    const call = world.a.cluster.deliverStream("sdk", source.readable, { timeoutMs: 1_500 });
    const result = await world.run(call);
    expect(result.outcome).toBe("timeout");
    expect(result.ms).toBe(1_500);
    expect(result.reason).toContain("longer than 1500 ms");
    await world.sim.clock.advance(10);
    expect(source.reason).toMatchObject({ code: "timeout" });
    expect(sdk.streams[0]?.aborted?.code).toBe("timeout");
    await world.expectNothingLeft();
  });

  test("a stream does not apply idleTimeoutMs while it waits for a slow client", async () => {
    const world = await StreamWorld.of(nodes);
    world.b.connect("slow", 20);
    await world.ready();
    const source = new Source(zeros(6));
    const options = { idleTimeoutMs: 500, delivery: "chunks" } as const;
    expect(await world.run(world.a.cluster.routeStream("slow", source.readable, options))).toBe(true);
    await world.expectNothingLeft();
  });
});
