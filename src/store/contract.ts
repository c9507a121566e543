/** All that a node knows of its stored data. Only this folder knows whether they are in Raft, in Redis, or moving. */
import type { Warning } from "../lib/warning.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { Histogram } from "../lib/load/tally.ts";
import type { StateArchive } from "../raft/state_machine.ts";
import type { LogLocations } from "./embedded/locations.ts";
import type { LogArchive, Unreached } from "./log/archive.ts";
import type { Logs } from "./log/logs.ts";
import type { StoreTime } from "./log/store_time.ts";
import type { RedisAccess } from "./redis/calls/access.ts";

/** The index of `engine`, as the store sees it. */
export interface RedisUser {
  use(redis: RedisAccess): void;
}

/** A node's logs, with what histories, consumers, backups and operators need to know of their store. */
export interface NodeLogs extends Logs {
  readonly archive: LogArchive;
  /** Tells which peers keep their logs in another store. */
  readonly locations: Pick<LogLocations, "isApart" | "changed">;
  /** Counts this node's writes by what became of them. */
  readonly writes: Readonly<Record<"answered" | "full" | "failed", number>>;
  /** How full this node's copy of the logs is. Undefined if it has none. */
  readonly fill: { readonly bytes: number; readonly bytesMax: number } | undefined;
  /** The share that is used of the store's fullest limit. Undefined if this node knows no limit. */
  readonly fullness: number | undefined;
  /** See `Redis.boundaries`. Undefined without a Redis. */
  readonly boundaries: Readonly<Record<"clean" | "lossy", number>> | undefined;
  /** Undefined without a Redis. */
  readonly roundTripMs: Histogram | undefined;
  /** See `EditableLogs.former`. */
  readonly former: Pick<NodeLogs, "store" | "archive"> | undefined;
  /** Returns undefined if the cluster has no shared state. Throws `unsupported` if only other nodes have it. */
  stateArchive(action: string): StateArchive | undefined;
  /** Throws `invalid-option` if only memory would keep logs, and the options do not allow that. */
  demandStore(action: string): void;
  /** Like `demandStore()`, for the keys of the shared state. */
  demandStateStore(action: string): void;
  /** See `LogArchive.unreached`. Includes the members that have missed a move. */
  unreached(): Promise<Unreached>;
}

export const STORE_KINDS = ["raft", "redis", "both"] as const;
export type StoreKind = typeof STORE_KINDS[number];

export interface Store {
  readonly logs: NodeLogs;
  readonly time: StoreTime;
  /** The shared state and the leader: Raft, or the engine in its place. Undefined if the node has neither. */
  readonly state: RaftPart | undefined;
  /** Set if `state` is in Redis, which answers even while no other node runs. */
  readonly engine: { hasLeader(): Promise<boolean> } | undefined;
  /** False while this node catches up, while the other nodes keep the shared state elsewhere, and in another cluster's Redis. */
  isReady(): boolean;
  /** Where this node's data are at present. Undefined if it uses the store of a peer. */
  kind(): StoreKind | undefined;
  /** Whether Redis answers and Raft has a leader, as far as `kind()` has them. */
  isServed(): boolean;
  warnings(): (Warning | undefined)[];
  /** What an operator should know of the store. Unlike warnings, these may last in a healthy cluster. */
  notes(): readonly string[];
  /** Returns the secrets with which add-ons encrypt what they store: see `secretsForData()`. */
  secrets(): readonly string[];
  /** Why Redis cannot be used, if it has the logs. */
  outage(): string | undefined;
  /** Starts the logs and `state`. Does not wait for other nodes. */
  start(): Promise<void>;
  /** Finds out whether the logs are in service, so that an idle node warns, too. */
  probe(): void;
  /** Called repeatedly during a shutdown. Returns whether this node can stop without losing anything. */
  leave(): boolean;
  /** See `Redis.leave`. Must be called after the last write, and before the links stop. */
  handOver(): Promise<void> | undefined;
  /** Stops the logs. The caller stops `state` later, because Raft must outlive the links. */
  stop(): Promise<void>;
}
