/**
 * Dials TLS addresses where nothing listens, and prints how many bytes each attempt keeps, by kind of server.
 * Needs `gc()`.
 */
import process from "node:process";
import { systemClock as clock } from "../../src/lib/clock.ts";
import { dial } from "../../src/lib/net/dial.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { RedisRecords } from "../../src/raft/witness/redis_records.ts";
import type { Broker } from "../../transports/brokers/contract.ts";
import { rabbitMqBroker } from "../../transports/brokers/rabbitmq.ts";
import { redisBroker } from "../../transports/brokers/redis.ts";
import { freePort } from "../support/free_port.ts";

declare function gc(): void;

const ATTEMPTS = 100;
const address = `127.0.0.1:${await freePort()}`;

function dialPeer(): Promise<unknown> {
  return new Promise((failed) => {
    const opened = () => ({ message() {}, close() {} });
    dial(`wss://${address}/cluster`, { opened, failed }, { clock, timeoutMs: 5_000 });
  });
}

async function dialBroker(broker: Broker): Promise<void> {
  const attempt = new AbortController();
  await broker.open(["x"], { message() {}, lost() {} }, attempt.signal).catch(() => attempt.abort());
}

async function dialWitness(): Promise<void> {
  const { promise: failed, resolve: warn } = Promise.withResolvers<string>();
  const logger = { ...silentLogger, warn };
  const records = new RedisRecords({ url: `rediss://${address}`, clusterName: "x", clock, logger });
  await failed;
  records.close();
}

async function bytesKeptBy(attempt: () => Promise<unknown>): Promise<number> {
  const heapAfterAttempts = async (): Promise<number> => {
    for (let count = 0; count < ATTEMPTS; count++) await attempt();
    gc();
    return process.memoryUsage().heapUsed;
  };
  const before = await heapAfterAttempts();
  return Math.round((await heapAfterAttempts() - before) / ATTEMPTS);
}

console.log(JSON.stringify({
  peer: await bytesKeptBy(dialPeer),
  redis: await bytesKeptBy(() => dialBroker(redisBroker(`rediss://${address}`))),
  rabbitMq: await bytesKeptBy(() => dialBroker(rabbitMqBroker(`amqps://${address}`))),
  witness: await bytesKeptBy(dialWitness),
}));
