/** Receiving and reading streams. Uses sockets in memory. */
import { describe, expect, test } from "bun:test";
import { encodeEnd, encodeMessage } from "../../src/protocol/sdk/frames.ts";
import type { FlotillaClient, IncomingStream } from "../../src/client/contract.ts";
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import { until } from "../support/until.ts";
import { connected, FakeNode, type FakeSocket, joined, pattern, sumOf, welcome } from "./fake_node.ts";

/** Connects a client and opens one stream to it. */
async function streaming(): Promise<{
  client: FlotillaClient;
  socket: FakeSocket;
  stream: IncomingStream;
}> {
  const { client, socket, streams } = await connected();
  socket.begin(1);
  return { client, socket, stream: streams[0] as IncomingStream };
}

/** Returns the error with which `read` rejects. */
const failureOf = (read: Promise<unknown>): Promise<unknown> =>
  read.then(() => "no failure", (error) => error);

/** Resolves after all pending microtasks. */
const settled = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

describe("streams that arrive", () => {
  test.each<[string, Bytes[]]>([
    ["no chunks", []],
    ["one chunk", [pattern(1_000)]],
    ["two chunks", [pattern(65_536), pattern(1, 2)]],
    ["many chunks", Array.from({ length: 300 }, (_, index) => pattern(1 + index * 13, index))],
    ["empty chunks", [new Uint8Array(0), pattern(3), new Uint8Array(0), pattern(4, 2)]],
  ])("a stream can be read if it has %s", async (_, payloads) => {
    const { client, socket, streams } = await connected();
    socket.stream(1, payloads);
    expect(await streams[0]?.bytes()).toEqual(joined(payloads));
    expect(socket.frames).toEqual([{ kind: "finished", stream: 1 }]);
    expect(client.openStreams).toBe(0);
    client.close();
  });

  test("a stream exposes the text flag, length and metadata that its sender set", async () => {
    const { client, socket, streams } = await connected();
    socket.begin(9, { text: true, totalBytes: 77, metadata: { name: "a.txt" } });
    socket.begin(10);
    const [first, second] = streams;
    expect([first?.id, first?.isText, first?.totalBytes, first?.metadata]).toEqual([9, true, 77, {
      name: "a.txt",
    }]);
    expect([second?.id, second?.isText, second?.totalBytes, second?.metadata]).toEqual([
      10,
      false,
      null,
      null,
    ]);
    client.close();
  });

  test("a stream can be read as text, even if a chunk ends in the middle of a character", async () => {
    const { client, socket, streams } = await connected();
    const bytes = utf8("aä🚢z");
    socket.stream(1, [...bytes].map((byte) => new Uint8Array([byte])), { text: true });
    expect(await streams[0]?.text()).toBe("aä🚢z");
    client.close();
  });

  test("a stream fails as malformed if it is read as text but is not UTF-8", async () => {
    const { client, socket, streams } = await connected();
    socket.stream(1, [new Uint8Array([0xff])]);
    expect(await failureOf(streams[0]?.text() as Promise<string>)).toMatchObject({ code: "malformed" });
    client.close();
  });

  test("the data of a stream stay in the buffer of their frame", async () => {
    const { client, socket, stream } = await streaming();
    socket.data(1, pattern(10));
    const { value } = await stream.readable.getReader().read();
    expect([value?.byteOffset, value?.buffer.byteLength]).toEqual([0, 15]);
    client.close();
  });

  test("200 streams arrive intact when their chunks are interleaved with each other and with messages", async () => {
    const { client, socket, streams, messages } = await connected();
    const sent = Array.from(
      { length: 200 },
      (_, stream) =>
        Array.from(
          { length: stream % 7 },
          (_, chunk) => pattern(100 + stream * 3 + chunk, stream * 10 + chunk),
        ),
    );
    sent.forEach((_, stream) => socket.begin(stream, { metadata: stream }));
    for (let chunk = 0; chunk < 7; chunk++) {
      sent.forEach((payloads, stream) => {
        const payload = payloads[chunk];
        if (payload !== undefined) socket.data(stream, payload);
        else if (chunk === payloads.length) socket.end(stream, ...payloads);
      });
      socket.say(`message ${chunk}`);
      socket.say(encodeMessage(new Uint8Array([chunk])));
    }
    const read = await Promise.all(streams.map((stream) => stream.bytes()));
    expect(read).toEqual(sent.map(joined));
    expect(messages.length).toBe(14);
    expect(client.openStreams).toBe(0);
    client.close();
  });

  test("a stream can be read after the connection has closed, if the end of the stream has arrived", async () => {
    const { client, socket, streams } = await connected();
    const payloads = [pattern(5_000), pattern(5_000, 2)];
    socket.stream(1, payloads);
    socket.lose(1006);
    await client.closed;
    expect(await streams[0]?.bytes()).toEqual(joined(payloads));
  });
});

