/**
 * Opens and closes connections to a TLS port without a handshake, and prints how much memory each of them keeps.
 * Needs `gc()`.
 */
import { once } from "node:events";
import { connect } from "node:net";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { listen } from "../../src/server/sockets/listen.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { emptyFolder } from "../support/getting.ts";

declare function gc(): void;

const CONNECTIONS = 300;
const heartbeatTimeoutMs = 500;

const folder = emptyFolder();
const tls = {
  certFile: folder.write("cert.pem", CERTIFICATE),
  keyFile: folder.write("key.pem", PRIVATE_KEY),
};
const listener = await listen({ port: 0, tls, heartbeatTimeoutMs, fetch: () => new Response() });

async function heapAfter(connections: number, waitMs: number): Promise<number> {
  for (let count = 0; count < connections; count++) {
    await once(connect(listener.port, "127.0.0.1").end().resume(), "close");
  }
  // Timers fire in order, so every server timeout of up to `waitMs` has fired when this sleep ends.
  await sleep(waitMs + 10);
  gc();
  return process.memoryUsage().heapUsed;
}

const before = await heapAfter(20, 0);
const after = await heapAfter(CONNECTIONS, heartbeatTimeoutMs);
await listener.close();
await folder[Symbol.asyncDispose]();
console.log(`${Math.round((after - before) / CONNECTIONS)} bytes`);
