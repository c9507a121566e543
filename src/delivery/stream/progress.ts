import type { Clock } from "../../lib/clock.ts";
import { Rate } from "../../lib/rate.ts";
import type { StreamProgress } from "./contract.ts";

/**
 * Reports the progress of a stream to one listener, and to any number of readers through async iteration.
 */
export class Progress {
  readonly #clock: Pick<Clock, "now">;
  readonly #totalBytes: number | null;
  readonly #listener: ((progress: StreamProgress) => void) | undefined;
  #latest: StreamProgress;
  readonly #rate: Rate;
  #isTellScheduled = false;
  #over = false;
  #wake: (() => void)[] = [];

  /** `listener` must not throw. */
  constructor(
    clock: Pick<Clock, "now">,
    totalBytes: number | null,
    listener: ((progress: StreamProgress) => void) | undefined,
  ) {
    this.#clock = clock;
    this.#totalBytes = totalBytes;
    this.#listener = listener;
    this.#latest = { bytes: 0, chunks: 0, totalBytes, bytesPerSecond: 0 };
    this.#rate = new Rate(clock.now());
  }

  /**
   * Records the total number of bytes and chunks that have arrived. Progress is reported in a microtask, so
   * several calls in a row produce one report.
   */
  reached(bytes: number, chunks: number): void {
    if (this.#over || (bytes <= this.#latest.bytes && chunks <= this.#latest.chunks)) return;
    const now = this.#clock.now();
    this.#rate.add(bytes - this.#latest.bytes, now);
    const bytesPerSecond = this.#rate.perSecond(now);
    this.#latest = { bytes, chunks, totalBytes: this.#totalBytes, bytesPerSecond };
    if (this.#isTellScheduled) return;
    this.#isTellScheduled = true;
    queueMicrotask(() => this.#tell());
  }

  /** Reports the final progress and ends all async iterators. */
  end(): void {
    this.#tell();
    this.#over = true;
    this.#wakeAll();
  }

  /**
   * Yields the progress whenever more data has arrived, until the stream ends. A slow reader only gets the
   * latest progress.
   */
  async *[Symbol.asyncIterator](): AsyncIterator<StreamProgress> {
    let seen = 0;
    for (;;) {
      if (this.#latest.chunks > seen) {
        seen = this.#latest.chunks;
        yield this.#latest;
      } else if (this.#over) {
        return;
      } else {
        await new Promise<void>((resolve) => this.#wake.push(resolve));
      }
    }
  }

  #tell(): void {
    if (!this.#isTellScheduled) return;
    this.#isTellScheduled = false;
    this.#listener?.(this.#latest);
    this.#wakeAll();
  }

  #wakeAll(): void {
    const waiting = this.#wake;
    this.#wake = [];
    for (const wake of waiting) wake();
  }
}
