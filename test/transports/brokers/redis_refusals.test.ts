/** Tests the errors that a node reports when Redis is reachable but refuses the connection. */
import { type AddressInfo, createServer } from "node:net";
import { describe, expect, test } from "bun:test";
import { loadRedis } from "../../../src/lib/net/redis/redis.ts";
import { redisBroker } from "../../../transports/brokers/redis.ts";
import { errorOf } from "../../support/code_of.ts";
import { startRedis, withoutBrokers } from "../../support/redis.ts";
import { until, within } from "../../support/until.ts";

const PATIENCE_MS = 20_000;

async function command(url: string, words: readonly string[]): Promise<void> {
  const { createClient } = await loadRedis();
  const client = createClient({ url });
  await client.connect();
  await client.sendCommand([...words]);
  client.destroy();
}

/** Starts connecting and collects the failure reasons. A real node would log the first one. */
function connectTo(url: string, signal = new AbortController().signal) {
  const reasons: string[] = [];
  const events = { message() {}, lost: (reason: string) => void reasons.push(reason) };
  const opening = redisBroker(url).open(["x:y"], events, signal);
  return { reasons, opening };
}

describe.skipIf(withoutBrokers)("a connection to Redis", () => {
  test.each([
    ["requires a password", ["CONFIG", "SET", "requirepass", "p"], "NOAUTH"],
    ["forbids the channels", ["ACL", "SETUSER", "default", "resetchannels"], "NOPERM"],
  ])("a connection to Redis fails with the reason from Redis when Redis %s", async (_what, words, reason) => {
    await using redis = await startRedis();
    await command(redis.url, words);
    const { reasons, opening } = connectTo(redis.url);
    expect((await errorOf(opening)).message).toMatch(reason);
    expect(reasons[0]).toContain(reason);
  }, PATIENCE_MS);

  test(
    "a node refuses to use a Redis replica, even if Redis became a replica after the node connected",
    async () => {
      await using master = await startRedis();
      await using replica = await startRedis();
      const { reasons, opening } = connectTo(replica.url);
      const connection = await opening;
      await command(replica.url, ["REPLICAOF", "127.0.0.1", new URL(master.url).port]);
      await until("the connection to fail", () => reasons.length > 0);
      expect(reasons[0]).toContain("is a replica");
      await connection.close();
      expect((await errorOf(connectTo(replica.url).opening)).message).toMatch("is a replica");
      await (await connectTo(master.url).opening).close();
    },
    PATIENCE_MS,
  );
});

test("a node reports the reason if Redis refuses the connection before the node has sent a command", async () => {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.end("-DENIED Redis is running in protected mode\r\n");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { reasons, opening } = connectTo(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`);
  await opening.catch(() => undefined);
  expect(reasons[0]).toContain("protected mode");
  server.close();
});

test("an attempt to connect to Redis ends if a proxy accepts the connection and then closes it", async () => {
  const server = createServer((socket) => socket.on("error", () => {}).once("data", () => socket.destroy()));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const caller = new AbortController();
  const broker = redisBroker(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const opening = broker.open(["x:y"], { message() {}, lost: () => caller.abort() }, caller.signal);
  try {
    await within("the attempt to end", opening.catch(() => undefined), 10_000);
  } finally {
    server.close();
  }
}, PATIENCE_MS);

test("a TLS handshake with Redis that gets no answer is aborted when the node stops", async () => {
  const caller = new AbortController();
  let connections = 0;
  const server = createServer((socket) => {
    connections++;
    socket.on("data", () => undefined).on("error", () => undefined).on("close", () => connections--);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `rediss://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { opening } = connectTo(url, caller.signal);
  await until("both connections to open", () => connections === 2);
  caller.abort();
  await within("the attempt to end", opening.catch(() => undefined), 2_000);
  await until("both connections to be closed", () => connections === 0);
  server.close();
});
