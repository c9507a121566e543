import type { Clock, Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { CirclePeer } from "./circle.ts";
import { type IndexShard, NODE_LEASE_MS, type NodeLease, type SweepCursor } from "./contract.ts";

/** A node whose lease is older than this many ms does not count as the one that sweeps. That of a resting node is younger. */
const SWEEPER_AGE_MS_MAX = 15_000;
/** The pause between two steps of a sweep, in ms. */
const SWEEP_PAUSE_MS = 20;

export interface SweeperContext {
  readonly incarnation: string;
  readonly clock: Clock;
  readonly logger: Logger;
  peers(): Iterable<CirclePeer>;
}

/** Removes the entries of nodes that have neither a lease nor a session. The node with the lowest incarnation does it. */
export class Sweeper {
  readonly #context: SweeperContext;
  readonly #pauses = new Set<Timer>();
  #dueAt: number | undefined;
  #hasStopped = false;

  constructor(context: SweeperContext) {
    this.#context = context;
  }

  /** Must be called regularly. */
  consider(shards: readonly IndexShard[], leases: readonly NodeLease[]): void {
    const { incarnation, clock, peers } = this.#context;
    if (clock.now() < (this.#dueAt ??= clock.now() + NODE_LEASE_MS) || this.#hasStopped) return;
    if (leases.some((lease) => lease.incarnation < incarnation && lease.ageMs < SWEEPER_AGE_MS_MAX)) return;
    this.#dueAt = Infinity;
    const alive = [...leases, ...Array.from(peers(), ({ session }) => session)].map((each) =>
      each.incarnation
    );
    void Promise.all(shards.map((shard) => this.#sweep(shard, alive, shards.length * SWEEP_PAUSE_MS)))
      .then(() => this.#dueAt = clock.now() + NODE_LEASE_MS);
  }

  stop(): void {
    this.#hasStopped = true;
    for (const pause of this.#pauses) pause.cancel();
  }

  async #sweep(shard: IndexShard, alive: readonly string[], pauseMs: number): Promise<void> {
    const { clock, logger } = this.#context;
    try {
      let cursor: SweepCursor | undefined;
      while ((cursor = await shard.sweep(alive, cursor)) !== undefined && !this.#hasStopped) {
        const { promise, resolve } = Promise.withResolvers<void>(), pause = clock.timer(pauseMs, resolve);
        this.#pauses.add(pause);
        await promise;
        this.#pauses.delete(pause);
      }
    } catch (thrown) {
      logger.debug("cannot sweep the index", { reason: reasonOf(thrown) });
    }
  }
}
