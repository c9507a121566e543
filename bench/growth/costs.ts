/** Measures the processor time that a cluster needs for a publication, for a visit, and for being idle. */
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../test/support/until.ts";
import { cpuMsOf } from "../support/programs.ts";
import { cpuMsOfAll } from "../support/worker.ts";
import { Clients, ROOM_SIZE } from "./clients.ts";
import type { Kind } from "./contract.ts";
import { type Servers, startServers } from "./servers.ts";

export const VISITS_PER_SECOND = 50;
export const PUBLICATIONS_PER_SECOND = 200;
export const STAY_MS = 1_000;
/** The window of the visits ends so long after the last close, and the idle window begins so long after it. */
export const AFTER_VISITS_MS = { cleanup: 3_000, idle: 12_000 };
export const IDLE_MS = 10_000;
/** In its first minute, a process collects the garbage of its start, and a node often dials its listed addresses again. */
const JOIN_MS = 45_000;
const SETTLE_MS = 1_000;
const DELIVERY_MS_MAX = 20_000;

/** Times are those of all servers and Redis together, less what these use when idle. */
export interface Costs {
  readonly kind: Kind;
  readonly nodes: number;
  readonly visitMs: number;
  /** For each visit, between the window of the visits and the idle window. */
  readonly laterMs: number;
  readonly publicationMs: number;
  /** Percentages of a core. */
  readonly idleNodePercent: number;
  readonly idleRedisPercent: number;
}

interface Usage {
  readonly ms: number;
  readonly nodesMs: number;
  readonly redisMs: number;
}

/** As many clients as there are `visits` stay connected all the time, and make twice as many publications. */
export async function measureCosts(kind: Kind, nodes: number, visits: number): Promise<Costs> {
  await using held = new AsyncDisposableStack();
  const servers = await startServers(held, kind, nodes), startedAt = performance.now();
  const clients = held.use(new Clients(kind, servers.ports)), publications = 2 * visits;
  const publish = async (): Promise<void> => {
    const expected = clients.received + publications * ROOM_SIZE;
    await paced(publications, PUBLICATIONS_PER_SECOND, (number) => clients.publish(number % visits));
    await until(`all deliveries of ${kind}`, () => clients.received === expected, DELIVERY_MS_MAX);
    await sleep(SETTLE_MS);
  };
  await paced(visits, VISITS_PER_SECOND, (number) => clients.connect(number));
  await sleep(SETTLE_MS);
  await sleep(Math.max(startedAt + JOIN_MS - performance.now(), 0));
  // The first round warms the servers up.
  await publish();
  const publishing = await usageDuring(servers, publish);
  const visiting = await usageDuring(servers, async () => {
    await paced(visits, VISITS_PER_SECOND, async (number) => {
      await clients.connect(visits + number);
      await sleep(STAY_MS);
      clients.close(visits + number);
    });
    await sleep(AFTER_VISITS_MS.cleanup);
  });
  const later = await usageDuring(servers, () => sleep(AFTER_VISITS_MS.idle - AFTER_VISITS_MS.cleanup));
  const idle = await usageDuring(servers, () => sleep(IDLE_MS));
  const aboveIdle = ({ ms, nodesMs, redisMs }: Usage): number =>
    nodesMs + redisMs - (idle.nodesMs + idle.redisMs) * ms / idle.ms;
  return {
    kind,
    nodes,
    visitMs: aboveIdle(visiting) / visits,
    laterMs: aboveIdle(later) / visits,
    publicationMs: aboveIdle(publishing) / publications,
    idleNodePercent: 100 * idle.nodesMs / idle.ms / nodes,
    idleRedisPercent: 100 * idle.redisMs / idle.ms,
  };
}

async function paced(count: number, perSecond: number, step: (number: number) => unknown): Promise<void> {
  await Promise.all(
    Array.from({ length: count }, (_, number) => sleep(1_000 * number / perSecond).then(() => step(number))),
  );
}

async function usageDuring({ workers, redis }: Servers, work: () => Promise<void>): Promise<Usage> {
  const sample = async (): Promise<Usage> => ({
    nodesMs: await cpuMsOfAll(workers),
    redisMs: redis === undefined ? 0 : cpuMsOf(redis.server),
    ms: performance.now(),
  });
  const before = await sample();
  await work();
  const after = await sample();
  return {
    ms: after.ms - before.ms,
    nodesMs: after.nodesMs - before.nodesMs,
    redisMs: after.redisMs - before.redisMs,
  };
}
