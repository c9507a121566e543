/**
 * The types of the Raft core. This folder is pure: it has no clock, randomness, I/O or `await`. The core
 * takes ticks and messages, and returns what to persist, send and apply. It may import only `src/lib`.
 *
 * Comments in this folder cite two sources: "paper" is Ongaro and Ousterhout, "In Search of an Understandable
 * Consensus Algorithm (Extended Version)", 2014; "thesis" is Ongaro, "Consensus: Bridging Theory and
 * Practice", 2014.
 */

/**
 * Identifies one member: a positive safe integer, drawn at random when the member's storage is created and
 * never reused.
 */
export type RaftId = number;

/** Means "no member": no vote cast, or no leader known. */
export const NO_ID: RaftId = 0;

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/**
 * The operation that one step of a configuration change performs on a member. `update` is a no-op in the
 * core: it only passes the change's `context` to the application.
 */
export type ConfOperation = "add-voter" | "add-learner" | "remove" | "update";

export interface ConfStep {
  readonly operation: ConfOperation;
  /** The id of the member that the operation applies to. A step with id 0 does nothing. */
  readonly id: RaftId;
}

/**
 * A change of the cluster's membership (thesis, 4.3). The values of `transition`:
 * - `implicit`: enters a joint configuration, which the leader ends automatically.
 * - `explicit`: enters a joint configuration, which the application must end.
 * - `auto`: a change with one step is applied directly. A change with several steps works like `implicit`. A
 *   change without steps ends the current joint configuration.
 */
export interface ConfChange {
  readonly transition: "auto" | "implicit" | "explicit";
  readonly steps: readonly ConfStep[];
  /** Application data, which the core does not read. */
  readonly context: Uint8Array;
}

export type Entry =
  | { readonly type: "normal"; readonly term: number; readonly index: number; readonly data: Uint8Array }
  | {
    readonly type: "conf-change";
    readonly term: number;
    readonly index: number;
    readonly change: ConfChange;
  };

/** An entry that has no term and index yet; the leader assigns them. */
export type Proposal =
  | { readonly type: "normal"; readonly data: Uint8Array }
  | { readonly type: "conf-change"; readonly change: ConfChange };

/**
 * The state that a member must persist besides the log (paper, figure 2). The stored `commit` may be lower
 * than the real commit index.
 */
export interface HardState {
  readonly term: number;
  readonly vote: RaftId;
  readonly commit: number;
}

export interface SoftState {
  readonly lead: RaftId;
  readonly role: Role;
}

/**
 * A configuration as stored in snapshots. Every list is in ascending order. `votersOutgoing` is empty unless
 * the configuration is joint.
 */
export interface ConfState {
  readonly voters: readonly RaftId[];
  readonly votersOutgoing: readonly RaftId[];
  readonly learners: readonly RaftId[];
  readonly learnersNext: readonly RaftId[];
  readonly autoLeave: boolean;
}

/**
 * The state machine and the configuration after applying the entry at `index`, which has term `term` (paper,
 * section 7).
 */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
  readonly data: Uint8Array;
}

/** Says that a read is linearizable once the state machine has applied `index` (thesis, 6.4). */
export interface ReadState {
  readonly index: number;
  /** The number that the caller gave to `readIndex`. */
  readonly context: number;
}

interface Envelope {
  readonly from: RaftId;
  readonly to: RaftId;
  /**
   * The sender's term. In a `pre-vote`: the term the sender would campaign in. In `propose` and `read-index`:
   * 0.
   */
  readonly term: number;
}

export interface AppendMessage extends Envelope {
  readonly type: "append";
  /** Index of the entry that precedes `entries`; `logTerm` is its term. */
  readonly index: number;
  readonly logTerm: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
}

export interface AppendResponse extends Envelope {
  readonly type: "append-response";
  /**
   * If accepted: the last index known to match the leader's log. If rejected: the `index` of the rejected
   * append.
   */
  readonly index: number;
  readonly reject: boolean;
  /**
   * If rejected: `hint` is the highest index at which the logs may match, and `hintTerm` is the follower's
   * term at that index (0 if unknown). If accepted, both are 0.
   */
  readonly hint: number;
  readonly hintTerm: number;
}

export interface HeartbeatMessage extends Envelope {
  readonly type: "heartbeat";
  readonly commit: number;
  /**
   * Sequence number of this heartbeat broadcast. The response echoes it, so that the leader can confirm reads
   * and leases.
   */
  readonly round: number;
}

export interface HeartbeatResponse extends Envelope {
  readonly type: "heartbeat-response";
  readonly round: number;
}

export interface VoteMessage extends Envelope {
  readonly type: "vote" | "pre-vote";
  /** Index of the candidate's last entry; `logTerm` is its term. */
  readonly index: number;
  readonly logTerm: number;
  /**
   * Whether the leader asked for this election (thesis, 3.10). If so, members vote despite the leader's
   * lease.
   */
  readonly transfer: boolean;
  /** The last index that the candidate knows to be committed, and the term of that entry. */
  readonly commit: number;
  readonly commitTerm: number;
}

export interface VoteResponse extends Envelope {
  readonly type: "vote-response" | "pre-vote-response";
  readonly reject: boolean;
  /**
   * The responder's commit index and the term of the entry at that index. Set only in a rejection from a
   * member that cannot become leader. Otherwise both are 0.
   */
  readonly commit: number;
  readonly commitTerm: number;
}

export interface SnapshotMessage extends Envelope {
  readonly type: "snapshot";
  readonly snapshot: Snapshot;
}

export interface TimeoutNowMessage extends Envelope {
  readonly type: "timeout-now";
}

export interface TransferMessage extends Envelope {
  readonly type: "transfer-leader";
  readonly transferee: RaftId;
}

export interface ProposeMessage extends Envelope {
  readonly type: "propose";
  readonly proposals: readonly Proposal[];
}

export interface ReadIndexMessage extends Envelope {
  readonly type: "read-index";
  readonly context: number;
}

export interface ReadIndexResponse extends Envelope {
  readonly type: "read-index-response";
  readonly index: number;
  readonly context: number;
}

export type Message =
  | AppendMessage
  | AppendResponse
  | HeartbeatMessage
  | HeartbeatResponse
  | VoteMessage
  | VoteResponse
  | SnapshotMessage
  | TimeoutNowMessage
  | TransferMessage
  | ProposeMessage
  | ReadIndexMessage
  | ReadIndexResponse;

/**
 * The outcome of a call or a message. Even an ignored message may have raised this member's term or commit
 * index.
 * - `taken`: handled.
 * - `ignored`: stale, or not meant for this role. Raft expects such messages.
 * - `malformed`: its fields contradict each other or exceed a limit. A correct member never sends it.
 * - `unknown-peer`: a response from a node that is not in the configuration.
 * - `no-leader`, `not-member`, `transferring`, `full`: why a proposal or a read was dropped.
 */
export type StepResult =
  | "taken"
  | "ignored"
  | "malformed"
  | "unknown-peer"
  | "no-leader"
  | "not-member"
  | "transferring"
  | "full";
