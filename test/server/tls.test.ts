/** Tests the listener's TLS support on the current runtime. */
import { Buffer } from "node:buffer";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import tls from "node:tls";
import { afterAll, expect, test } from "bun:test";
import { createCluster } from "../../src/create.ts";
import { type Clock, sleep, systemClock } from "../../src/lib/clock.ts";
import { attach } from "../../src/server/attach.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { serve } from "../../src/server/serve.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { codeOf } from "../support/code_of.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { Served } from "./adapter_fixture.ts";
import { longTest } from "../support/long_test.ts";
import { EVERYBODY } from "../support/identity.ts";

/** A second certificate, with the common name `renewed`. Valid until 2126. */
const RENEWED = `-----BEGIN CERTIFICATE-----
MIIBlzCCAT2gAwIBAgIUHOweGcSyFdrRwWjcOhXtKx0g80cwCgYIKoZIzj0EAwIw
EjEQMA4GA1UEAwwHcmVuZXdlZDAgFw0yNjEyMTcxMTQxMDRaGA8yMTI2MTEyMzEx
NDEwNFowEjEQMA4GA1UEAwwHcmVuZXdlZDBZMBMGByqGSM49AgEGCCqGSM49AwEH
A0IABO7R/su6jktSM0ivr5s5VpQtxLoWqLpn4T8OYqMUgNuUMtxLmI86UKAXplPj
en4+v+DB/Qmxx1xqAL0uw+PjNkSjbzBtMB0GA1UdDgQWBBTV9L6BT1U0n6r2iwPt
k7pJopMfkjAfBgNVHSMEGDAWgBTV9L6BT1U0n6r2iwPtk7pJopMfkjAPBgNVHRMB
Af8EBTADAQH/MBoGA1UdEQQTMBGCCWxvY2FsaG9zdIcEfwAAATAKBggqhkjOPQQD
AgNIADBFAiBElGMedBBNB2bSStx6IXcd/b13U2Yr0CV3CcCHBWpdygIhAKSQVgrs
y/rKR86YcXzLomQTkvEDO/n7pI+iUp1oGfAX
-----END CERTIFICATE-----`;

const RENEWED_KEY = `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgGhHJ6enwHxZEvKNb
5ZDsv3Za+LZpEvdTDpHW2Hq2g+uhRANCAATu0f7Luo5LUjNIr6+bOVaULcS6Fqi6
Z+E/DmKjFIDblDLcS5iPOlCgF6ZT43p+Pr/gwf0JscdcagC9LsPj4zZE
-----END PRIVATE KEY-----`;

/**
 * A clock that shortens the certificate renewal check interval from 10 s to 50 ms. Other timers are
 * unchanged.
 */
const oftenChecking: Clock = {
  now: () => systemClock.now(),
  wallTime: () => systemClock.wallTime(),
  timer: (delayMs, fire) => systemClock.timer(delayMs === 10_000 ? 50 : delayMs, fire),
};

const folder = mkdtempSync(join(tmpdir(), "flotilla-tls-"));
afterAll(() => rmSync(folder, { recursive: true }));
const files = { certFile: join(folder, "cert.pem"), keyFile: join(folder, "key.pem") };

function write(certificate: string, key: string): void {
  writeFileSync(files.certFile, certificate);
  writeFileSync(files.keyFile, key);
}

const HANDSHAKE = "GET / HTTP/1.1\r\nhost: localhost\r\nupgrade: websocket\r\nconnection: Upgrade\r\n" +
  "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-version: 13\r\n\r\n";

let names = 0;

/** A TLS connection, and the text that it has received. */
class Client {
  name: string | undefined;
  received = "";
  readonly tcp: tls.TLSSocket;

  constructor(port: number) {
    // Each connection uses a new server name. With a repeated name, Deno would resume the earlier TLS session
    // and report the old certificate.
    const servername = `name-${names++}.test`;
    this.tcp = tls.connect({ port, host: "127.0.0.1", servername, rejectUnauthorized: false }, () => {
      this.name = String(this.tcp.getPeerCertificate().subject.CN);
    });
    this.tcp.on("data", (data: Uint8Array) => this.received += new TextDecoder("latin1").decode(data));
    this.tcp.on("error", () => this.name ??= "");
  }
}

async function openWebSocket(port: number): Promise<Client> {
  const client = new Client(port);
  client.tcp.write(HANDSHAKE);
  await until("the WebSocket is open", () => client.received.startsWith("HTTP/1.1 101"));
  return client;
}

async function nameAt(port: number): Promise<string | undefined> {
  const client = new Client(port);
  await until("the server has shown its certificate", () => client.name !== undefined);
  client.tcp.destroy();
  return client.name;
}

