/** The rate is the average over the last `SPAN_MS` milliseconds. */
const SPAN_MS = 1_000;
/** The minimum interval between samples, in milliseconds. */
const STEP_MS = 100;

/** A sample of the cumulative byte count. */
interface Mark {
  readonly at: number;
  /** The cumulative byte count at time `at`. */
  readonly bytes: number;
}

/**
 * Measures throughput in bytes per second, averaged over the last second. The averaging period is shorter
 * during the first second. Just after a gap in the traffic, the period is longer and covers the whole gap.
 */
export class Rate {
  #bytes = 0;
  /** Samples of the byte count, oldest first. At most one is taken per `STEP_MS`. */
  readonly #marks: Mark[];

  constructor(now: number) {
    this.#marks = [{ at: now, bytes: 0 }];
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(bytes: number, now: number): void {
    this.#bytes += bytes;
    const latest = this.#marks.at(-1) as Mark;
    if (now - latest.at < STEP_MS) return;
    this.#marks.push({ at: now, bytes: this.#bytes });
    this.#forget(now);
  }

  perSecond(now: number): number {
    this.#forget(now);
    const { at, bytes } = this.#marks[0] as Mark;
    return now > at ? ((this.#bytes - bytes) * 1_000) / (now - at) : 0;
  }

  /** Removes old samples, but keeps one that is at least `SPAN_MS` old as the baseline for the rate. */
  #forget(now: number): void {
    while (this.#marks.length > 1 && (this.#marks[1] as Mark).at <= now - SPAN_MS) this.#marks.shift();
  }
}
