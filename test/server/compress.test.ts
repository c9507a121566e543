import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import { expect, test } from "bun:test";
import { createCluster, serve, type ServeOptions, silentLogger } from "../../mod.ts";
import { connect } from "../../src/client/mod.ts";
import { errorOf } from "../support/code_of.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { type Frame, OPCODE, RawClient } from "./raw_client.ts";

const OFFER = "permessage-deflate; client_max_window_bits";
const FLUSH = { finishFlush: constants.Z_SYNC_FLUSH };
const JSON_TEXT = JSON.stringify(
  Array.from({ length: 100 }, (_, id) => ({ id, name: "Zoë", state: "open" })),
);

const textOf = ({ payload, isCompressed }: Frame) =>
  new TextDecoder().decode(isCompressed ? inflateRawSync(payload, FLUSH) : payload);

/** A compressed text frame of less than 64 KiB, masked with zeros. */
function compressedFrame(text: string): Uint8Array {
  const payload = deflateRawSync(text, FLUSH).subarray(0, -4), { length } = payload;
  const lengthBytes = length < 126 ? [0x80 | length] : [0x80 | 126, length >> 8, length & 255];
  return Buffer.concat([Uint8Array.of(0xc1, ...lengthBytes, 0, 0, 0, 0), payload]);
}

async function served(options: Partial<ServeOptions> = { compress: true }) {
  const received: unknown[] = [], clients: RawClient[] = [];
  const node = await serveNode({ nodeId: "a", dev: true, logger: silentLogger }, {
    onMessage: (_id, data) => void received.push(data),
    ...options,
  });
  return {
    ...node,
    received,
    async join(id: string, offer = OFFER) {
      const client = await RawClient.connect(node.listener.port, `/ws?id=${id}`, {
        "sec-websocket-extensions": offer,
      });
      clients.push(client);
      await until("the client is connected", () => client.status === 101);
      await node.cluster.channel("room").add(id);
      return client;
    },
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.destroy();
      await node[Symbol.asyncDispose]();
    },
  };
}

test("without the option, a node does not agree to compress", async () => {
  await using node = await served({});
  expect((await node.join("alice")).head).not.toContain("permessage-deflate");
});

test("each client of a room gets every message whole, and compressed only if it has offered that", async () => {
  await using node = await served();
  const [alice, bob] = [await node.join("alice"), await node.join("bob", "")];
  const messages = [JSON_TEXT, "short", JSON_TEXT, "y".repeat(100_000)];
  for (const [sent, text] of messages.entries()) {
    await node.cluster.channel("room").publish(text);
    await until("it has arrived", () => alice.frames.length > sent);
  }
  await node.cluster.routeMessages(["alice", "bob"], new TextEncoder().encode(JSON_TEXT));
  await until("all has arrived", () => alice.frames.length + bob.frames.length === 10);
  for (const { frames } of [alice, bob]) {
    expect(frames.map(textOf)).toEqual([...messages, JSON_TEXT]);
    expect(frames.map(({ opcode }) => opcode)).toEqual([1, 1, 1, 1, OPCODE.binary]);
  }
  expect(alice.frames.map(({ isCompressed }) => isCompressed === true)).toEqual([
    true,
    false,
    true,
    true,
    true,
  ]);
  expect(alice.frames[0]?.payload.length).toBeLessThan(JSON_TEXT.length / 4);
  expect(bob.frames.some(({ isCompressed }) => isCompressed)).toBe(false);
});

test("the limit of a message applies after inflating", async () => {
  await using node = await served({ compress: true, limits: { messageBytes: 5_000 } });
  const alice = await node.join("alice");
  alice.sendRaw(compressedFrame("a".repeat(5_000)));
  alice.sendRaw(compressedFrame("b".repeat(5_001)));
  await until("the client is closed", () => alice.closeFrame() !== undefined);
  expect([node.received, alice.closeFrame()?.code]).toEqual([["a".repeat(5_000)], 1009]);
});

test("a burst of compressed messages arrives whole, also in fragments", async () => {
  await using node = await served();
  const alice = await node.join("alice"), long = "a".repeat(900_000), frame = compressedFrame(JSON_TEXT);
  alice.sendRaw(Buffer.concat(Array(25).fill(compressedFrame(long))));
  const payload = frame.subarray(8),
    head = (first: number, length: number) =>
      Uint8Array.of(first, 0xfe, length >> 8, length & 255, 0, 0, 0, 0);
  alice.sendRaw(
    Buffer.concat([
      head(0x41, 130),
      payload.subarray(0, 130),
      head(0x80, payload.length - 130),
      payload.subarray(130),
    ]),
  );
  await until("all has arrived", () => node.received.length === 26);
  expect([new Set(node.received), alice.ended]).toEqual([new Set([long, JSON_TEXT]), false]);
}, 30_000);

test("few bytes that inflate to hundreds of megabytes are throttled, or their client is closed", async () => {
  await using node = await served({ compress: true, limits: { bytesPerSecond: 1_000_000 } });
  const alice = await node.join("alice"), frame = compressedFrame("a".repeat(1_000_000));
  alice.sendRaw(Buffer.concat(Array(300).fill(frame)));
  await until("some have arrived", () => node.received.length >= 2);
  await new Promise((resolve) => setTimeout(resolve, 300));
  expect(node.received.length).toBeLessThan("Bun" in globalThis ? 200 : 20);
});

test("a message that is no deflate data closes its client", async () => {
  await using node = await served();
  const alice = await node.join("alice");
  alice.sendRaw(Uint8Array.of(0xc1, 0x84, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff));
  await until("the client is closed", () => alice.ended || alice.closeFrame() !== undefined);
  expect(node.received).toEqual([]);
});

test("a compressed message is only reported as delivered when the kernel has it", async () => {
  await using node = await served();
  const alice = await node.join("alice");
  alice.pause();
  // Random bytes fill the kernel's buffer. Each is followed by a text of which almost nothing is left to send.
  const noise = () => crypto.getRandomValues(new Uint8Array(65_536));
  let delivered = 0;
  for (let isTaken = true; isTaken && delivered < 2_000;) {
    const sends = [noise(), "z".repeat(200_000)].map((data) =>
      node.cluster.routeMessage("alice", data, { timeoutMs: 300 })
    );
    const outcomes = await Promise.all(sends);
    delivered += outcomes.filter(Boolean).length;
    isTaken = outcomes.every(Boolean);
    if (!isTaken) expect(outcomes).toEqual([false, false]);
  }
  expect(delivered).toBeLessThan(2_000);
}, 30_000);

test("nodes that compress form a cluster, and the SDK talks to them", async () => {
  await using a = await served();
  await using b = await serveNode({ nodeId: "b", dev: true, nodes: [a.url], logger: silentLogger }, {
    compress: true,
  });
  const client = await connect(`${a.url}/ws?id=alice`), received: unknown[] = [];
  client.on("message", (data) => received.push(data));
  client.send(JSON_TEXT);
  await until("the other node knows the client", () => b.cluster.getConnectionNodeId("alice") === "a");
  await b.cluster.routeText("alice", JSON_TEXT);
  await until("both have arrived", () => received.length + a.received.length === 2);
  expect([received, a.received]).toEqual([[JSON_TEXT], [JSON_TEXT]]);
  await client.close();
});

test("compress must be true or false", async () => {
  const options = { port: 0, compress: "yes" } as unknown as ServeOptions;
  expect((await errorOf(serve(createCluster({ nodeId: "a", dev: true }), options))).message).toMatch(
    /compress must be true or false/,
  );
});
