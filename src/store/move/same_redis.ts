/** Finds out whether the peers reach the same Redis as this node. Their URLs cannot tell, so they compare an id in it. */
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { MoveContext } from "../context.ts";

/** How often a node reads the id while a peer has another, in ms. An emptied Redis has a new one. */
const READ_MS = 1_000;
const LASTING_MS = 4_000;

export class SameRedis {
  readonly #context: MoveContext;
  #id: string | undefined;
  #dueAt = 0;
  #differsSince = Infinity;

  constructor(context: MoveContext) {
    this.#context = context;
  }

  /** The nodeIds of the members that have not shown that they reach this node's Redis. */
  get unprovenMembers(): string[] {
    const { locations } = this.#context;
    return locations.members.filter((peer) => locations.redisIdOf(peer) !== this.#id).map(({ nodeId }) =>
      nodeId
    );
  }

  get warning(): Warning | undefined {
    if (this.#context.clock.now() < this.#differsSince + LASTING_MS || this.#others.length === 0) {
      return undefined;
    }
    return asWarning(
      `these nodes have another Redis or database for their logs: ${this.#others.sort().join(", ")}; ` +
        "give all the same logs.store (--logs) or engine",
    );
  }

  get #others(): string[] {
    const { locations } = this.#context, own = this.#id;
    if (own === undefined) return [];
    return locations.peers.filter((peer) => (locations.redisIdOf(peer) ?? own) !== own).map(({ nodeId }) =>
      nodeId
    );
  }

  /** Must be called regularly. */
  look(): void {
    const { locations, redisLogs, clock } = this.#context,
      now = clock.now(),
      differs = this.#others.length > 0;
    this.#differsSince = differs ? Math.min(this.#differsSince, now) : Infinity;
    if (now < this.#dueAt || (this.#id !== undefined && !differs)) return;
    this.#dueAt = Infinity;
    // The store itself reports why Redis does not answer.
    redisLogs.moveTarget.id().then((redisId) => locations.announce({ redisId: this.#id = redisId }), () => {})
      .then(() => this.#dueAt = clock.now() + READ_MS);
  }
}
