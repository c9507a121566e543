/**
 * The parts of a node, for applications that wire them by hand. `createCluster` in the
 * main module creates and wires all parts in one call. `examples/by_hand.ts` shows the order in which the
 * parts are created.
 *
 * @module
 */
export { expectedNodes, OwnAddress, servable, type ServableCluster } from "./create.ts";
export { ClusterManager, type ClusterParts } from "./cluster/manager.ts";
export {
  type ClusterOptions,
  linkOptionsOf,
  raftOptionsOf,
  type ResolvedOptions,
  resolveOptions,
  routerOptionsOf,
} from "./cluster/options.ts";
export type { OutboxOptions } from "./connection/outbox.ts";
export { Outboxes } from "./connection/outboxes.ts";
export type { DirectoryContext } from "./directory/contract.ts";
export { Directory } from "./directory/directory.ts";
export type { DirectoryOptions } from "./directory/options.ts";
export { ClusterLinks } from "./link/links.ts";
export type { LinkOptions } from "./link/options.ts";
export type { RaftNodeOptions } from "./raft/options.ts";
export { RaftNode, type RaftNodeContext } from "./raft/raft_node.ts";
export { MemoryRaftStorage, type RaftStorage } from "./raft/storage/storage.ts";
export type { RouterOptions } from "./router/contract.ts";
export { ClusterRouter, type RouterContext } from "./router/router.ts";
export { type Clock, systemClock, type Timer } from "./lib/clock.ts";
export { type Random, systemRandom } from "./lib/random.ts";
