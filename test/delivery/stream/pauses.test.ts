/** When a source pauses, buffered data is sent at once, even if it does not fill a chunk. */
import { request } from "node:http";
import { describe, expect, test } from "bun:test";
import { type Bytes, fromUtf8, utf8 } from "../../../src/lib/bytes.ts";
import { bytesOf } from "../../support/fake_sdk.ts";
import {
  expectBytes,
  parts,
  pattern,
  PLACES,
  received,
  Source,
  StreamWorld,
} from "../../support/stream_world.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

const CHUNK = 65_536;
const WORDS = ["Grüße", " aus", " Zürich", " 😀", "!"];
/** How long data from the source may be buffered before it is sent, in milliseconds. */
const WAIT_MS_MAX = 20;

/** Resolves after `ms` milliseconds of virtual time. */
function pause(world: StreamWorld, ms: number): Promise<void> {
  return new Promise((resolve) => void world.sim.clock.timer(ms, resolve));
}

describe.each(PLACES)("to a client %s, from a source that pauses", (_, nodes) => {
  test.each(["chunks", "framed"] as const)(
    "a stream reaches the client word by word when a language model yields a word every 100 ms (delivery: %s)",
    async (delivery) => {
      const world = await StreamWorld.of(nodes);
      const plain = world.b.connect("plain");
      const sdk = world.b.connectSdk("sdk");
      await world.ready();
      const id = delivery === "framed" ? "sdk" : "plain";
      const arrived = (): string =>
        fromUtf8(delivery === "framed" ? bytesOf(sdk.streams[0]) : received(plain.received));
      const yielded: string[] = [];
      function* words(): Generator<Promise<string>> {
        for (const word of WORDS) {
          yield pause(world, 100).then(() => {
            yielded.push(word);
            return word;
          });
        }
      }
      const options = { delivery, messageType: "text" } as const;
      const call = world.a.cluster.deliverStream(id, new Source(words()).readable, options);
      for (const [index] of WORDS.entries()) {
        await world.until(() => yielded.length === index + 1);
        await world.sim.clock.advance(WAIT_MS_MAX);
        expect(arrived()).toBe(WORDS.slice(0, index + 1).join(""));
      }
      expect(await world.run(call)).toMatchObject({ chunks: WORDS.length });
      await world.expectNothingLeft();
    },
  );

  test("openStream() sends written data at once, without waiting for more data", async () => {
    const world = await StreamWorld.of(nodes);
    const sdk = world.b.connectSdk("sdk");
    await world.ready();
    const writer = world.a.cluster.openStream("sdk").getWriter();
    for (const [index, word] of WORDS.entries()) {
      await world.run(writer.write(word));
      await world.sim.clock.advance(WAIT_MS_MAX);
      expect(fromUtf8(bytesOf(sdk.streams[0]))).toBe(WORDS.slice(0, index + 1).join(""));
    }
    await world.run(writer.close());
    expect(sdk.streams[0]?.verified).toBe(true);
    await world.expectNothingLeft();
  });

  test("a stream of text never splits a character, even if the source pauses inside the character", async () => {
    const world = await StreamWorld.of(nodes);
    const plain = world.b.connect("plain");
    await world.ready();
    const text = "a€😀ä";
    function* bytes(): Generator<Promise<Bytes>> {
      for (const byte of parts(utf8(text), 1)) yield pause(world, 100).then(() => byte);
    }
    const options = { delivery: "chunks", messageType: "text" } as const;
    const call = world.a.cluster.routeStream("plain", new Source(bytes()).readable, options);
    expect(await world.run(call)).toBe(true);
    expect(plain.received).toEqual([...text]);
    await world.expectNothingLeft();
  });

  test.each([["reads fast", Infinity], ["is slower than the source", 1_000]] as const)(
    "a stream sends full chunks while the source does not pause and the client %s",
    async (_, bytesPerMs) => {
      const world = await StreamWorld.of(nodes);
      const plain = world.b.connect("plain", bytesPerMs);
      await world.ready();
      const whole = pattern(20 * CHUNK + 5);
      const source = new Source(parts(whole, 1_000));
      const call = world.a.cluster.routeStream("plain", source.readable, { delivery: "chunks" });
      expect(await world.run(call)).toBe(true);
      expect(plain.received.map(({ length }) => length)).toEqual([...Array<number>(20).fill(CHUNK), 5]);
      expectBytes(received(plain.received), whole);
      await world.expectNothingLeft();
    },
  );

  test("a client that starts reading late gets all buffered data, even while the source is paused", async () => {
    const world = await StreamWorld.of(nodes);
    const plain = world.b.connect("plain", 0);
    await world.ready();
    const whole = pattern(60 * CHUNK + 5);
    const source = new Source([whole, pause(world, 60_000)]);
    const call = world.a.cluster.deliverStream("plain", source.readable, { delivery: "chunks" });
    await world.sim.clock.advance(5_000);
    plain.bytesPerMs = Infinity;
    await world.sim.clock.advance(WAIT_MS_MAX);
    expect(received(plain.received).byteLength).toBe(whole.byteLength);
    world.a.cluster.closeConnection("plain").catch(() => {});
    expect((await world.run(call)).outcome).toBe("closed");
    await world.expectNothingLeft();
  });
});

describe("PUT /api/streams", () => {
  // The test uploads a word only after the client has received the previous one. If a node waited for more
  // data before it sent a word, the test would never end.
  test.each([["/x?delivery=chunks", ""], ["?delivery=chunks", '{"connectionIds":["x"]}\n']])(
    "a node sends uploaded data to the client while the upload pauses: PUT /api/streams%s",
    async (query, firstLine) => {
      await using node = await serveNode({ nodeId: "a", dev: true });
      const { cluster, listener } = node;
      const messages: string[] = [];
      const client = new WebSocket(`ws://127.0.0.1:${listener.port}/ws?id=x`);
      client.onmessage = ({ data }) => void messages.push(String(data));
      await until("the client is connected", () => cluster.getConnectionNodeId("x") === "a");

      const upload = request(`http://127.0.0.1:${listener.port}/api/streams${query}`, {
        method: "PUT",
        headers: { "content-type": "text/plain; charset=utf-8" },
      });
      const status = new Promise((resolve, reject) => {
        upload.on("error", reject);
        upload.on("response", (response) => {
          response.resume();
          response.on("end", () => resolve(response.statusCode));
        });
      });
      upload.write(firstLine + WORDS[0]);
      for (const [index] of WORDS.entries()) {
        if (index > 0) upload.write(WORDS[index]);
        await until(`word ${index} has arrived`, () => messages.length === index + 1);
      }
      upload.end();
      expect(await status).toBe(200);
      expect(messages).toEqual(WORDS);
    },
  );
});
