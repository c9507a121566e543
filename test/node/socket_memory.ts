/**
 * Prints the memory cost, in bytes, of a short message that waits in a real socket's send buffer. Needs
 * `gc()`.
 */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocketServer } from "ws";
import type { ConnectionSink } from "../../src/delivery/connection/sink.ts";
import type { Socket } from "../../src/lib/net/socket.ts";
import { acceptor } from "../../src/server/acceptor.ts";
import { AdapterFixture } from "../server/adapter_fixture.ts";
import { RawClient } from "../server/raw_client.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { until } from "../support/until.ts";
import { bufferBytes } from "./buffer_bytes.ts";

const MESSAGES = 100;

const fixture = await AdapterFixture.start();
const fast = await fixture.standard("/");

/** Connects a client to Flotilla's own server. The client never reads. Returns the server-side socket. */
async function stalled(): Promise<Socket> {
  const { client, served } = await fixture.raw("/");
  client.pause();
  return served.socket;
}

/**
 * Connects a client that does not read, and returns the server's end. Accepts the socket with the ws package,
 * as an application would.
 */
async function accepted(): Promise<ConnectionSink> {
  const cluster = new FakeCluster();
  const server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
  server.on("connection", (socket, request) => acceptor(cluster)(socket, request, { connectionId: "slow" }));
  await once(server, "listening");
  (await RawClient.connect((server.address() as AddressInfo).port, "/")).pause();
  await until("the client is registered", () => cluster.connections.has("slow"));
  return cluster.connections.get("slow")?.sink as ConnectionSink;
}

/**
 * Returns how many bytes of memory a short message takes while it is queued in `socket`. To make messages
 * queue up, first fills the kernel's buffer with messages of `fillBytes` bytes.
 */
async function measure(
  socket: Socket | ConnectionSink,
  fillBytes: number,
  otherTexts: string[] = [],
): Promise<number> {
  const filler = new Uint8Array(fillBytes);
  while (socket.bufferedBytes < 8_000_000) {
    socket.send(filler);
    await sleep(0);
  }
  const before = await bufferBytes();
  for (let index = 0; index < MESSAGES; index++) {
    socket.send(new Uint8Array(50_000).subarray(0, 2));
    for (const text of otherTexts) fast.served.socket.send(text);
    await sleep(0);
  }
  return Math.round((await bufferBytes() - before) / MESSAGES);
}

console.log(JSON.stringify({
  // After each short message, these strings are sent to the fast client to use up Node's buffer pool. The
  // next short message then cannot share a pooled buffer with the previous one.
  pooled: await measure(await stalled(), 200_000, [..."0123456789"].map((digit) => digit.repeat(4_000))),
  behindLongMessage: await measure(await stalled(), 1_000_000),
  accepted: await measure(await accepted(), 200_000),
}));
process.exit();
