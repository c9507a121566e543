import { type Clock, sleep } from "./clock.ts";
import { PacedJobs } from "./paced_jobs.ts";
import { TurnPauses } from "./server_clock.ts";

/** The length of a rest, as a share of the time that the work has taken since the previous rest. */
const REST_SHARE = 0.25;
/** The longest rest, in ms. Work can seem to take minutes if the process was suspended. */
const REST_MS_MAX = 100;

/**
 * Creates `PacedJobs` that may work for many milliseconds in one turn. After such a turn, the jobs rest, so that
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
  #resting: (() => void)[] | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#turnPauses = new TurnPauses(clock);
  }

  /** Returns a new queue of jobs. The longer their steps take, the longer the next rest is. */
  jobs(turnBudget: number): PacedJobs {
    const clock = { timer: (delayMs: number, fire: () => void) => this.#timer(delayMs, fire) };
    return new PacedJobs(clock, turnBudget, (job) => {
      const startedAt = this.#clock.now();
      const step = job.next();
      this.add(this.#clock.now() - startedAt);
      return step;
    });
  }

  /** Adds the estimated duration of work that happens after a step, such as socket writes. */
  add(workMs: number): void {
    this.#workMs += workMs;
  }

  /** Like `Clock.timer`, but also waits for the end of a rest, if one is due or has begun. */
  #timer(delayMs: number, fire: () => void): void {
    this.#clock.timer(delayMs, () => {
      this.#resting ??= this.#restIfDue();
      if (this.#resting === undefined) fire();
      else this.#resting.push(fire);
    });
  }

  #restIfDue(): (() => void)[] | undefined {
    const restMs = Math.min(this.#workMs * REST_SHARE, REST_MS_MAX);
    this.#workMs = 0;
    // Skips a rest of less than 1 ms, which a timer cannot measure. The turn was short enough anyway.
    if (restMs < 1) return undefined;
    const resting: (() => void)[] = [];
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
