/** A node for the benchmarks of logs, which `log_nodes.ts` starts as `log_node.ts ORDER`. ORDER is an `Order` as JSON. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { type ClusterView, createCluster, serve } from "../../mod.ts";
import { backupCommands } from "../backup/commands.ts";
import { liveMemory } from "./live_memory.ts";
import { type Fill, numbered, type Timed, timeWriters, type Writers } from "./log_loads.ts";
import { PeakMemory } from "./peak_memory.ts";
import { cpuMs, serveCommands } from "./worker.ts";

export interface Order {
  readonly port: number;
  readonly nodes: readonly string[];
  readonly dataDir: string | undefined;
  readonly store: string | undefined;
  readonly isJoining: boolean;
}

export type Standing = Pick<ClusterView, "nodeId" | "leaderId" | "role" | "commitIndex">;

export interface Publishing {
  readonly rooms: readonly string[];
  readonly messages: number;
  readonly bytes: number;
}

/** How many appends are under way while logs are filled. */
const FILLERS = 1_000;
const STATE_PAUSE_MS = 10;

const { port, nodes, dataDir, store, isJoining } = JSON.parse(process.argv[2] ?? "{}") as Order;
const cluster = createCluster({
  nodeId: `node-${port}`,
  nodeAddress: "127.0.0.1",
  nodes,
  secret: "the secret of the nodes in the benchmarks of logs",
  dataDir,
  allowInMemory: true,
  logs: { clients: true, store },
  channels: { "room:*": { history: { entries: 1_000 } } },
});
await serve(cluster, {
  port,
  hostname: "127.0.0.1",
  // All clients have the same address.
  limits: { connections: 20_000, newConnectionsPerSecond: false },
  authenticate: ({ url }) => ({ connectionId: new URL(url).searchParams.get("id") ?? "" }),
  authorize: () => true,
});
const peak = new PeakMemory();
// A node that joins begins to copy the logs at once.
if (isJoining) await peak.begin();
await cluster.start();

await serveCommands({}, {
  cpuMs,
  liveMemory,
  beginPeak: () => peak.begin(),
  endPeak: () => peak.end(),
  standing(): Standing {
    const { nodeId, leaderId, role, commitIndex } = cluster.view();
    return { nodeId, leaderId, role, commitIndex };
  },
  entries: async (name: string) => (await cluster.log(name).info())?.entries ?? 0,
  leave: () => cluster.shutdown(),
  fill,
  publish,
  append,
  ...backupCommands(cluster),
}, () => cluster.shutdown({ force: true }));

async function fill({ name, isOneLog, from, to, bytes }: Fill): Promise<void> {
  let next = from;
  await Promise.all(Array.from({ length: FILLERS }, async () => {
    while (next < to) await cluster.log(isOneLog ? name : `${name}/${next}`).append(numbered(next++, bytes));
  }));
}

/** Publishes the numbers from 0 to `messages` in each room. Returns the offset of each room's number 0. */
async function publish({ rooms, messages, bytes }: Publishing): Promise<(string | undefined)[]> {
  const round = (number: number): Promise<(string | undefined)[]> =>
    Promise.all(
      rooms.map(async (room) => (await cluster.channel(room).publish(numbered(number, bytes))).offset),
    );
  const offsets = await round(0);
  for (let number = 1; number <= messages; number++) await round(number);
  return offsets;
}

/** Runs the writers. With `setsState`, also writes to the shared state now and then, and returns how long that took. */
async function append(
  { setsState, ...writers }: Writers & { readonly setsState: boolean },
): Promise<Timed & { readonly stateMs: number[] }> {
  const stateMs: number[] = [], end = performance.now() + writers.ms;
  const timed = timeWriters(writers, (name) => {
    const log = cluster.log(name);
    return (data) => log.append(data);
  });
  while (setsState && performance.now() < end) {
    const calledAt = performance.now();
    await cluster.state.set("key", "value");
    stateMs.push(performance.now() - calledAt);
    await sleep(STATE_PAUSE_MS);
  }
  return { ...await timed, stateMs };
}
