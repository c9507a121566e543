/** Tests how a node begins a TCP or TLS connection to a broker. */
import type { Buffer } from "node:buffer";
import { type AddressInfo, createServer, type Server, Socket } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { describe, expect, test } from "bun:test";
import { prepareBrokerTls } from "../../../src/lib/net/broker_tls_node.ts";
import { serverNameOf } from "../../../src/lib/net/tls_node.ts";
import type { Broker } from "../../../transports/brokers/contract.ts";
import { rabbitMqBroker } from "../../../transports/brokers/rabbitmq.ts";
import { redisBroker } from "../../../transports/brokers/redis.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../../support/certificates.ts";

/** The first byte of a TLS handshake (RFC 8446, 5.1). */
const HANDSHAKE = 0x16;

describe.each([
  ["Redis", (address: string) => redisBroker(`rediss://${address}`)],
  ["RabbitMQ", (address: string) => rabbitMqBroker(`amqps://${address}`)],
])("TLS to %s", (_name, brokerAt: (address: string) => Broker) => {
  /** Connects to `server` as if it were the broker, and returns why the attempt failed. */
  async function failureAt(server: Server, host: string): Promise<string> {
    await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
    const attempt = new AbortController();
    const broker = brokerAt(`${host}:${(server.address() as AddressInfo).port}`);
    try {
      return await broker.open(["x"], { message() {}, lost() {} }, attempt.signal).then(() => "", String);
    } finally {
      attempt.abort();
      server.close();
    }
  }

  async function firstBytesTo(host: string): Promise<Buffer> {
    const { promise, resolve } = Promise.withResolvers<Buffer>();
    const server = createServer((socket) => {
      socket.on("error", () => {}).once("data", (bytes: Buffer) => {
        resolve(bytes);
        socket.destroy();
      });
    });
    await failureAt(server, host);
    return await promise;
  }

  test("a node names the broker's host in the handshake, so that a proxy can route by it", async () => {
    const hello = await firstBytesTo("localhost");
    expect([hello[0], hello.includes("localhost")]).toEqual([HANDSHAKE, true]);
  });

  test("a node starts a handshake without a server name if the broker's host is an IP address", async () => {
    const hello = await firstBytesTo("127.0.0.1");
    expect([hello[0], hello.includes("127.0.0.1")]).toEqual([HANDSHAKE, false]);
  });

  test("a node refuses a broker whose certificate it does not trust", async () => {
    const server = createTlsServer({ cert: CERTIFICATE, key: PRIVATE_KEY }, (socket) => {
      socket.on("error", () => {}).resume();
    });
    expect(await failureAt(server, "127.0.0.1")).toMatch(/certificate/);
  });
});

test("the server name has no trailing dot, because proxies that are written in Go would refuse the handshake", () => {
  expect(serverNameOf("redis.example.com.")).toBe("redis.example.com");
});

// On Deno, Flotilla opens the TCP connection and passes it to node-redis, which then does not enable keepalive.
test("a TCP connection that is prepared for Redis has keepalive, so that a firewall does not drop it when idle", async () => {
  const server = createServer((socket) => socket.on("error", () => {}).resume());
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const { setKeepAlive } = Socket.prototype;
  const keptAlive = new Set<unknown>();
  Socket.prototype.setKeepAlive = function (this: Socket, isOn: unknown) {
    if (isOn === true) keptAlive.add(this);
    return this;
  };
  const attempt = new AbortController();
  try {
    const options = await prepareBrokerTls(
      "127.0.0.1",
      (server.address() as AddressInfo).port,
      {},
      attempt.signal,
    );
    expect("socket" in options && keptAlive.has(options.socket)).toBe("Deno" in globalThis);
  } finally {
    Socket.prototype.setKeepAlive = setKeepAlive;
    attempt.abort();
    server.close();
  }
});

test("a node gives Redis more than 5 seconds to connect, because a lookup takes that long if the first name server is down", async () => {
  const server = createServer((socket) => socket.destroy());
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const { setTimeout } = Socket.prototype;
  const timeoutsMs: number[] = [];
  Socket.prototype.setTimeout = function (this: Socket, timeoutMs: number) {
    timeoutsMs.push(timeoutMs);
    return this;
  };
  const attempt = new AbortController();
  try {
    const broker = redisBroker(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`);
    await new Promise((lost) => broker.open(["x"], { message() {}, lost }, attempt.signal).catch(lost));
    expect(Math.max(...timeoutsMs)).toBeGreaterThan(6_000);
  } finally {
    Socket.prototype.setTimeout = setTimeout;
    attempt.abort();
    server.close();
  }
});
