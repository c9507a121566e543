/** A candidate node for receiving clients, with the metrics used to rank it. */
export interface TargetCandidate {
  readonly nodeId: string;
  readonly status: "up" | "suspect" | "down";
  readonly draining: boolean;
  /** The number of connections that the node has. */
  readonly connections: number;
  /** The quality of the link to the node, from 0 to 100. */
  readonly quality: number;
  /** The round-trip time in milliseconds. Null if it is unknown. */
  readonly latencyMs: number | null;
}

/** The maximum score penalty for each ranking criterion. */
export interface RankWeights {
  /**
   * The penalty for the node with the most connections. Nodes with fewer connections get a proportionally
   * smaller penalty. Default 100.
   */
  readonly connections: number;
  /** The penalty for a node with link quality 0. A node with link quality 100 gets no penalty. Default 10. */
  readonly quality: number;
  /** The node with the highest latency loses this many points. A node with 0 ms loses none. Default 1. */
  readonly latency: number;
}

export const RANK_WEIGHTS: RankWeights = { connections: 100, quality: 10, latency: 1 };

/** A node that can take clients. */
export interface RankedTarget {
  readonly nodeId: string;
  /** Higher is better. Only comparable within one ranking. */
  readonly score: number;
}

/**
 * Ranks the nodes that can take clients, best first. Leaves out nodes that are suspect, down or draining.
 * With the default weights, the number of connections matters most, then the quality, then the latency. Nodes
 * with equal scores are sorted by nodeId.
 */
export function rankTargets(
  candidates: readonly TargetCandidate[],
  weights: Partial<RankWeights> = {},
): RankedTarget[] {
  const { connections, quality, latency } = { ...RANK_WEIGHTS, ...weights };
  const eligible = candidates.filter(({ status, draining }) => status === "up" && !draining);
  const mostConnections = Math.max(1, ...eligible.map((candidate) => candidate.connections));
  const highestLatency = Math.max(1, ...eligible.map(({ latencyMs }) => latencyMs ?? 0));
  const score = (candidate: TargetCandidate): number =>
    -connections * candidate.connections / mostConnections -
    quality * (100 - candidate.quality) / 100 -
    latency * (candidate.latencyMs ?? highestLatency) / highestLatency;
  return eligible
    .map((candidate) => ({ nodeId: candidate.nodeId, score: score(candidate) }))
    .sort((a, b) => b.score - a.score || (a.nodeId < b.nodeId ? -1 : 1));
}
