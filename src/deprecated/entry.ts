/** `createCluster()` as applications import it: it also accepts the options of earlier releases. */
import type { ClusterOptions as CurrentOptions } from "../cluster/options.ts";
import { createNode, type ServableCluster } from "../create.ts";
import { currentClusterOptions, type DeprecatedClusterOptions } from "./options.ts";

/** The options of `createCluster()`. All but `nodeId` have defaults. */
export interface ClusterOptions extends Omit<CurrentOptions, "witness">, DeprecatedClusterOptions {
  /**
   * Gives a cluster of two nodes a third vote. The value is the nodeId of a third node, or the URL of a Redis.
   * Set the same value on all nodes. Default none. The values `true` (this node is the witness) and `false` are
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
  return trustingIds(createNode(current, options.witness === true), options);
}

/** Lets the clients of a node with `allowInsecure` choose their ids. */
export function trustingIds(
  cluster: ServableCluster,
  { allowInsecure }: DeprecatedClusterOptions,
): ServableCluster {
  if (allowInsecure) Object.assign(cluster.serving, { trustsIds: true });
  return cluster;
}
