/**
 * The names that the main module once exported, and that are in other modules today. `replaced.ts` has the
 * names whose meaning has changed as well.
 */
export {
  /** @deprecated Import it from `flotilla/parts`. */
  ClusterLinks,
  /** @deprecated Import it from `flotilla/parts`. */
  ClusterManager,
  /** @deprecated Import it from `flotilla/parts`. */
  type ClusterParts,
  /** @deprecated Import it from `flotilla/parts`. */
  ClusterRouter,
  /** @deprecated Import it from `flotilla/parts`. */
  ClusterStreams,
  /** @deprecated Import it from `flotilla/parts`. */
  type Description,
  /** @deprecated Import it from `flotilla/parts`. */
  Directory,
  /** @deprecated Import it from `flotilla/parts`. */
  type DirectoryContext,
  /** @deprecated Import it from `flotilla/parts`. */
  type DirectoryOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  type DirectoryStats,
  /** @deprecated Import it from `flotilla/parts`. */
  type DownReason,
  /** @deprecated Import it from `flotilla/parts`. */
  type DropReason,
  /** @deprecated Import it from `flotilla/parts`. */
  expectedNodes,
  /** @deprecated Import it from `flotilla/parts`. */
  type Lane,
  /** @deprecated Import it from `flotilla/parts`. */
  type LinkOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  linkOptionsOf,
  /** @deprecated Import it from `flotilla/parts`. */
  type Links,
  /** @deprecated Import it from `flotilla/parts`. */
  type LinkService,
  /** @deprecated Import it from `flotilla/parts`. */
  type LinkStats,
  /** @deprecated Import it from `flotilla/parts`. */
  MemoryRaftStorage,
  /** @deprecated Import it from `flotilla/parts`. */
  Outboxes,
  /** @deprecated Import it from `flotilla/parts`. */
  type OutboxOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  OwnAddress,
  /** @deprecated Import it from `flotilla/parts`. */
  type PeerInfo,
  /** @deprecated Import it from `flotilla/parts`. */
  type PeerStatus,
  /** @deprecated Import it from `flotilla/parts`. */
  RaftNode,
  /** @deprecated Import it from `flotilla/parts`. */
  raftNode,
  /** @deprecated Import it from `flotilla/parts`. */
  type RaftNodeContext,
  /** @deprecated Import it from `flotilla/parts`. */
  type RaftNodeOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  raftOptionsOf,
  /** @deprecated Import it from `flotilla/parts`. */
  type RaftStorage,
  /** @deprecated Import it from `flotilla/parts`. */
  type RankedTarget,
  /** @deprecated Import it from `flotilla/parts`. */
  rankTargets,
  /** @deprecated Import it from `flotilla/parts`. */
  type Records,
  /** @deprecated Import it from `flotilla/parts`. */
  RedisRecords,
  /** @deprecated Import it from `flotilla/parts`. */
  type RedisRecordsOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  type RefusalReason,
  /** @deprecated Import it from `flotilla/parts`. */
  type ResolvedOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  type RouterContext,
  /** @deprecated Import it from `flotilla/parts`. */
  type RouterOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  routerOptionsOf,
  /** @deprecated Import it from `flotilla/parts`. */
  type SendResult,
  /** @deprecated Import it from `flotilla/parts`. */
  type Serving,
  /** @deprecated Import it from `flotilla/parts`. */
  type Session,
  /** @deprecated Import it from `flotilla/parts`. */
  type SlowConsumerPolicy,
  /** @deprecated Import it from `flotilla/parts`. */
  type StandardWebSocket,
  /** @deprecated Import it from `flotilla/parts`. */
  streamOptionsOf,
  /** @deprecated Import it from `flotilla/parts`. */
  type StreamsContext,
  /** @deprecated Import it from `flotilla/parts`. */
  type StreamsInFlight,
  /** @deprecated Import it from `flotilla/parts`. */
  type StreamsOptions,
  /** @deprecated Import it from `flotilla/parts`. */
  systemClock,
  /** @deprecated Import it from `flotilla/parts`. */
  systemRandom,
  /** @deprecated Import it from `flotilla/parts`. */
  type TargetCandidate,
  /** @deprecated Import it from `flotilla/parts`. */
  WitnessNode,
  /** @deprecated Import it from `flotilla/parts`. */
  type WitnessNodeContext,
} from "../parts.ts";
export {
  /** @deprecated Import it from `flotilla/transports`. */
  type Broker,
  /** @deprecated Import it from `flotilla/transports`. */
  type BrokerConnection,
  /** @deprecated Import it from `flotilla/transports`. */
  type BrokerEvents,
  /** @deprecated Import it from `flotilla/transports`. */
  type Brokers,
  /** @deprecated Import it from `flotilla/transports`. */
  type ListedNode,
  /** @deprecated Import it from `flotilla/transports`. */
  type NodeLister,
  /** @deprecated Import it from `flotilla/transports`. */
  type Path,
  /** @deprecated Import it from `flotilla/transports`. */
  type RemoteEnd,
  /** @deprecated Import it from `flotilla/transports`. */
  type TransportContext,
  /** @deprecated Import it from `flotilla/transports`. */
  type TransportFeature,
  /** @deprecated Import it from `flotilla/transports`. */
  type TransportSink,
  /** @deprecated Import it from `flotilla/transports`. */
  WsTransport,
  /** @deprecated Import it from `flotilla/transports`. */
  type WsTransportOptions,
} from "../../transports/mod.ts";
export {
  /** @deprecated Import it from `flotilla/testing`. */
  type FaultPlan,
  /** @deprecated Import it from `flotilla/testing`. */
  MemoryHub,
  /** @deprecated Import it from `flotilla/testing`. */
  type MemoryHubOptions,
  /** @deprecated Import it from `flotilla/testing`. */
  seededRandom,
  /** @deprecated Import it from `flotilla/testing`. */
  type Tap,
  /** @deprecated Import it from `flotilla/testing`. */
  type TappedPacket,
} from "../testing.ts";
