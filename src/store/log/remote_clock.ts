/** Estimates a clock of another machine from the times in its answers. */
import type { TimeBounds } from "./store.ts";

/** Two clocks may run apart by this share of the time between two answers. */
const DRIFT = 0.0001;

export class RemoteClock {
  /** The remote time is `Clock.now()` plus at least, and at most, this many milliseconds. */
  shiftMs: number = -Infinity;
  #shiftMsMax = Infinity;
  #sampledAt = 0;

  /** Returns the remote time at `now`, which is by `Clock.now()`. Undefined before the first sample. */
  at(now: number): TimeBounds | undefined {
    if (this.shiftMs === -Infinity) return undefined;
    return { earliest: now + this.shiftMs, latest: now + this.#shiftMsMax };
  }

  /** The remote time was within `earliest` and `latest` at some moment between `sentAt` and `answeredAt`. */
  sample(earliest: number, latest: number, sentAt: number, answeredAt: number): void {
    const driftMs = DRIFT * Math.max(answeredAt - this.#sampledAt, 0);
    const least = Math.max(this.shiftMs - driftMs, earliest - answeredAt);
    const most = Math.min(this.#shiftMsMax + driftMs, latest - sentAt);
    const hasJumped = least > most;
    this.shiftMs = hasJumped ? earliest - answeredAt : least;
    this.#shiftMsMax = hasJumped ? latest - sentAt : most;
    this.#sampledAt = answeredAt;
  }
}
