/**
 * Lowers the idle traffic on a transport that is billed per packet. Raft's clock then runs slower, which stretches its
 * heartbeats and its election timeout alike. A follower with the usual timeout would start elections between two slow
 * heartbeats. So the leader slows down only while all its peers have announced the capability.
 */
import type { Links, Session } from "../peers/link/contract.ts";
import type { ClusterTransport } from "../peers/transport.ts";
import type { ClusterOptions, ResolvedOptions } from "./options.ts";

/** The capability of a node that waits long enough for slow heartbeats. */
export const SLOW_HEARTBEATS = "slow-heartbeats";
/** Milliseconds between two heartbeats of the replicated tables. They only repair errors, and no peer waits for them. */
const TABLE_HEARTBEAT_MS = 15_000;
/** Puts Raft's heartbeats about 1.5 s apart. */
const SLOWDOWN = 15;
/** Longer than the time between two of Raft's heartbeats, so that the links to the leader need no pings. */
const PING_INTERVAL_MS = 1_600;

/** Whether a node uses slow heartbeats. It does not if the application has chosen Raft's timing. */
export function wantsSlowHeartbeats({ features }: ClusterTransport, options: ClusterOptions): boolean {
  return features.has("metered") && !hasOwnRaftTiming(options);
}

export function hasOwnRaftTiming({ heartbeatMs, electionTimeoutMs }: ClusterOptions): boolean {
  return heartbeatMs !== undefined || electionTimeoutMs !== undefined;
}

/**
 * Returns `resolved` with fewer pings and heartbeats of tables. These need no capability: a peer that wants to hear
 * from this node sooner pings it.
 */
export function withSlowHeartbeats(resolved: ResolvedOptions, given: ClusterOptions): ResolvedOptions {
  const pingIntervalMs = given.pingIntervalMs ??
    Math.min(PING_INTERVAL_MS, Math.floor(resolved.peerTimeoutMs / 3));
  return Object.freeze({ ...resolved, pingIntervalMs, directoryHeartbeatMs: TABLE_HEARTBEAT_MS });
}

/** Returns the factor by which Raft's clock is slowed down now. Elections run at the usual speed. */
export function raftSlowdown(
  links: Pick<Links, "nodeId" | "session" | "sessions">,
  leaderId: string | null,
): number {
  if (leaderId === null) return 1;
  const isSlow = (session: Session | undefined): boolean =>
    session?.capabilities.has(SLOW_HEARTBEATS) === true;
  const sessions = leaderId === links.nodeId ? [...links.sessions()] : [links.session(leaderId)];
  return sessions.length > 0 && sessions.every(isSlow) ? SLOWDOWN : 1;
}
