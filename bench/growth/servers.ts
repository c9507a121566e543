/** Starts the servers of one kind as Node processes, and a Redis if they need one. */
import { freePort } from "../../test/support/free_port.ts";
import { type Redis, startRedis } from "../../test/support/redis.ts";
import { ROOT } from "../../test/support/runtimes.ts";
import { startOn, startTogether } from "../support/start.ts";
import { untilReady, type Worker } from "../support/worker.ts";
import type { Kind, Order } from "./contract.ts";

const FILE = `${ROOT}/bench/growth/server.ts`;
/** Loading takes each process seconds, so many together would miss their deadline. */
const STARTING_MAX = 4;

export interface Servers {
  readonly workers: readonly Worker[];
  readonly ports: readonly number[];
  readonly redis: Redis | undefined;
}

export async function startServers(held: AsyncDisposableStack, kind: Kind, count: number): Promise<Servers> {
  const redis = kind === "mesh" ? undefined : held.use(await startRedis()), ports: number[] = [];
  while (ports.length < count) ports.push(await freePort());
  const workers: Worker[] = [];
  while (workers.length < count) {
    const starts = ports.slice(workers.length, workers.length + STARTING_MAX).map((port) => {
      const order: Order = { kind, port, ports, redisUrl: redis?.url ?? "" };
      return startOn({ runtime: "node", file: FILE, args: [JSON.stringify(order)] });
    });
    workers.push(...await startTogether(held, starts));
  }
  // Nodes that had joined would keep dialling those that still load.
  await Promise.all(workers.map((worker) => worker.ask("join")));
  await untilReady(workers);
  return { workers, ports, redis };
}
