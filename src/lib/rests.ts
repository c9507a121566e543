import { type Clock, sleep, type Timer } from "./clock.ts";
import { TurnPauses } from "./server_clock.ts";

/** The length of a rest, as a share of the time that the work has taken since the previous rest. */
const REST_SHARE = 0.25;
/** The longest rest, in ms. Work can seem to take minutes if the process was suspended. */
const REST_MS_MAX = 100;

/**
 * A clock for `PacedJobs` that may work for many milliseconds in one turn. After such a turn, the jobs rest, so that
 * the event loop makes some short turns. Node.js accepts only one TCP connection in each turn, so an unbroken
 * series of long turns would lock new clients out.
 *
 * All jobs that share an instance rest at the same time. Otherwise, they would work during each other's rests.
 */
export class Rests {
  readonly #clock: Clock;
  readonly #turnPauses: TurnPauses;
  #workMs = 0;
  /** During a rest: the callbacks of the timers that wait for its end. */
  #resting: Set<() => void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#turnPauses = new TurnPauses(clock);
  }

  /** Calls `work` and measures how long it takes. The longer it takes, the longer the next rest is. */
  timed<Result>(work: () => Result): Result {
    const startedAt = this.#clock.now();
    const result = work();
    this.add(this.#clock.now() - startedAt);
    return result;
  }

  /** Like `timed()`, for work whose duration can only be estimated. */
  add(workMs: number): void {
    this.#workMs += workMs;
  }

  /** Like `Clock.timer`, but also waits for the end of a rest, if one is due or has begun. */
  timer(delayMs: number, fire: () => void): Timer {
    const timer = this.#clock.timer(delayMs, () => {
      this.#resting ??= this.#restIfDue();
      if (this.#resting === undefined) fire();
      else this.#resting.add(fire);
    });
    return {
      cancel: () => {
        timer.cancel();
        this.#resting?.delete(fire);
      },
    };
  }

  #restIfDue(): Set<() => void> | undefined {
    const restMs = Math.min(this.#workMs * REST_SHARE, REST_MS_MAX);
    this.#workMs = 0;
    // Skips a rest of less than 1 ms, which a timer cannot measure. The turn was short enough anyway.
    if (restMs < 1) return undefined;
    const resting = new Set<() => void>();
    // On Deno, `serverClock` pauses long chains of 0 ms timers, so that sockets are read. A rest breaks the chain, so
    // it must make that pause itself.
    const pause = this.#turnPauses.pauseIfDue();
    void Promise.all([sleep(this.#clock, restMs), pause]).then(() => {
      this.#resting = undefined;
      for (const fire of resting) fire();
    });
    return resting;
  }
}
