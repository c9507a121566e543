/**
 * Scores how suitable a node is as leader, from 0 to 100. In a cluster with two voters, the node with the
 * higher score gets a shorter election timeout. If the follower's score is clearly higher, the leader also
 * transfers leadership to it. Scores never change which votes an election needs.
 */

export interface Placement {
  /** Quality of the link to each connected peer, from 0 to 100. */
  readonly qualities: readonly number[];
  /** How late this process's timers fire on average, in ms. */
  readonly latenessMs: number;
  /** This node's share of all client connections in the cluster, from 0 to 1. */
  readonly load: number;
}

const QUALITY_WEIGHT = 0.45;
const LATENESS_WEIGHT = 0.45;
const LOAD_WEIGHT = 0.1;
/** If a node's timers fire this many ms late, the punctuality part of its score is halved. */
const LATENESS_HALF_MS = 20;

export function scoreOf({ qualities, latenessMs, load }: Placement): number {
  const quality = qualities.length === 0
    ? 1
    : qualities.reduce((sum, each) => sum + each, 0) / qualities.length / 100;
  const punctuality = LATENESS_HALF_MS / (LATENESS_HALF_MS + latenessMs);
  return Math.round(
    100 * (QUALITY_WEIGHT * quality + LATENESS_WEIGHT * punctuality + LOAD_WEIGHT * (1 - load)),
  );
}

/**
 * Returns the multiplier for a node's election timeout. `candidates` is the number of nodes that can lead.
 * With exactly two, the multiplier ranges from 1 (best score) to 2 (worst score). Otherwise it is 1.
 */
export function patienceOf(candidates: number, score: number): number {
  return candidates === 2 ? 2 - score / 100 : 1;
}

/**
 * The leader transfers leadership only to a node whose score is at least this many points above the leader's.
 */
const TRANSFER_POINTS = 12;
/**
 * The leader hands over only after another node's score has stayed at least `TRANSFER_POINTS` above the
 * leader's for this many ms. Scores fluctuate, so one comparison is not enough.
 */
const TRANSFER_AFTER_MS = 2_000;

/** Decides when the leader should transfer leadership to a node with a higher score. */
export class Handover {
  #betterSince: number | undefined;

  /**
   * Returns true once `other` has exceeded `own` by at least `TRANSFER_POINTS` for `TRANSFER_AFTER_MS`. `own`
   * is this node's score, and `other` is the possible successor's score. `now` is the monotonic time in ms.
   */
  isDue(own: number, other: number, now: number): boolean {
    if (other - own < TRANSFER_POINTS) this.#betterSince = undefined;
    else this.#betterSince ??= now;
    return this.#betterSince !== undefined && now - this.#betterSince >= TRANSFER_AFTER_MS;
  }

  reset(): void {
    this.#betterSince = undefined;
  }
}