test("a renewed certificate is used for new connections, and open WebSockets stay open", async () => {
  write(CERTIFICATE, PRIVATE_KEY);
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const listener = await listen({
    port: 0,
    tls: files,
    clock: oftenChecking,
    logger: { debug: log, info: log, warn: log, error: log },
    heartbeatTimeoutMs: 480_000,
    fetch: (_request, env) =>
      env.flotilla.upgrade((socket) => {
        const served = new Served(socket);
        served.onMessage = (data) => socket.send(data);
        return served;
      }, { messageBytesMax: 100 }),
  });
  expect(listener.url).toBe(`https://127.0.0.1:${listener.port}`);
  const client = await openWebSocket(listener.port);
  expect(client.name).toBe("test node");
  // The second certificate of the chain is not completely written yet.
  writeFileSync(files.certFile, `${CERTIFICATE}\n-----BEGIN CERTIFICATE-----\nMIIB`);
  await until("the listener has read the file", () => lines.length > 0);
  expect(await nameAt(listener.port)).toBe("test node");
  // The old certificate stays in use until the key file is renewed, too.
  writeFileSync(files.certFile, RENEWED);
  expect(await nameAt(listener.port)).toBe("test node");
  write(RENEWED, RENEWED_KEY);
  while (await nameAt(listener.port) !== "renewed");
  // A masked text frame with the text "hi".
  client.tcp.write(Uint8Array.of(0x81, 0x82, 0, 0, 0, 0, 0x68, 0x69));
  await until("the first WebSocket answers", () => client.received.endsWith("hi"));
  client.tcp.destroy();
  await listener.close();
});

test("a silent client is terminated even if the server keeps sending it batches in quick succession", async () => {
  write(CERTIFICATE, PRIVATE_KEY);
  const clock = new SimClock();
  let served!: Served;
  const listener = await listen({
    port: 0,
    tls: files,
    clock,
    heartbeatTimeoutMs: 1_000,
    fetch: (_request, env) =>
      env.flotilla.upgrade((socket) => served = new Served(socket), { messageBytesMax: 100 }),
  });
  const client = await openWebSocket(listener.port);
  for (let round = 0; round < 4 && served.socket.send("first"); round++) {
    // On Deno, the second batch waits until the first one is encrypted and written.
    process.nextTick(() => served.socket.send(`second ${round}`));
    await until("both batches have arrived", () => client.received.includes(`second ${round}`));
    await clock.advance(400);
  }
  const codes = served.closes.map(({ code }) => code);
  client.tcp.destroy();
  await listener.close();
  expect(codes).toEqual([1006]);
});

longTest(
  "the server stops reading from a TLS client while its handler is busy, and continues afterwards",
  async () => {
    write(CERTIFICATE, PRIVATE_KEY);
    const busy = Promise.withResolvers<void>();
    const results = [busy.promise, undefined];
    const listener = await listen({
      port: 0,
      tls: files,
      limits: { bytesPerSecond: false, messagesPerSecond: false },
      fetch(_request, env) {
        const result = results.shift();
        return env.flotilla.upgrade(() => ({ message: () => result, close() {} }), {
          messageBytesMax: 65_535,
        });
      },
    });
    const [held, free] = [await openWebSocket(listener.port), await openWebSocket(listener.port)];
    // A masked binary frame with 65,535 bytes.
    const frame = new Uint8Array(8 + 65_535);
    frame.set([0x82, 0xfe, 0xff, 0xff]);
    const flood = async ({ tcp }: Client, frames: number): Promise<void> => {
      for (let sent = 0; sent < frames; sent++) await new Promise((resolve) => tcp.write(frame, resolve));
    };
    // 64 MiB is more than the server and the kernel buffer together.
    const floods = [flood(held, 1_024).then(() => "held"), flood(free, 2_048).then(() => "free")];
    const first = await Promise.race(floods);
    busy.resolve();
    await Promise.all(floods);
    for (const { tcp } of [held, free]) tcp.destroy();
    await listener.close();
    expect(first).toBe("free");
  },
  60_000,
);

