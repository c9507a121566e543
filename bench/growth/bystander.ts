/** Measures what a node without clients keeps about the clients of another node. */
import { setTimeout as sleep } from "node:timers/promises";
import type { LiveMemory } from "../support/live_memory.ts";
import type { Worker } from "../support/worker.ts";
import type { Kind, Range } from "./contract.ts";
import { startServers } from "./servers.ts";

const SETTLE_MS = 3_000;

export interface Bystander {
  readonly kind: Kind;
  /** While the other node has no clients, half of them, and all. */
  readonly heapBytes: readonly number[];
  /** From the second half only, because the first also makes the node compile code. */
  readonly bytesPerClient: number;
}

export async function measureBystander(kind: Kind, clients: number): Promise<Bystander> {
  await using held = new AsyncDisposableStack();
  const [owner, bystander] = (await startServers(held, kind, 2)).workers as [Worker, Worker];
  const heapAfter = async (range: Range): Promise<number> => {
    await owner.ask("register", range);
    await sleep(SETTLE_MS);
    return (await bystander.ask("liveMemory") as LiveMemory).heapBytes;
  };
  const middle = Math.floor(clients / 2);
  const none = await heapAfter({ from: 0, to: 0 });
  const half = await heapAfter({ from: 0, to: middle });
  const all = await heapAfter({ from: middle, to: clients });
  return { kind, heapBytes: [none, half, all], bytesPerClient: (all - half) / (clients - middle) };
}
