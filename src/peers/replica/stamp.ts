/**
 * A hybrid logical clock (Kulkarni, Demirbas et al., "Logical Physical Clocks", 2014). Its stamps follow the
 * wall clock and increase strictly on each node. A stamp is also later than every stamp that the node
 * observed before. So when a client reconnects to another node, the new node's claim on the connection wins,
 * even if that node's clock is behind.
 *
 * A stamp is one safe integer: (wall time in ms since 2024-01-01) * 4,096 + a counter. If more than 4,096
 * stamps are needed in one millisecond, the stamps run ahead of the wall clock.
 */
import type { Clock } from "../../lib/clock.ts";

/** 2024-01-01T00:00:00Z in ms since the Unix epoch. */
const ORIGIN_MS = 1_704_067_200_000;
const STAMPS_PER_MS = 4_096;

/** The latest possible stamp, which is reached in the year 2093. `STAMP_MAX + 1` is still a safe integer. */
export const STAMP_MAX: number = Number.MAX_SAFE_INTEGER - 1;

/** Converts a time in ms since the Unix epoch to the lowest stamp of that millisecond. */
export function stampOf(wallMs: number): number {
  return Math.max(0, Math.floor(wallMs) - ORIGIN_MS) * STAMPS_PER_MS;
}

export class HybridClock {
  readonly #clock: Pick<Clock, "wallTime">;
  readonly #skewMaxMs: number;
  #last = 0;
  /**
   * The highest acceptable stamp, as computed when `observe()` last read the wall clock. `observe()` reads
   * the clock again only for a higher stamp.
   */
  #plausibleMax = 0;

  constructor(clock: Pick<Clock, "wallTime">, skewMaxMs: number) {
    this.#clock = clock;
    this.#skewMaxMs = skewMaxMs;
  }

  /**
   * Returns a stamp that is later than all stamps returned or accepted before, and not earlier than the wall
   * time.
   */
  next(): number {
    this.#last = Math.max(this.#last + 1, stampOf(this.#clock.wallTime()));
    return this.#last;
  }

  /**
   * Advances this clock to a peer's stamp, so that `next()` returns higher stamps. Ignores a stamp that is
   * more than `skewMaxMs` ahead of the local wall clock, because the peer's clock may be wrong.
   */
  observe(stamp: number): void {
    if (stamp <= this.#last) return;
    if (stamp > this.#plausibleMax) this.#plausibleMax = stampOf(this.#clock.wallTime() + this.#skewMaxMs);
    if (stamp <= this.#plausibleMax) this.#last = stamp;
  }
}
