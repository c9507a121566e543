/** Measures a node of this library and a minimal server on the same runtime, both at the same time. */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Order } from "./process.ts";

const FILE = `${ROOT}/bench/idle/process.ts`;
/** How long to wait after the clients have connected, so that temporary memory can be released. */
const SETTLE_MS = 1_000;

export type Contender = "flotilla" | "bare";
export const CONTENDERS: readonly Contender[] = ["flotilla", "bare"];

export interface Plan {
  readonly connections: number;
  /** How long the idle clients are measured. */
  readonly idleMs: number;
}

export interface Idle {
  /** The growth of the server's memory, in bytes per connection. */
  readonly residentBytes: number;
  readonly heapBytes: number;
  /** Like `residentBytes`, at the end of the idle time. */
  readonly settledBytes: number;
  /** The server's processor time for all connections per ten seconds, in milliseconds. */
  readonly cpuMsIn10Seconds: number;
}

export async function measureIdle(
  runtime: Runtime,
  { connections, idleMs }: Plan,
): Promise<Record<Contender, Idle>> {
  await using started = new AsyncDisposableStack();
  const run = async (role: string, on: Runtime, url: string): Promise<Worker> => {
    const order: Order = { url, connections };
    return started.use(await startOn({ runtime: on, file: FILE, args: [role, JSON.stringify(order)] }));
  };
  const servers: Worker[] = [];
  const clients: Worker[] = [];
  const before: LiveMemory[] = [];
  const after: LiveMemory[] = [];
  for (const contender of CONTENDERS) {
    const server = await run(contender, runtime, "");
    servers.push(server);
    before.push(await server.ask("memory") as LiveMemory);
    clients.push(await run("clients", "bun", server.ready as string));
    await pause(SETTLE_MS);
    after.push(await server.ask("memory") as LiveMemory);
  }
  const cpuBefore = await all(servers, "cpuMs") as number[];
  await pause(idleMs);
  const cpuAfter = await all(servers, "cpuMs") as number[];
  const settled = await all(servers, "memory") as LiveMemory[];
  const connected = await all(servers, "connected") as number[];
  const closed = await all(clients, "closed") as number[];
  const idleOf = (index: number): Idle => {
    if (connected[index] !== connections || closed[index] !== 0) {
      throw new Error(
        `${CONTENDERS[index]} on ${runtime} lost clients: ${
          connected[index]
        } of ${connections} are connected`,
      );
    }
    const grown = (what: keyof LiveMemory, to = after): number =>
      ((to[index]?.[what] ?? NaN) - (before[index]?.[what] ?? NaN)) / connections;
    return {
      residentBytes: grown("residentBytes"),
      heapBytes: grown("heapBytes"),
      settledBytes: grown("residentBytes", settled),
      cpuMsIn10Seconds: ((cpuAfter[index] ?? NaN) - (cpuBefore[index] ?? NaN)) * 10_000 / idleMs,
    };
  };
  return { flotilla: idleOf(0), bare: idleOf(1) };
}

async function all(workers: readonly Worker[], command: string): Promise<unknown[]> {
  return await Promise.all(workers.map((worker) => worker.ask(command)));
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
