/** Tests `acceptor()` with a real node, and mostly with a server of the ws package. */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test } from "bun:test";
import { type WebSocket, WebSocketServer } from "ws";
import {
  acceptor,
  type AcceptorOptions,
  bunSockets,
  createCluster,
  type Identity,
  silentLogger,
} from "../../mod.ts";
import { until } from "../support/until.ts";
import { serveSockets } from "./own_server.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

interface Setup {
  readonly options?: AcceptorOptions;
  readonly path?: string;
  readonly headers?: Record<string, string>;
  readonly identify?: () => Identity | null;
}

/** Starts a node and connects one client, by default as "alice". The server allows compression. */
async function accepted(
  { options, path = "/", headers, identify = () => ({ connectionId: "alice" }) }: Setup,
) {
  const cluster = createCluster({ nodeId: "a", dev: true, logger: silentLogger });
  await cluster.start();
  const accept = acceptor(cluster, options);
  const server = new WebSocketServer({ port: 0, host: "127.0.0.1", perMessageDeflate: true });
  ends.push(() => server.close(), () => cluster.shutdown({ force: true }));
  server.on("connection", (socket, request) => accept(socket, request, identify()));
  await once(server, "listening");
  const connection = once(server, "connection");
  const client = await RawClient.connect((server.address() as AddressInfo).port, path, headers);
  ends.push(() => client.destroy());
  const [socket] = await connection as [WebSocket];
  return { cluster, client, socket };
}

test("acceptor() sends uncompressed messages to a client that has negotiated compression", async () => {
  const { cluster, client } = await accepted({
    headers: { "sec-websocket-extensions": "permessage-deflate" },
  });
  await cluster.routeText("alice", "a".repeat(5_000));
  await cluster.routeMessage("alice", new Uint8Array(6_000));
  await until("both messages have arrived", () => client.frames.length === 2);
  expect(client.frames.map(({ opcode, payload }) => [opcode, payload.length])).toEqual([[1, 5_000], [
    2,
    6_000,
  ]]);
});

test("acceptor() does not report a message as delivered when a TCP reset discards it", async () => {
  const { cluster, client, socket } = await accepted({});
  client.pause();
  const outcomes = cluster.deliver(["alice"], new Uint8Array(15_000_000));
  await until("the message waits in the socket", () => socket.bufferedAmount > 0);
  // Closing makes the node read the size of the buffer, which the reset has emptied by then.
  socket.prependListener("close", () => void cluster.closeConnection("alice"));
  client.destroy();
  expect((await outcomes).get("alice")).toBe("closed");
});

test("acceptor() stops reporting messages as delivered as soon as a write to the client fails", async () => {
  const { cluster, client } = await accepted({});
  await cluster.routeText("alice", "hello");
  client.destroy();
  let delivered = 0;
  // The loop does not yield to the event loop, so the socket cannot emit its error.
  while (delivered < 1_000 && await cluster.routeText("alice", "x".repeat(50_000))) delivered++;
  expect(delivered).toBeLessThan(1_000);
});

test("acceptor() does not report non-ASCII text as delivered while it waits in the socket", async () => {
  const { cluster, client, socket } = await accepted({});
  const text = "語".repeat(3_000);
  client.pause();
  const sent = Array.from({ length: 1_500 }, () => cluster.routeText("alice", text));
  await until("messages wait in the socket", () => socket.bufferedAmount > 0);
  socket.terminate();
  client.resume();
  await until("the client has read all that the kernel had", () => client.ended);
  expect((await Promise.all(sent)).filter(Boolean).length).toBeLessThanOrEqual(client.frames.length);
  expect(client.frames[0]).toEqual({ opcode: 1, payload: new TextEncoder().encode(text) });
});

test("a slow client does not get the bytes that the application writes into an array after a timeout", async () => {
  const { cluster, client } = await accepted({});
  const bytes = new Uint8Array(15_000_000);
  client.pause();
  expect((await cluster.deliver(["alice"], bytes, { timeoutMs: 1 })).get("alice")).toBe("timeout");
  bytes.fill(9);
  client.resume();
  await until("the message has arrived", () => client.frames.length === 1);
  expect(client.frames[0]?.payload.includes(9)).toBe(false);
});

/** Like `accepted()`, but with the WebSocket server of the runtime. */
async function acceptedNatively() {
  const cluster = createCluster({ nodeId: "a", dev: true, logger: silentLogger });
  await cluster.start();
  const accept = acceptor(cluster);
  const opened = Promise.withResolvers<Parameters<typeof accept>[0]>();
  const server = await serveSockets(cluster, {
    bunSockets,
    acceptor: () => (socket, handshake, ...identity) => {
      accept(socket, handshake, ...identity);
      opened.resolve(socket);
    },
  });
  const client = await RawClient.connect(server.port, "/");
  ends.push(() => server.close(), () => cluster.shutdown({ force: true }), () => client.destroy());
  const socket = await opened.promise;
  await until("the client is registered", () => cluster.getConnectionNodeId("alice") === "a");
  return { cluster, client, socket };
}

test(
  "acceptor() does not report a buffered message as delivered if the application closes the socket",
  async () => {
    const { cluster, client, socket } = await acceptedNatively();
    client.pause();
    void cluster.routeText("alice", "the next message is batched");
    const isDelivered = cluster.routeText("alice", "x".repeat(15_000_000));
    socket.close(1000, "");
    client.destroy();
    expect(await isDelivered).toBe(false);
  },
  30_000,
);

test("acceptor() does not report a batch as delivered if the application closes the socket first", async () => {
  const { cluster, client, socket } = await acceptedNatively();
  const sent = ["one", "two", "three"].map((text) => cluster.routeText("alice", text));
  socket.close(1000, "");
  await until("the client is closed", () => client.closeFrame() !== undefined);
  client.destroy();
  const arrived = client.frames.filter(({ opcode }) => opcode === OPCODE.text);
  expect((await Promise.all(sent)).filter(Boolean).length).toBeLessThanOrEqual(arrived.length);
});

test("acceptor() subscribes a client to the channels in its URL even if the Host header is invalid", async () => {
  const { cluster } = await accepted({ path: "/?channel=news", headers: { host: "chat:99999" } });
  await until("the client is subscribed", async () => (await cluster.channel("news").members()).length === 1);
});

test.each([
  ["127.0.0.1", "203.0.113.7"],
  ["10.0.0.1", "127.0.0.1"],
])("with trustProxy %s, acceptor() records a forwarded client's address as %s", async (proxy, address) => {
  const { cluster } = await accepted({
    options: { trustProxy: [proxy] },
    headers: { "x-forwarded-for": "203.0.113.7" },
  });
  expect((await cluster.getConnection("alice"))?.remoteAddress).toContain(address);
});

test("acceptor() refuses a client if the lookup of its identity returns undefined", async () => {
  const { client } = await accepted({ identify: () => new Map().get("unknown token") });
  await until("the client is closed", () => client.closeFrame() !== undefined);
  expect(client.closeFrame()?.code).toBe(1011);
});
