/** All that a node knows of its stored data. Only this folder knows whether they are in Raft, in Redis, or moving. */
import type { Warning } from "../lib/warning.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { NodeLogs } from "./node_logs.ts";

export interface Store {
  readonly logs: NodeLogs;
  /** The shared state and the leader: Raft, or the engine in its place. Undefined if the node has neither. */
  readonly state: RaftPart | undefined;
  /** Set if `state` is in Redis, which answers even while no other node runs. */
  readonly engine: { hasLeader(): Promise<boolean> } | undefined;
  /** False while this node catches up, while the other nodes keep the shared state elsewhere, and in another cluster's Redis. */
  isReady(): boolean;
  warnings(): (Warning | undefined)[];
  /** Why Redis cannot be used, if it has the logs. */
  outage(): string | undefined;
  /** Starts the logs and `state`. Does not wait for other nodes. */
  start(): Promise<void>;
  /** Finds out whether the logs are in service, so that an idle node warns, too. */
  probe(): void;
  /** Called repeatedly during a shutdown. Returns whether this node can stop without losing anything. */
  leave(): boolean;
  /** See `RedisLogStore.leave`. Must be called after the last write, and before the links stop. */
  handOver(): Promise<void> | undefined;
  /** Stops the logs. The caller stops `state` later, because Raft must outlive the links. */
  stop(): Promise<void>;
}