test("the server does not keep the bytes that a client sends after the end of its TLS stream", async () => {
  write(CERTIFICATE, PRIVATE_KEY);
  const asked = Promise.withResolvers<void>();
  const answer = Promise.withResolvers<Response>();
  const fetch = (): Promise<Response> => (asked.resolve(), answer.promise);
  const listener = await listen({ port: 0, tls: files, fetch });
  // The relay keeps the TCP connection to the server open when the client has ended.
  const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {});
  const ended = Promise.withResolvers<void>();
  const relay = net.createServer((near) => {
    tcp.pipe(near).on("error", () => {}).on("end", ended.resolve).pipe(tcp, { end: false });
  });
  await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
  const client = new Client((relay.address() as net.AddressInfo).port);
  client.tcp.write(HANDSHAKE);
  await asked.promise;
  client.tcp.end("unread");
  await ended.promise;
  const before = process.memoryUsage().rss;
  const mebibyte = new Uint8Array(1_048_576);
  for (let sent = 0; sent < 512 && tcp.writable; sent++) {
    await new Promise((resolve) => tcp.write(mebibyte, resolve));
  }
  const grownBytes = process.memoryUsage().rss - before;
  answer.resolve(new Response());
  tcp.destroy();
  relay.close();
  await listener.close();
  expect(grownBytes).toBeLessThan(384 * mebibyte.byteLength);
}, 60_000);

test("the server drops a client whose TLS handshake never stops growing", async () => {
  write(CERTIFICATE, PRIVATE_KEY);
  const listener = await listen({ port: 0, tls: files, fetch: () => new Response() });
  const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {}).resume();
  // Announces a ClientHello of 65,280 bytes, and then sends records of one byte each.
  tcp.write(Uint8Array.of(22, 3, 1, 0, 4, 1, 0, 255, 0));
  const records = Buffer.alloc(600_000, Uint8Array.of(22, 3, 1, 0, 1, 0));
  let sent = 0;
  for (; sent < 100 && tcp.writable; sent++) await new Promise((resolve) => tcp.write(records, resolve));
  tcp.destroy();
  await listener.close();
  expect(sent).toBeLessThan(100);
}, 60_000);

test.each<[string, number]>([["ping", 0x89], ["pong", 0x8a], ["message", 0x81], ["fragment", 0x01]])(
  "a buffered message is reported as delivered even if the client sends a %s meanwhile",
  async (_kind, firstByte) => {
    write(CERTIFICATE, PRIVATE_KEY);
    const cluster = createCluster({ nodeId: "a", dev: true, raft: false });
    const listener = await serve(cluster, { port: 0, tls: files });
    await cluster.start();
    // The relay stops reading, because a paused TLS client keeps reading on Deno.
    const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {});
    const relay = net.createServer((near) => {
      tcp.on("data", (bytes) => near.write(bytes));
      near.on("error", () => {}).pipe(tcp);
    });
    await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
    const client = new Client((relay.address() as net.AddressInfo).port);
    client.tcp.write(HANDSHAKE.replace("/", "/ws?id=ann"));
    await until("Ann is connected", () => cluster.getConnectionNodeId("ann") === "a");
    tcp.pause();
    // Sends until the kernel's buffers are full.
    let isDelivered: Promise<boolean>;
    do isDelivered = cluster.routeText("ann", "x".repeat(100_000)); while (
      await Promise.race([isDelivered, sleep(systemClock, 200)])
    );
    // An empty frame of that kind. No event tells when the server has read a fragment.
    client.tcp.write(Uint8Array.of(firstByte, 0x80, 0, 0, 0, 0));
    await sleep(systemClock, 100);
    tcp.resume();
    await isDelivered;
    for (const each of [client.tcp, tcp]) each.destroy();
    relay.close();
    await cluster.shutdown({ force: true });
    await listener.close();
    expect(await isDelivered).toBe(true);
  },
  60_000,
);

test("a node that uses TLS tells the others to connect with wss", async () => {
  write(CERTIFICATE, PRIVATE_KEY);
  const cluster = createCluster({ nodeId: "a" });
  const listener = await serve(cluster, { port: 0, tls: files, ...EVERYBODY });
  expect(cluster.publicUrl).toBe(`wss://127.0.0.1:${listener.port}`);
  await listener.close();
});

test("listen() rejects a key that does not match the certificate", async () => {
  write(RENEWED, PRIVATE_KEY);
  const listening = listen({ port: 0, tls: files, fetch: () => new Response() });
  expect(await codeOf(listening)).toBe("invalid-option");
});

test.each([
  ["node:http", false, () => http.createServer()],
  ["node:https", true, () => https.createServer({ cert: CERTIFICATE, key: PRIVATE_KEY })],
  [
    "node:http2",
    true,
    () => http2.createSecureServer({ cert: CERTIFICATE, key: PRIVATE_KEY, allowHTTP1: true }),
  ],
])("attach() tells the cluster whether a server of %s uses TLS", async (_, expected, createServer) => {
  const cluster = createCluster({ nodeId: "a", dev: true });
  const usesTls = Promise.withResolvers<boolean | undefined>();
  cluster.node.endpoint.listening = (_port, isTls) => usesTls.resolve(isTls);
  const server = createServer().listen(0, "127.0.0.1");
  try {
    attach(cluster, server);
    expect(await usesTls.promise).toBe(expected);
  } finally {
    server.close();
  }
});
