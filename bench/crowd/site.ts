/** Starts a Redis Cluster, the nodes and the processes of clients, and reads what they use. */
import { freePort } from "../../test/support/free_port.ts";
import { askRedis, type RedisGroup, startRedisCluster } from "../../test/support/redis.ts";
import { ROOT } from "../../test/support/runtimes.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import { cpuMsOf } from "../support/programs.ts";
import { startOn, type StartOptions, startTogether } from "../support/start.ts";
import { untilReady, type Worker } from "../support/worker.ts";
import type { CrowdOrder, NodeOrder } from "./contract.ts";

const CLIENTS_PER_PROCESS_MAX = 15_000;
/** Redis's default. With the short time of the tests, a master that waits for a core would be replaced. */
const REDIS_TIMEOUT_MS = 15_000;

export type Node = Worker & NodeOrder;

export interface Site {
  readonly redis: RedisGroup;
  readonly nodes: readonly Node[];
  /** The processes of the clients. */
  readonly crowds: readonly Worker[];
}

export interface Footprint {
  readonly connections: number;
  /** Of each node, after a garbage collection. */
  readonly residentBytes: readonly number[];
  /** Of all masters together. */
  readonly redisBytes: number;
  readonly redisKeys: number;
}

export async function startSite(
  held: AsyncDisposableStack,
  count: number,
  clients: number,
  folder?: string,
): Promise<Site> {
  const redis = held.use(await startRedisCluster());
  for (const { url } of redis.servers) {
    await askRedis(url, "CONFIG", "SET", "cluster-node-timeout", `${REDIS_TIMEOUT_MS}`);
  }
  const shared = {
    nodes: count,
    engine: redis.url,
    secret: crypto.randomUUID(),
    apiToken: crypto.randomUUID(),
  };
  const nodes = await startTogether(
    held,
    Array.from({ length: count }, async (_, at): Promise<Node> => {
      const order = {
        ...shared,
        nodeId: `node-${at + 1}`,
        host: `127.0.0.${at + 1}`,
        port: await freePort(),
      };
      const profile = folder === undefined || at > 0 ? undefined : { folder, name: "crowd" };
      return { ...order, ...await startOnBun("node.ts", order, profile) };
    }),
  );
  await untilReady(nodes);
  const urls = nodes.map(({ host, port }) => `ws://${host}:${port}/ws`);
  const length = Math.ceil(clients / CLIENTS_PER_PROCESS_MAX);
  const order: CrowdOrder = { urls, processes: length };
  const crowds = await startTogether(held, Array.from({ length }, () => startOnBun("clients.ts", order)));
  return { redis, nodes, crowds };
}

/** The processor time of the masters and their replicas. */
export function redisCpuMs({ servers }: RedisGroup): number {
  return servers.reduce((sum, { server }) => sum + cpuMsOf(server), 0);
}

export async function footprintOf(nodes: readonly Node[], { servers }: RedisGroup): Promise<Footprint> {
  const residentBytes: number[] = [];
  let connections = 0, redisBytes = 0, redisKeys = 0;
  for (const node of nodes) {
    residentBytes.push((await node.ask("liveMemory") as LiveMemory).residentBytes);
    connections += await node.ask("connections") as number;
  }
  for (const { url } of servers) {
    const info = String(await askRedis(url, "INFO"));
    if (!info.includes("role:master")) continue;
    redisBytes += Number(/used_memory:(\d+)/.exec(info)?.[1]);
    redisKeys += await askRedis(url, "DBSIZE") as number;
  }
  return { connections, residentBytes, redisBytes, redisKeys };
}

function startOnBun(
  file: string,
  order: NodeOrder | CrowdOrder,
  profile?: StartOptions["profile"],
): Promise<Worker> {
  return startOn({
    runtime: "bun",
    file: `${ROOT}/bench/crowd/${file}`,
    args: [JSON.stringify(order)],
    profile,
  });
}
