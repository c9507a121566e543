import type { Clock } from "../../lib/clock.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";

const ITEM_STEPS = 10;

/** Converts lists one after the other, through the scheduler. */
export class Conversions {
  readonly #clock: Clock;
  /** When a list last missed its deadline, in `Clock.now()` milliseconds. */
  #missedAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Resolves with the converted items, or with null if `timeoutMs` have passed since `arrivedAt`.
   *
   * When a list misses its deadline, the lists that have used half of their time also resolve with null. Otherwise,
   * under sustained overload, each list would start just before its deadline, and none would finish.
   */
  map<Item, Result>(
    items: readonly Item[],
    convert: (item: Item) => Result,
    timeoutMs: number,
    arrivedAt: number = this.#clock.now(),
  ): Promise<Result[] | null> {
    return Scheduler.of(this.#clock).finish(
      "request",
      this,
      this.#steps(items, convert, timeoutMs, arrivedAt),
    );
  }

  /** Converts one item in each part. The scheduler measures its time. */
  *#steps<Item, Result>(
    items: readonly Item[],
    convert: (item: Item) => Result,
    timeoutMs: number,
    arrivedAt: number,
  ): Generator<number, Result[] | null> {
    const clock = this.#clock;
    const results: Result[] = [];
    for (const item of items) {
      const startedAt = clock.now();
      if (startedAt > arrivedAt + timeoutMs) this.#missedAt = startedAt;
      if (this.#missedAt > arrivedAt + timeoutMs / 2) return null;
      results.push(convert(item));
      yield ITEM_STEPS;
    }
    return results;
  }
}