describe("streams that fail", () => {
  test.each<[string, number, number]>([
    ["when its checksum is wrong", 1, 0],
    ["when bytes are missing", 0, 1],
    ["when there are too many bytes", 0, -1],
  ])(
    "a stream fails for its reader %s, and the client cancels it with that reason",
    async (_, checksumOff, bytesOff) => {
      const { client, socket, stream } = await streaming();
      const payloads = [pattern(100), pattern(50, 2)];
      for (const payload of payloads) socket.data(1, payload);
      const { bytes, checksum } = sumOf(payloads);
      socket.say(encodeEnd(1, bytes + bytesOff, (checksum ^ checksumOff) >>> 0));
      expect(await failureOf(stream.bytes())).toMatchObject({ name: "FlotillaError", code: "malformed" });
      expect(socket.of("cancel", 1).length).toBe(1);
      expect(socket.of("cancel", 1)[0]?.reason).toMatch(/checksum|bytes arrived/);
      expect(socket.of("finished", 1)).toEqual([]);
      expect(client.openStreams).toBe(0);
      expect(client.send("the client lives on")).toBe(true);
      client.close();
    },
  );

  test("reading a stream fails if the stream is shorter than its totalBytes", async () => {
    const { client, socket, streams } = await connected();
    socket.stream(1, [pattern(9)], { totalBytes: 10 });
    expect(await failureOf(streams[0]?.bytes() as Promise<Bytes>)).toMatchObject({ code: "malformed" });
    expect(socket.of("cancel", 1)[0]?.reason).toContain("10 were announced");
    client.close();
  });

  test.each([["timeout", "timeout"], ["backpressure", "backpressure"], ["constructor", "node-lost"]])(
    "a stream fails for its reader when the node aborts it with %s: the error has the code %s",
    async (sent, code) => {
      const { client, socket, stream } = await streaming();
      socket.data(1, pattern(10));
      socket.abort(1, sent, "the source broke");
      const failure = await failureOf(stream.bytes());
      expect(failure).toMatchObject({ name: "FlotillaError", code });
      expect((failure as Error).message).toContain("the source broke");
      socket.data(1, pattern(10));
      socket.end(1, pattern(10));
      await settled();
      expect(socket.frames).toEqual([]);
      expect(client.openStreams).toBe(0);
      client.close();
    },
  );

  test("when the connection closes, reading a stream fails with an error that contains the close code", async () => {
    const { client, socket, stream } = await streaming();
    socket.data(1, pattern(10));
    const reader = stream.readable.getReader();
    await reader.read();
    const waiting = failureOf(reader.read());
    socket.lose(1001, "leaving");
    const failure = await waiting;
    expect(failure).toMatchObject({ code: "node-lost" });
    expect((failure as Error).message).toContain("1001 leaving");
    expect(client.openStreams).toBe(0);
  });

  test("reading a stream fails when the application closes the client", async () => {
    const { client, stream } = await streaming();
    const waiting = failureOf(stream.bytes());
    client.close();
    expect(await waiting).toMatchObject({ code: "node-lost" });
  });
});

