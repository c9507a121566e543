/** The options of Raft, with their defaults and limits. */
import { FlotillaError } from "../lib/errors.ts";

export interface RaftNodeOptions {
  /**
   * How long a follower waits for a message from a leader before it starts an election, in ms. The actual
   * time is random: one to two times this value, or up to three times if exactly two nodes can lead
   * (member/score.ts). Default 500.
   */
  readonly electionTimeoutMs: number;
  /**
   * Time between two heartbeats of the leader, in ms. At most a third of `electionTimeoutMs`. Default 100.
   */
  readonly heartbeatMs: number;
  /** How long a read or write may take if the call has no `timeoutMs`, in ms. Default 5,000. */
  readonly proposalTimeoutMs: number;
  /**
   * After a member has been down for this many ms, the cluster no longer waits for it: a witness may take its vote,
   * and capabilities are enabled without it. A learner takes its vote at once. Default 60,000.
   */
  readonly voterReplaceAfterMs: number;
  /** After this many ms without a majority, the node recovers the cluster by itself. Default: never. */
  readonly recoverAfterMs: number | undefined;
  /**
   * How many nodes must be connected before they form a cluster. Default: all nodes in the option `nodes`.
   */
  readonly bootstrapExpect: number | undefined;
}

export const RAFT_NODE_DEFAULTS: RaftNodeOptions = {
  electionTimeoutMs: 500,
  heartbeatMs: 100,
  proposalTimeoutMs: 5_000,
  voterReplaceAfterMs: 60_000,
  recoverAfterMs: undefined,
  bootstrapExpect: undefined,
};

/**
 * Maximum number of nodes in the option `nodes`, counting this node too. This limits only the list, not the
 * size of the cluster.
 */
export const LISTED_NODES_MAX = 256;
/** The nodeId under which a Redis witness appears in the list of members. No node may use this nodeId. */
export const REDIS_WITNESS = "redis:witness";

/** Maximum number of voters in a cluster. Further members are learners, without a vote (thesis, 4.2.1). */
export const VOTERS_MAX = 5;

/** Minimum length of a tick. Timers are only accurate to a few ms, so shorter ticks would be pointless. */
const TICK_MS_MIN = 5;
/**
 * Ticks in the shortest election timeout. Random timeouts are whole ticks. With too few ticks, several
 * members would often have the same timeout, campaign at the same time and split the votes.
 */
const TICKS_PER_ELECTION = 32;

/** The timing options, converted to the core's ticks. */
export interface Ticks {
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
}

/** Converts the time options to ticks. Throws `invalid-option` if `heartbeatMs` is too long. */
export function ticksOf(
  { electionTimeoutMs, heartbeatMs }: Pick<RaftNodeOptions, "electionTimeoutMs" | "heartbeatMs">,
): Ticks {
  if (heartbeatMs * 3 > electionTimeoutMs) {
    throw new FlotillaError(
      "invalid-option",
      `heartbeatMs ${heartbeatMs} must be at most a third of electionTimeoutMs ${electionTimeoutMs}`,
    );
  }
  const tickMs = Math.max(TICK_MS_MIN, Math.round(electionTimeoutMs / TICKS_PER_ELECTION));
  const electionTicks = Math.max(3, Math.round(electionTimeoutMs / tickMs));
  const heartbeatTicks = Math.max(1, Math.min(electionTicks - 1, Math.round(heartbeatMs / tickMs)));
  return { tickMs, electionTicks, heartbeatTicks };
}
