/** Majorities of one set of voters, and of both sets of a joint configuration (thesis, 4.3). */
import type { RaftId } from "./types.ts";

export type Voters = ReadonlySet<RaftId>;

/**
 * The voters of a configuration. `outgoing` holds the old voters of a joint configuration, and is otherwise
 * empty.
 */
export interface JointVoters {
  readonly incoming: Voters;
  readonly outgoing: Voters;
}

export type VoteResult = "won" | "lost" | "pending";

/** The highest index that a voter has acknowledged; undefined if it has acknowledged none. */
export type AckedIndex = (id: RaftId) => number | undefined;

/**
 * Returns the highest index that a majority of `voters` has acknowledged. Returns Infinity for an empty set,
 * so that `jointIndex()` ignores the empty outgoing set of a non-joint configuration.
 */
export function majorityIndex(voters: Voters, acked: AckedIndex): number {
  if (voters.size === 0) return Infinity;
  const indexes: number[] = [];
  for (const id of voters) indexes.push(acked(id) ?? 0);
  indexes.sort((a, b) => b - a);
  return indexes[voters.size >> 1] ?? 0;
}

/**
 * The highest index that a majority of the incoming voters and a majority of the outgoing voters have
 * acknowledged.
 */
export function jointIndex(voters: JointVoters, acked: AckedIndex): number {
  return Math.min(majorityIndex(voters.incoming, acked), majorityIndex(voters.outgoing, acked));
}

/**
 * Tallies an election. An empty voter set counts as won, so that the empty outgoing set of a non-joint
 * configuration does not affect the result.
 */
export function majorityVote(voters: Voters, votes: ReadonlyMap<RaftId, boolean>): VoteResult {
  if (voters.size === 0) return "won";
  const needed = (voters.size >> 1) + 1;
  let granted = 0, missing = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  if (granted >= needed) return "won";
  return granted + missing >= needed ? "pending" : "lost";
}

/** Tallies an election in a joint configuration. The candidate needs a majority in both voter sets. */
export function jointVote(voters: JointVoters, votes: ReadonlyMap<RaftId, boolean>): VoteResult {
  const incoming = majorityVote(voters.incoming, votes);
  const outgoing = majorityVote(voters.outgoing, votes);
  if (incoming === outgoing) return incoming;
  return incoming === "lost" || outgoing === "lost" ? "lost" : "pending";
}

/** Returns the union of the incoming and outgoing voters of a joint configuration, in ascending order. */
export function voterIds(voters: JointVoters): RaftId[] {
  return [...new Set([...voters.incoming, ...voters.outgoing])].sort((a, b) => a - b);
}
