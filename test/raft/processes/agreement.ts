/** Finds out which leader several nodes agree on. */
import type { ClusterView } from "../../../src/node/contract.ts";

type RaftView = Pick<ClusterView, "nodeId" | "role" | "leaderId" | "term" | "commitIndex">;

export interface Leadership {
  readonly leaderId: string;
  readonly term: number;
  /** The nodes that recognize this leader, including the leader itself. */
  readonly agreeing: readonly string[];
}

/**
 * Returns the leader that a majority agrees on, or undefined if there is none. The leader must consider
 * itself the leader, and more than half of `size` nodes must report it as the leader of the same term.
 * `views` contains undefined for each node that does not answer.
 */
export function agreedLeader(
  views: readonly (RaftView | undefined)[],
  size: number,
): Leadership | undefined {
  for (const leader of views) {
    if (leader?.role !== "leader" || leader.term === null || leader.leaderId !== leader.nodeId) continue;
    const agreeing = views.flatMap((view) =>
      view?.leaderId === leader.nodeId && view.term === leader.term ? [view.nodeId] : []
    );
    if (agreeing.length * 2 > size) return { leaderId: leader.nodeId, term: leader.term, agreeing };
  }
  return undefined;
}

/** Whether all nodes answer, agree on a leader and have the same commit index. */
export function isSettled(views: readonly (RaftView | undefined)[]): boolean {
  const commits = new Set(views.map((view) => view?.commitIndex));
  return agreedLeader(views, views.length)?.agreeing.length === views.length && commits.size === 1;
}

/** Formats a node's view of the cluster for an error message. Returns undefined if `view` is undefined. */
export function viewText(view: ClusterView | undefined): string | undefined {
  if (view === undefined) return undefined;
  const { nodeId, role, leaderId, term, commitIndex, raft: { status, reason } } = view;
  const why = reason === null ? "" : ` (${reason})`;
  return `${nodeId}: ${role}, leader ${leaderId}, term ${term}, commit ${commitIndex}, raft ${status}${why}`;
}
