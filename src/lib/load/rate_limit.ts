/** A rate limit: bursts of up to `burst` events, and `perSecond` events per second on average. */
export interface RateLimitOptions {
  readonly burst: number;
  readonly perSecond: number;
}

export class RateLimit {
  readonly #options: RateLimitOptions;
  #tokens: number;
  #at = Number.NEGATIVE_INFINITY;

  constructor(options: RateLimitOptions) {
    this.#options = options;
    this.#tokens = options.burst;
  }

  /** Returns whether one more event is allowed at the time `now` (in ms). If so, counts the event. */
  allows(now: number): boolean {
    const { burst, perSecond } = this.#options;
    this.#tokens = Math.min(burst, this.#tokens + (now - this.#at) / 1_000 * perSecond);
    this.#at = now;
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}

/** One rate limit per key, such as a nodeId. Keeps only the `keysMax` most recently used keys. */
export class RateLimits {
  readonly #options: RateLimitOptions;
  readonly #keysMax: number;
  /** The limits by key. The least recently used one comes first. */
  readonly #limits = new Map<string, RateLimit>();

  constructor(options: RateLimitOptions, keysMax: number) {
    this.#options = options;
    this.#keysMax = keysMax;
  }

  of(key: string): RateLimit {
    const limit = this.#limits.get(key) ?? new RateLimit(this.#options);
    this.#limits.delete(key);
    this.#limits.set(key, limit);
    if (this.#limits.size > this.#keysMax) this.#limits.delete(this.#limits.keys().next().value as string);
    return limit;
  }
}
