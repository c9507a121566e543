/** `createCluster()` as applications import it: after a hot reload, the new node replaces the old one. */
import type { ClusterOptions } from "./node/options.ts";
import { createNode, type ServableCluster } from "./create.ts";
import { checkObject } from "./lib/option_rules.ts";
import { nodeIdBeforeReload, replaceAfterReload } from "./server/hot_reload.ts";

/**
 * Creates a node. Call `serve(cluster, …)` to open its port and `cluster.start()` to join the other nodes. On
 * a runtime that cannot open a port, the node joins as a guest: see `ClusterOptions.guest`.
 *
 * @throws FlotillaError `invalid-option`, which names the option and its value.
 */
export function createCluster(options: ClusterOptions): ServableCluster {
  checkObject(options);
  const nodeId = options.nodeId === undefined ? nodeIdBeforeReload() : options.nodeId;
  const cluster = createNode({ ...options, nodeId });
  replaceAfterReload(cluster);
  return cluster;
}
