import type { Clock } from "../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";

/**
 * The number of progress checks per `limitMs`. Detection of a stall is delayed by at most one check interval.
 */
const CHECKS = 4;

/** An activity that is checked for stalls, such as a stream. */
export interface Watched {
  /** `stalled()` is called after this many milliseconds without progress. */
  readonly limitMs: number;
  /** Returns a number that changes whenever there is progress, or undefined while no progress is expected. */
  mark(): number | undefined;
  /** Called once, when there was no progress for `limitMs`. The watch has ended by then. */
  stalled(): void;
}

export interface Watch {
  /** Stops watching. Idempotent. */
  stop(): void;
}

interface Entry {
  readonly watched: Watched;
  mark: number | undefined;
  /** How many checks in a row have found no progress. */
  quietChecks: number;
  deadline: Deadline<Entry> | undefined;
}

/**
 * Detects sources and clients that make no progress. Polls each one a few times per timeout, which avoids
 * resetting a timer for every chunk. Counts polls instead of elapsed time, so that a process that was
 * suspended does not report stalls before it has read its pending input.
 */
export class StallWatch {
  readonly #clock: Clock;
  readonly #deadlines: Deadlines<Entry>;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#deadlines = new Deadlines(clock, (entry) => this.#check(entry));
  }

  /** The number of sources and clients that are being watched. */
  get size(): number {
    return this.#deadlines.size;
  }

  watch(watched: Watched): Watch {
    const entry: Entry = { watched, mark: watched.mark(), quietChecks: 0, deadline: undefined };
    this.#checkLater(entry);
    return {
      stop: () => {
        if (entry.deadline !== undefined) this.#deadlines.cancel(entry.deadline);
        entry.deadline = undefined;
      },
    };
  }

  stop(): void {
    this.#deadlines.stop();
  }

  #checkLater(entry: Entry): void {
    entry.deadline = this.#deadlines.add(entry, this.#clock.now() + entry.watched.limitMs / CHECKS);
  }

  #check(entry: Entry): void {
    const mark = entry.watched.mark();
    entry.deadline = undefined;
    if (mark === undefined || mark !== entry.mark) {
      entry.mark = mark;
      entry.quietChecks = 0;
    } else if (++entry.quietChecks === CHECKS) {
      return entry.watched.stalled();
    }
    this.#checkLater(entry);
  }
}
