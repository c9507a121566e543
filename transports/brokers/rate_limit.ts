/** Limits the events per second for each key, and the number of distinct keys per second. */
export class RateLimitByKey {
  readonly #keysMax: number;
  readonly #timesMax: number;
  readonly #times = new Map<string, number>();
  #secondStart = Number.NEGATIVE_INFINITY;

  /** Allows `timesMax` events in a second for each of at most `keysMax` keys. */
  constructor(keysMax: number, timesMax: number) {
    this.#keysMax = keysMax;
    this.#timesMax = timesMax;
  }

  /** Returns whether another event for `key` is allowed at the time `now` (ms), and counts it if so. */
  allows(key: string, now: number): boolean {
    if (now - this.#secondStart >= 1_000) {
      this.#secondStart = now;
      this.#times.clear();
    }
    const times = this.#times.get(key) ?? 0;
    const isFull = times === 0 && this.#times.size >= this.#keysMax;
    if (times >= this.#timesMax || isFull) return false;
    this.#times.set(key, times + 1);
    return true;
  }
}
