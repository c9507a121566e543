/** Detects expired leases. This code runs on the leader, because the replicated state has no clock. */
import type { ReplicatedState } from "./state/replicated_state.ts";

/**
 * If a leader has not checked the leases for this many ms, its process must have been suspended. During that
 * time, holders could not renew their leases.
 */
const SUSPENDED_MS = 1_000;

interface Watched {
  readonly token: number;
  readonly renewedAt: number;
  readonly endsAt: number;
}

/**
 * Runs on the leader and decides when leases expire. A lease's TTL starts when the leader first sees the
 * grant or the latest renewal. Every TTL restarts when the leader changes or resumes after being suspended.
 * Only the leader's clock is used, so clock skew between nodes cannot end a lease early.
 */
export class LeaseKeeper {
  readonly #watched = new Map<string, Watched>();
  #checkedAt = -Infinity;

  /** Restarts every lease's TTL. Must be called when this node gains or loses leadership. */
  reset(): void {
    this.#watched.clear();
  }

  /** Yields the leases that have expired. `now` is the time of a monotonic clock, in ms. */
  *expired(
    state: Pick<ReplicatedState, "leases">,
    now: number,
  ): Generator<{ name: string; token: number; renewedAt: number }> {
    if (now - this.#checkedAt > SUSPENDED_MS) this.reset();
    this.#checkedAt = now;
    const gone = new Set(this.#watched.keys());
    for (const { name, token, ttlMs, renewedAt } of state.leases()) {
      gone.delete(name);
      const watched = this.#watched.get(name);
      if (watched === undefined || watched.token !== token || watched.renewedAt !== renewedAt) {
        this.#watched.set(name, { token, renewedAt, endsAt: now + ttlMs });
      } else if (watched.endsAt <= now) yield { name, token, renewedAt };
    }
    for (const name of gone) this.#watched.delete(name);
  }
}
