/** The parts of Raft that the rest of a node uses: the node's view of the cluster, and the replicated map. */
import type { Bytes } from "../lib/bytes.ts";
import type { Emitter } from "../lib/events.ts";
import type { Names } from "../lib/option_rules.ts";
import type { StateMachine, StateMachineHost } from "./state_machine.ts";

export interface WaitOptions {
  /**
   * How long the call waits, in milliseconds. Default: the option `proposalTimeoutMs`, plus 5 seconds if the node
   * has just started and is still looking for other nodes.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Whether the call waits for a leader to be elected. Default true. If false and there is no leader, the
   * call rejects with `no-leader` at once.
   */
  readonly waitForLeader?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Lets Raft look up a node's public URL and draining state, and this node's load. */
export interface NodeKnowledge {
  describe(nodeId: string): { readonly publicUrl: string | null; readonly draining: boolean };
  /** This node's share of all client connections in the cluster, from 0 to 1. */
  load(): number;
  /** Whether there is evidence that another node has the store, which this node lacks. */
  readonly isCutOff?: boolean;
}

export const NO_KNOWLEDGE: NodeKnowledge = {
  describe: () => ({ publicUrl: null, draining: false }),
  load: () => 0,
};

/** A node's Raft component: `RaftNode`, which holds the replicated state, or `WitnessNode`. */
export interface RaftPart {
  readonly events: Emitter<RaftEvents>;
  /** The replicated map. Throws `unsupported` on a witness, which does not hold the state. */
  readonly map: ReplicatedMap;
  /**
   * Information that Raft needs: this node's load, the nodes' public URLs, and which nodes are draining.
   * `ClusterManager` is created after Raft and then sets this field.
   */
  knowledge: NodeKnowledge;
  readonly isLeader: boolean;
  /** The leader's nodeId; null if no leader is known. */
  readonly leaderId: string | null;
  /** The current term; 0 while this node belongs to no cluster. */
  readonly term: number;
  /** What keeps the shared state from working on this node, or soon may; undefined if nothing does. */
  readonly warning: string | undefined;
  /** Whether a connected peer has not said yet which cluster it belongs to. */
  readonly isDiscovering?: boolean;
  /** Whether `start()` is still waiting for the storage, which another process may have. */
  readonly isOpening?: boolean;
  /** Whether this node is still getting the data of a running cluster. */
  readonly isCatchingUp?: boolean;
  /** Whether this node has found no cluster to join, and its folder has the data of one. */
  readonly isStray?: boolean;
  view(): RaftView;
  /** Makes Raft replicate `stateMachine`, too. Must be called before `start()`. A witness has none. */
  attach?(stateMachine: StateMachine): StateMachineHost;
  start(): Promise<void>;
  /** Tells the cluster not to count on this node any more. `leave()` follows later. */
  beginToStop?(): void;
  /** Tells the cluster that this node has made its last write. Returns false while a stopping peer still needs its vote. */
  endWrites?(): boolean;
  /** Hands over this node's duties before it stops. Never rejects. */
  leave(): Promise<void>;
  stop(): void;
  transferLeadership(nodeId?: string, options?: WaitOptions): Promise<void>;
  removeNode(nodeId: string, options?: WaitOptions): Promise<void>;
  recover(options?: WaitOptions): Promise<Recovered>;
}

/** The result of `recover()`. */
export interface Recovered {
  /** Whether the cluster was formed anew. False if it still had its majority, so that nothing was changed. */
  readonly recovered: boolean;
  /** The revision of the replicated map from which the cluster continues. */
  readonly revision: number;
}

export type RaftRole = "leader" | "follower" | "candidate" | "learner" | "witness";

/**
 * This node's view of its cluster. While the node takes no part in a cluster, `role`, `leaderId`, `term` and
 * `commitIndex` are null.
 */
export interface RaftView {
  /** Set if Redis has the shared state instead of Raft. */
  readonly engine?: true;
  readonly role: RaftRole | null;
  /** The leader's nodeId; null if no leader is known. */
  readonly leaderId: string | null;
  readonly term: number | null;
  readonly commitIndex: number | null;
  /**
   * Whether Raft works on this node: `on` if the node knows a leader, otherwise `off`. If `off`, `reason`
   * says why.
   */
  readonly status: "on" | "off";
  readonly reason: string | null;
  /**
   * The reason why this node's storage has failed, such as a full disk. Null if the storage works. After a
   * failure, the node takes no part in Raft until it has reopened the storage, which it tries every few
   * seconds.
   */
  readonly storageFault: string | null;
  /**
   * The members of the cluster, in ascending order of nodeId. Empty while this node belongs to no cluster.
   */
  readonly members: readonly RaftMemberView[];
}

/** A member of the cluster, as recorded in the replicated state. */
export interface RaftMemberView {
  readonly nodeId: string;
  /** Whether the member has a vote. Members without one are learners. */
  readonly votes: boolean;
  /** Whether the member is a witness: it votes, but does not hold the state and never leads. */
  readonly witness: boolean;
  /** The status that the leader recorded last. */
  readonly status: "up" | "down" | "draining";
  readonly incarnation: string;
  readonly publicUrl: string | null;
}

export interface RaftEvents {
  /** The leader has changed. `leaderId` is null if this node no longer knows of a leader. */
  leaderchange: { leaderId: string | null; term: number };
  /**
   * A key of the replicated map was written or, if `value` is null, deleted. A node that has started, joined
   * or fallen far behind receives the whole map at once. It then emits one event for each key that differs
   * between its former map and the new one.
   */
  statechange: StateChange;
  /**
   * This node's disk has failed (`reason` says why) or works again (`reason` is null). See
   * `RaftView.storageFault`.
   */
  storagechange: { reason: string | null };
}

export interface StateChange {
  /** The revision of the whole map after this change. Each change increases it by one. */
  readonly revision: number;
  readonly key: string;
  readonly value: Bytes | null;
}

/** A value with the revision at which it was last written. */
export interface StateValue {
  readonly value: Bytes;
  readonly revision: number;
}

export interface ReadOptions extends WaitOptions {
  /**
   * Whether the read may return old values. If true, the read uses this node's copy of the map and does not
   * ask the leader. It still rejects with `no-leader` while this node belongs to no cluster. Default false:
   * reads are linearizable.
   */
  readonly stale?: boolean;
}

export interface WatchOptions {
  /** Report only keys that start with this text. Default: all keys. */
  readonly prefix?: string;
  /** Start with the change after this revision. Default: with the next change. */
  readonly afterRevision?: number;
  readonly signal?: AbortSignal;
}

export type CompareResult =
  | { readonly done: true; readonly revision: number }
  /** Nothing was changed. `revision` is the key's actual revision, or 0 if the key does not exist. */
  | { readonly done: false; readonly revision: number };

/** A lock that expires unless its holder renews it. */
export interface Lease extends AsyncDisposable {
  readonly name: string;
  /**
   * Fencing token: larger than the tokens of all earlier leases of this cluster, whatever their names. Send
   * it with every request to the resource that the lease protects. The resource must reject a request whose
   * token is smaller than one that it has already received.
   */
  readonly token: number;
  /**
   * Fires before another holder can get the lease: shortly before `ttlMs` have passed since the last confirmed request
   * was sent, also while this node is cut off. Also fires when the lease is released, or this node stops. A process that
   * is paused hears it only when it resumes; across such a pause, only `token` protects.
   */
  readonly signal: AbortSignal;
  /** Renews the lease for its full `ttlMs`. Resolves to false if the lease has already ended. */
  renew(options?: WaitOptions): Promise<boolean>;
  /** Ends the lease. Resolves to false if the lease had already ended. */
  release(options?: WaitOptions): Promise<boolean>;
}

export interface LeaseOptions extends WaitOptions {
  /** How long the lease lasts after its grant or latest renewal, in milliseconds: from 100 ms to a day. */
  readonly ttlMs: number;
  /**
   * Identifies the holder. If the holder already has the lease, `acquireLease()` renews the lease and returns
   * it again. Default: each call is a new holder.
   */
  readonly holder?: string;
  /** Whether the lease renews itself until it is released, its `signal` fires or this node stops. Default false. */
  readonly renew?: boolean | undefined;
}

/**
 * The replicated map. All nodes have the same map and apply its changes in the same order. A write is
 * acknowledged after a majority of the voters, or the Redis of `engine`, has stored it.
 * Keys are text of 1 to 512 bytes, values have up
 * to 1 MiB, and the whole map up to 16 MiB.
 *
 * Calls reject with:
 * - `too-large`: a limit was exceeded; the message says which.
 * - `malformed` or `invalid-option`: a key, a value or an option is invalid, or a write has no store (see `allowInMemory`).
 * - `no-leader`, `backpressure` or `not-running`: nothing was changed.
 * - `unavailable`: a backup is being restored, or the Redis of `engine` is away. Nothing was changed.
 * - `store-full`: the Redis of `engine` is out of memory, and nothing was changed.
 * - `timeout` or `aborted`: the change may or may not take effect.
 */
export interface ReplicatedMap {
  /** Reads a key. Resolves to undefined if the key does not exist. */
  get(key: string, options?: ReadOptions): Promise<StateValue | undefined>;
  /**
   * Lists keys: the first `limit` keys (default 1,000) that start with `prefix` and come after `after`, in
   * the order of JavaScript's `sort()`.
   */
  keys(options?: ReadOptions & { prefix?: string; after?: string; limit?: number }): Promise<string[]>;
  /** Writes a key. Resolves to the map's revision after the write. */
  set(key: string, value: string | Uint8Array, options?: WaitOptions): Promise<number>;
  /**
   * Deletes a key. Resolves to the map's revision after the deletion, or to undefined if the key did not
   * exist.
   */
  delete(key: string, options?: WaitOptions): Promise<number | undefined>;
  /**
   * Writes a key, or deletes it if `value` is null. Changes nothing if the key's current revision is not
   * `expected`. An `expected` of 0 means that the key must not exist.
   */
  compareAndSet(
    key: string,
    expected: number,
    value: string | Uint8Array | null,
    options?: WaitOptions,
  ): Promise<CompareResult>;
  /**
   * Iterates over all changes in order, as this node applies them. Ends when the signal is aborted or the
   * node stops. Throws `compacted` if some of the changes are no longer available. To continue, first save
   * the map's `revision`, then read the map again, and start a new watch with the saved revision as
   * `afterRevision`.
   */
  watch(options?: WatchOptions): AsyncIterableIterator<StateChange>;
  /** Acquires the lease `name`. Resolves to undefined while another holder has it, also one on this node. */
  acquireLease(name: string, options: LeaseOptions): Promise<Lease | undefined>;
  /** The revision of the last change that this node has applied. */
  readonly revision: number;
  /**
   * The id of the cluster; null while this node belongs to none. It changes when the nodes form a new cluster
   * or re-form the old one. Revisions that were read under different cluster ids are not comparable.
   */
  readonly clusterId: string | null;
}

export const WAIT_NAMES: Names<WaitOptions> = { timeoutMs: true, waitForLeader: true, signal: true };
