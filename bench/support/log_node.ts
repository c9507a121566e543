/** A node for the benchmarks of logs, which `log_nodes.ts` starts as `log_node.ts ORDER`. ORDER is an `Order` as JSON. */
import process from "node:process";
import { type ClusterView, createCluster, serve } from "../../mod.ts";
import { backupCommands } from "../backup/commands.ts";
import { liveMemory } from "./live_memory.ts";
import { type Fill, numbered } from "./log_loads.ts";
import { PeakMemory } from "./peak_memory.ts";
import { serveCommands } from "./worker.ts";

export interface Order {
  readonly port: number;
  readonly nodes: readonly string[];
  readonly dataDir: string | undefined;
  readonly store: string | undefined;
  readonly isJoining: boolean;
}

export type Standing = Pick<ClusterView, "nodeId" | "leaderId" | "role" | "commitIndex">;

/** How many appends are under way while logs are filled. */
const FILLERS = 1_000;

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
  authenticate: ({ url }) => ({ connectionId: new URL(url).searchParams.get("id") ?? "" }),
  authorize: () => true,
});
const peak = new PeakMemory();
// A node that joins begins to copy the logs at once.
if (isJoining) await peak.begin();
await cluster.start();

await serveCommands({}, {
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
  ...backupCommands(cluster),
}, () => cluster.shutdown({ force: true }));

async function fill({ name, isOneLog, from, to, bytes }: Fill): Promise<void> {
  let next = from;
  await Promise.all(Array.from({ length: FILLERS }, async () => {
    while (next < to) await cluster.log(isOneLog ? name : `${name}/${next}`).append(numbered(next++, bytes));
  }));
}
