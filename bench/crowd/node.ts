/** A node, which `site.ts` starts on Bun as `node.ts ORDER`. ORDER is a `NodeOrder` as JSON. */
import process from "node:process";
import { createCluster, serve, silentLogger } from "../../mod.ts";
import { liveMemory } from "../support/live_memory.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { type NodeOrder, SOCKETS_MAX } from "./contract.ts";

const { nodeId, host, port, nodes, engine, secret, apiToken } = JSON.parse(
  process.argv[2] ?? "{}",
) as NodeOrder;
const warnings = new Set<string>(), warn = (message: string): void => void warnings.add(message);
const cluster = createCluster({
  nodeId,
  nodeAddress: host,
  engine,
  secret,
  channels: { "room:*": { history: { entries: 1_000 } } },
  logger: { ...silentLogger, warn, error: warn },
});
await serve(cluster, {
  port,
  hostname: host,
  apiToken,
  // All clients have the same address.
  limits: { connections: SOCKETS_MAX, messageBytes: 4_096, newConnectionsPerSecond: false },
  authenticate: ({ url }) => ({ userId: new URL(url).searchParams.get("user") ?? "" }),
  authorize: () => true,
});
await cluster.start();

// Nothing needs an orderly end: the clients have gone.
await serveCommands({}, {
  cpuMs,
  liveMemory,
  isReady: () =>
    cluster.ready && cluster.view().nodes.filter(({ status }) => status === "up").length === nodes,
  connections: () => cluster.view().connections.local,
  warnings: () => [...warnings],
}, () => Promise.resolve());
