/** Measures the outbox of two nodes. This process commits the rows, and is the subscriber on both nodes. */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { freePort } from "../../test/support/free_port.ts";
import { emptyFolder } from "../../test/support/getting.ts";
import { Postgres } from "../../test/support/postgres.ts";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { until, within } from "../../test/support/until.ts";
import { median, percentile } from "../support/numbers.ts";
import { startOn, startTogether } from "../support/start.ts";
import { untilReady, type Worker } from "../support/worker.ts";
import type { NodeOrder } from "./node.ts";

export const STORES = ["embedded", "engine"] as const;
export const ROW_BYTES = 200;
export const WRITERS = 8;
export const BULK_ROWS = 20_000;
const SINGLE_ROWS = 8_000;
const LATENCY_ROWS = 300;
const LATENCY_PAUSE_MS = 10;
const IDLE_MS = 10_000;

export interface Figures {
  readonly hasHistory: boolean;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly bulkRowsPerSecond: number;
  readonly singleRowsPerSecond: number;
  /** Of one node. */
  readonly idleQueriesPerSecond: number;
}

/** A channel whose rows are numbered from 1. */
interface Stream {
  /** Commits the next `count` rows in one transaction. */
  commit(count: number): Promise<unknown>;
  /** Resolves when both subscribers have all rows that `commit()` was called for. */
  arrived(): Promise<void>;
}

let lastName = 0;

async function openStream(
  pool: pg.Pool,
  clients: readonly FlotillaClient[],
  prefix: string,
): Promise<Stream> {
  const name = `${prefix}${++lastName}`, counts = clients.map(() => 0);
  let committed = 0, waiting = Promise.withResolvers<void>(), fault: Error | undefined;
  const check = (): void => {
    if (fault !== undefined) waiting.reject(fault);
    else if (counts.every((count) => count === committed)) waiting.resolve();
  };
  await Promise.all(clients.map((client, at) => {
    client.channel(name).on("message", (data) => {
      counts[at] = (counts[at] ?? 0) + 1;
      if (Number(data) !== counts[at]) {
        fault ??= new Error(`${name}: row ${Number(data)} came as ${counts[at]}`);
      }
      check();
    });
    return client.channel(name).subscribe();
  }));
  const text =
    `SELECT flotilla_publish($1, rpad(n::text, ${ROW_BYTES})) FROM generate_series($2::int, $3::int) n`;
  return {
    commit: (count) => pool.query(text, [name, committed + 1, committed += count]),
    arrived() {
      waiting = Promise.withResolvers();
      check();
      return waiting.promise;
    },
  };
}

async function msOf(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  return await within("the rows", work().then(() => performance.now() - start));
}

async function latencies(stream: Stream): Promise<number[]> {
  const all: number[] = [];
  while (all.length < LATENCY_ROWS) {
    all.push(await msOf(() => Promise.all([stream.commit(1), stream.arrived()])));
    await sleep(LATENCY_PAUSE_MS);
  }
  return all;
}

async function bulkRate(stream: Stream): Promise<number> {
  return BULK_ROWS * 1_000 / await msOf(() => Promise.all([stream.commit(BULK_ROWS), stream.arrived()]));
}

async function singleRate(streams: readonly Stream[]): Promise<number> {
  const write = async (stream: Stream): Promise<void> => {
    for (let left = SINGLE_ROWS / streams.length; left > 0; left--) await stream.commit(1);
    await stream.arrived();
  };
  return SINGLE_ROWS * 1_000 / await msOf(() => Promise.all(streams.map(write)));
}

async function idleRate(pool: pg.Pool, nodes: readonly Worker[]): Promise<number> {
  await until("an empty outbox", async () => (await pool.query("TABLE flotilla_outbox")).rows.length === 0);
  await sleep(1_000);
  const counts = () => Promise.all(nodes.map((node) => node.ask("queries") as Promise<number>));
  const start = performance.now(), before = await counts();
  await sleep(IDLE_MS);
  const most = Math.max(...(await counts()).map((count, at) => count - (before[at] ?? 0)));
  return most * 1_000 / (performance.now() - start);
}

export async function trial(
  runtime: Runtime,
  kind: typeof STORES[number],
  rounds: number,
): Promise<Figures[]> {
  await using held = new AsyncDisposableStack();
  const { url: databaseUrl } = held.use(await Postgres.create()), folder = held.use(emptyFolder());
  const pool = held.adopt(new pg.Pool({ connectionString: databaseUrl, max: WRITERS }), (each) => each.end());
  await pool.query(readFileSync(`${ROOT}/sql/outbox.sql`, "utf8"));
  const redis = kind === "engine" ? held.use(await startRedis()) : undefined;
  const ports = [await freePort(), await freePort()], urls = ports.map((port) => `ws://127.0.0.1:${port}`);
  const nodes = await startTogether(
    held,
    ports.map((port) => {
      const store = redis ? { engine: redis.url } : { nodes: urls, dataDir: `${folder.path}/${port}` };
      const order: NodeOrder = { port, databaseUrl, store };
      return startOn({ runtime, file: `${ROOT}/bench/outbox/node.ts`, args: [JSON.stringify(order)] });
    }),
  );
  await untilReady(nodes);
  const clients = await Promise.all(urls.map(async (url) => held.use(await connect(`${url}/ws`))));

  const figures: Figures[] = [];
  for (const hasHistory of [false, true]) {
    const open = (): Promise<Stream> => openStream(pool, clients, hasHistory ? "kept:" : "room:");
    const bulk: number[] = [], single: number[] = [];
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      bulk.push(await bulkRate(await open()));
      single.push(await singleRate(await Promise.all(Array.from({ length: WRITERS }, open))));
    }
    const idleQueriesPerSecond = await idleRate(pool, nodes), times = await latencies(await open());
    figures.push({
      hasHistory,
      medianMs: median(times),
      p99Ms: percentile(times, 0.99),
      bulkRowsPerSecond: median(bulk.slice(1)),
      singleRowsPerSecond: median(single.slice(1)),
      idleQueriesPerSecond,
    });
  }
  return figures;
}
