/**
 * The parts of a node, for applications that wire them by hand. `createCluster` in the
 * main module creates and wires all parts in one call. `examples/by_hand.ts` shows the order in which the
 * parts are created.
 *
 * @module
 */
export { expectedNodes, servable, type ServableCluster } from "./create.ts";
export { OwnAddress } from "./node/endpoint.ts";
export { ClusterManager } from "./node/manager.ts";
export type { ClusterParts } from "./node/node.ts";
export {
  type ClusterOptions,
  linkOptionsOf,
  raftOptionsOf,
  type ResolvedOptions,
  resolveOptions,
  routerOptionsOf,
} from "./node/options.ts";
export type { OutboxOptions } from "./delivery/connection/outbox.ts";
export { Outboxes } from "./delivery/connection/outboxes.ts";
export type { DirectoryContext } from "./delivery/directory/contract.ts";
export { Directory } from "./delivery/directory/directory.ts";
export type { DirectoryOptions } from "./delivery/directory/options.ts";
export { ClusterLinks } from "./peers/link/links.ts";
export type { LinkOptions } from "./peers/link/options.ts";
export type { RaftNodeOptions } from "./raft/options.ts";
export { RaftNode, type RaftNodeContext } from "./raft/raft_node.ts";
export { MemoryRaftStorage, type RaftStorage } from "./raft/storage/storage.ts";
export type { RouterOptions } from "./delivery/router/contract.ts";
export { ClusterRouter, type RouterContext } from "./delivery/router/router.ts";
export { upgrade } from "./server/upgrade.ts";
export { type Clock, systemClock, type Timer } from "./lib/clock.ts";
export { type Random, systemRandom } from "./lib/random.ts";
