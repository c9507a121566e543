import type { PublicationId } from "../protocol/relayed.ts";

/**
 * The maximum number of publishing nodes that a client remembers. Each restart of a node counts as a new
 * node.
 */
export const ORIGINS_MAX = 1_000;

/**
 * Detects duplicate publications. A duplicate arrives if a client gets a publication from one node, and then
 * moves to a node that the publication has not reached yet.
 */
export class SeenPublications {
  /**
   * The latest sequence number from each publishing node. One number is enough, because a node's publications
   * arrive in order.
   */
  readonly #latest = new Map<number, number>();

  /** Records a publication. Returns false if it, or a later one from the same node, has arrived before. */
  add({ origin, number }: PublicationId): boolean {
    if (number <= (this.#latest.get(origin) ?? 0)) return false;
    // Reinserts the entry to keep the map in least-recently-used order for eviction.
    this.#latest.delete(origin);
    this.#latest.set(origin, number);
    if (this.#latest.size > ORIGINS_MAX) this.#latest.delete(this.#latest.keys().next().value as number);
    return true;
  }
}
