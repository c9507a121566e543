/**
 * The parts of a node, for applications that wire them by hand or replace one of them. `createCluster` in the
 * main module creates and wires all parts in one call. `examples/by_hand.ts` shows the order in which the
 * parts are created.
 *
 * @module
 */
export {
  expectedNodes,
  OwnAddress,
  raftNode,
  servable,
  type ServableCluster,
  witnessNode,
} from "./create.ts";
export { ClusterManager, type ClusterParts } from "./cluster/manager.ts";
export {
  type ClusterOptions,
  linkOptionsOf,
  raftOptionsOf,
  type ResolvedOptions,
  resolveOptions,
  routerOptionsOf,
  streamOptionsOf,
} from "./cluster/options.ts";
export {
  type RankedTarget,
  rankTargets,
  type RankWeights,
  type TargetCandidate,
} from "./cluster/rank_targets.ts";
export type { OutboxOptions, SlowConsumerPolicy } from "./connection/outbox.ts";
export { Outboxes } from "./connection/outboxes.ts";
export type { Description, DirectoryContext, DirectoryStats } from "./directory/contract.ts";
export { Directory } from "./directory/directory.ts";
export type { DirectoryOptions } from "./directory/options.ts";
export { ClusterLinks } from "./link/links.ts";
export type * from "./link/contract.ts";
export type { LinkOptions } from "./link/options.ts";
export type { RaftNodeOptions } from "./raft/options.ts";
export { RaftNode, type RaftNodeContext } from "./raft/raft_node.ts";
export type { Records } from "./raft/witness/records.ts";
export { RedisRecords, type RedisRecordsOptions } from "./raft/witness/redis_records.ts";
export { MemoryRaftStorage, type RaftStorage } from "./raft/storage/storage.ts";
export { WitnessNode, type WitnessNodeContext } from "./raft/witness/witness_node.ts";
export { RecordTable } from "./raft/witness/record_table.ts";
export type { RouterOptions } from "./router/contract.ts";
export { ClusterRouter, type RouterContext } from "./router/router.ts";
export type { Serving } from "./gateway/serving.ts";
export type { StreamsOptions } from "./stream/contract.ts";
export { ClusterStreams, type StreamsContext, type StreamsInFlight } from "./stream/streams.ts";
export { type Clock, systemClock, type Timer } from "./lib/clock.ts";
export { type Random, systemRandom } from "./lib/random.ts";
export type { StandardWebSocket } from "./net/standard_socket.ts";
