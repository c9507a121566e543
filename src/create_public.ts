/** `createCluster()` as applications import it: with the options of earlier releases, and safe to hot-reload. */
import type { ClusterOptions as CurrentOptions } from "./cluster/options.ts";
import { createNode, type ServableCluster } from "./create.ts";
import { currentClusterOptions, type DeprecatedClusterOptions, trustingIds } from "./old_options.ts";
import { nodeIdBeforeReload, replaceAfterReload } from "./server/hot_reload.ts";

/** The options of `createCluster()`. All have defaults. */
export interface ClusterOptions extends Omit<CurrentOptions, "witness">, DeprecatedClusterOptions {
  /**
   * Gives a cluster of two nodes a third vote. The value is the nodeId of a third node, or the URL of a Redis.
   * Set the same value on all nodes. A node that is the witness takes no clients, has no replicated state and
   * never becomes the leader. Default none. The values `true` (this node is the witness) and `false` are
   * deprecated.
   */
  readonly witness?: string | boolean | undefined;
}

/**
 * Creates a node. Call `serve(cluster, …)` to open its port and `cluster.start()` to join the other nodes. On
 * a runtime that cannot open a port, the node joins as a guest: see `ClusterOptions.guest`.
 *
 * @throws FlotillaError `invalid-option`, which names the option and its value.
 */
export function createCluster(options: ClusterOptions): ServableCluster {
  const current = currentClusterOptions<CurrentOptions>(options);
  const nodeId = current.nodeId === undefined ? nodeIdBeforeReload() : current.nodeId;
  const cluster = trustingIds(createNode({ ...current, nodeId }, options.witness === true), options);
  replaceAfterReload(cluster);
  return cluster;
}
