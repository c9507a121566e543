import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import { expect, test } from "bun:test";
import { createCluster, serve, type ServeOptions, silentLogger } from "../../mod.ts";
import { connect } from "../../src/client/mod.ts";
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
function compressedFrame(text: string, isLast = true): Uint8Array {
  const payload = deflateRawSync(text, FLUSH).subarray(0, isLast ? -4 : undefined), { length } = payload;
  const lengthBytes = length < 126 ? [0x80 | length] : [0x80 | 126, length >> 8, length & 255];
  return Buffer.concat([Uint8Array.of(isLast ? 0xc1 : 0x41, ...lengthBytes, 0, 0, 0, 0), payload]);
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
  for (const text of messages) await node.cluster.channel("room").publish(text);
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

test("a client whose few bytes inflate to far more than its rate is closed", async () => {
  await using node = await served({ compress: true, limits: { bytesPerSecond: 1_000_000 } });
  const alice = await node.join("alice"), frame = compressedFrame("a".repeat(1_000_000));
  alice.sendRaw(Buffer.concat(Array(50).fill(frame)));
  await until("the client is closed", () => alice.ended || alice.closeFrame() !== undefined);
  expect(node.received.length).toBeLessThan(25);
});

test.skipIf("Bun" in globalThis)(
  "unfinished messages count with what they may have inflated to",
  async () => {
    await using node = await served({ compress: true, limits: { unfinishedBytes: 2_500_000 } });
    const clients = [await node.join("a"), await node.join("b"), await node.join("c")];
    for (const client of clients) client.sendRaw(compressedFrame("a".repeat(1_000_000), false));
    await until("a client is closed", () => clients.some(({ ended }) => ended));
    expect(clients.filter(({ ended }) => ended).length).toBe(1);
  },
);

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
  await expect(serve(createCluster({ nodeId: "a", dev: true }), options)).rejects.toThrow(
    /compress must be true or false/,
  );
});