describe("streams that are cancelled", () => {
  test("a stream drops data that arrives after the reader has cancelled", async () => {
    const { client, socket, stream } = await streaming();
    socket.data(1, pattern(10));
    const reader = stream.readable.getReader();
    await reader.read();
    await reader.cancel("seen enough");
    socket.data(1, pattern(10));
    socket.end(1, pattern(10), pattern(10));
    socket.abort(1, "aborted", "as you wished");
    await settled();
    expect(socket.of("cancel", 1)).toEqual([{ kind: "cancel", stream: 1, reason: "seen enough" }]);
    expect(socket.frames.at(-1)?.kind).toBe("cancel");
    expect((await reader.read()).done).toBe(true);
    expect(client.openStreams).toBe(0);
    client.close();
  });

  test("cancel(error) on a stream sends error.message to the node as the reason", async () => {
    const { client, socket, stream } = await streaming();
    await stream.readable.cancel(new Error("disk full"));
    expect(socket.of("cancel", 1)[0]?.reason).toBe("disk full");
    client.close();
  });

  test("cancelling a stream ends a pending read of the stream", async () => {
    const { client, socket, stream } = await streaming();
    const waiting = failureOf(stream.bytes());
    stream.cancel("the user went away");
    stream.cancel("again");
    expect(await waiting).toMatchObject({ code: "aborted" });
    expect(socket.of("cancel", 1)).toEqual([{ kind: "cancel", stream: 1, reason: "the user went away" }]);
    client.close();
  });

  test("cancelling a stream sends nothing to the node if the end of the stream has arrived", async () => {
    const { client, socket, streams } = await connected();
    socket.stream(1, [pattern(10)]);
    await streams[0]?.readable.cancel("never mind");
    streams[0]?.cancel();
    expect(socket.frames).toEqual([{ kind: "finished", stream: 1 }]);
    client.close();
  });

  test("a client tells the node to cancel a stream when the destination of pipeTo() fails", async () => {
    const { client, socket, stream } = await streaming();
    socket.data(1, pattern(10));
    const target = new WritableStream({ write: () => Promise.reject(new Error("disk full")) });
    await failureOf(stream.readable.pipeTo(target));
    await until("the node has received the cancel", () => socket.of("cancel", 1).length === 1);
    expect(socket.of("cancel", 1)[0]?.reason).toBe("disk full");
    client.close();
  });

  test("a client without a `stream` listener cancels incoming streams", async () => {
    const node = new FakeNode((socket) => {
      welcome(socket);
      socket.begin(1);
    });
    const client = await node.connect();
    const [socket] = node.sockets;
    await until("the node has received the cancel", () => socket?.frames.length === 1);
    expect(socket?.frames).toEqual([{ kind: "cancel", stream: 1, reason: "nobody listens for streams" }]);
    const stop = client.on("stream", () => undefined);
    stop();
    socket?.begin(2);
    expect(socket?.of("cancel", 2).length).toBe(1);
    client.close();
  });

  test("openStreams does not count streams that were aborted or cancelled", async () => {
    const { client, socket, streams } = await connected();
    for (let stream = 0; stream < 1_000; stream++) {
      socket.begin(stream);
      socket.data(stream, pattern(100));
      if (stream % 3 === 0) socket.abort(stream, "timeout", "too slow");
      else if (stream % 3 === 1) streams[stream]?.cancel();
      else await streams[stream]?.readable.cancel();
      socket.data(stream, pattern(100));
    }
    expect(streams.length).toBe(1_000);
    expect(client.openStreams).toBe(0);
    client.close();
  });
});

test("a stream does not look like a plain object, which Vue's ref() would wrap in a Proxy", async () => {
  const { client, stream } = await streaming();
  client.close();
  expect(Object.prototype.toString.call(stream)).toBe("[object IncomingStream]");
});
