/** Keeps a starting node from being ready while the cluster refuses it. Its clients would be cut off from all others. */
import type { Clock } from "../lib/clock.ts";
import type { ClusterLinks } from "../peers/link/links.ts";

/**
 * Only a refusal that begins within this many ms of the start counts. Refusals between nodes are mutual, so a node
 * that has served alone for longer must not lose its clients because a misconfigured one starts.
 */
const STARTING_MS = 30_000;

export class Admittance {
  readonly #links: Pick<ClusterLinks, "refusal" | "hasMetPeer">;
  readonly #clock: Clock;
  #startedAt = Infinity;
  #wasRefused = false;

  constructor(links: Pick<ClusterLinks, "refusal" | "hasMetPeer">, clock: Clock) {
    this.#links = links;
    this.#clock = clock;
  }

  start(): void {
    this.#startedAt = this.#clock.now();
  }

  /** Returns whether the refusal keeps this node from being ready. Must be called every few seconds. */
  check(): boolean {
    const isStarting = this.#wasRefused || this.#clock.now() - this.#startedAt < STARTING_MS;
    return this.#wasRefused = isStarting && !this.#links.hasMetPeer && this.#links.refusal !== undefined;
  }
}
