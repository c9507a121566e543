import type { Clock } from "../../lib/clock.ts";
import { Histogram } from "../../lib/load/tally.ts";

const SAMPLE_MS = 100;
const RECENT_SAMPLES = 20;

/** Measures how late a timer fires. It starts when somebody first asks, and ends with its node. */
export class LoopDelay {
  readonly histogram: Histogram = new Histogram();
  readonly #clock: Clock;
  readonly #isWanted: () => boolean;
  readonly #recent: number[] = [];
  #isRunning = false;

  constructor(clock: Clock, isWanted: () => boolean) {
    this.#clock = clock;
    this.#isWanted = isWanted;
  }

  /** The longest delay of the last two seconds. */
  get recentMs(): number {
    return Math.max(0, ...this.#recent);
  }

  start(): void {
    if (this.#isRunning || !this.#isWanted()) return;
    this.#isRunning = true;
    const dueAt = this.#clock.now() + SAMPLE_MS;
    this.#clock.timer(SAMPLE_MS, () => {
      const delayMs = Math.max(this.#clock.now() - dueAt, 0);
      this.histogram.add(delayMs);
      if (this.#recent.push(delayMs) > RECENT_SAMPLES) this.#recent.shift();
      this.#isRunning = false;
      this.start();
    }).unref?.();
  }
}
