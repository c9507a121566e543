import { type RankedTarget, rankTargets, type TargetCandidate } from "./rank_targets.ts";

/**
 * The weight of the target with the lowest score. It is above 0, so that this target gets some clients, too.
 */
const LEAST_WEIGHT = 5;

interface Turn {
  readonly nodeId: string;
  readonly weight: number;
  current: number;
}

/**
 * Distributes clients over all nodes that can take them. The higher a node's score, the more clients it gets.
 * The nodes take turns, so that no node gets its whole share at once (smooth weighted round robin, as in
 * nginx).
 */
export class Spread {
  #targets: Turn[] = [];

  /** True if no other node can take clients. */
  get isEmpty(): boolean {
    return this.#targets.length === 0;
  }

  /**
   * Updates the targets and their weights. Targets that were there before keep their place in the rotation.
   */
  update(candidates: readonly TargetCandidate[]): void {
    const ranked = rankTargets(candidates);
    const before = new Map(this.#targets.map(({ nodeId, current }) => [nodeId, current]));
    this.#targets = ranked.map(({ nodeId, score }) => ({
      nodeId,
      weight: score - worstOf(ranked) + LEAST_WEIGHT,
      current: before.get(nodeId) ?? 0,
    }));
  }

  /**
   * Chooses the node to which the next client is redirected, and returns its nodeId. Returns undefined if no
   * node can take clients.
   */
  next(): string | undefined {
    let chosen: Turn | undefined;
    let total = 0;
    for (const target of this.#targets) {
      target.current += target.weight;
      total += target.weight;
      if (chosen === undefined || target.current > chosen.current) chosen = target;
    }
    if (chosen !== undefined) chosen.current -= total;
    return chosen?.nodeId;
  }
}

function worstOf(ranked: readonly RankedTarget[]): number {
  return ranked.at(-1)?.score ?? 0;
}
