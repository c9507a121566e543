/** Prints how many bytes each short message keeps in memory in the buffer of a real socket. Needs `gc()`. */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocketServer } from "ws";
import type { ConnectionSink } from "../../src/connection/sink.ts";
import type { Socket } from "../../src/lib/socket.ts";
import { acceptor } from "../../src/server/acceptor.ts";
import { AdapterFixture } from "../server/adapter_fixture.ts";
import { RawClient } from "../server/raw_client.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { until } from "../support/until.ts";
import { bufferBytes } from "./buffer_bytes.ts";

const MESSAGES = 100;

const fixture = await AdapterFixture.start();
const fast = await fixture.standard("/");

/** Returns a socket of the library's own server whose client does not read. */
async function stalled(): Promise<Socket> {
  const { client, served } = await fixture.raw("/");
  client.pause();
  return served.socket;
}

/** Like `stalled`, for a socket that the application has accepted with the ws package. */
async function accepted(): Promise<ConnectionSink> {
  const cluster = new FakeCluster();
  const server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
  server.on("connection", (socket, request) => acceptor(cluster)(socket, request, { connectionId: "slow" }));
  await once(server, "listening");
  (await RawClient.connect((server.address() as AddressInfo).port, "/")).pause();
  await until("the client is registered", () => cluster.connections.has("slow"));
  return cluster.connections.get("slow")?.sink as ConnectionSink;
}

/** Fills the kernel's buffer with messages of `fillBytes` bytes, and then measures short messages. */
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
  // The texts for the fast client use up the rest of Node's buffer pool.
  pooled: await measure(await stalled(), 200_000, [..."0123456789"].map((digit) => digit.repeat(4_000))),
  behindLongMessage: await measure(await stalled(), 1_000_000),
  accepted: await measure(await accepted(), 200_000),
}));
process.exit();
