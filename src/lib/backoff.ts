import { jittered, type Random } from "./random.ts";

/** Exponential backoff: the delay before each retry doubles from `firstMs` up to `longestMs`, with jitter. */
export class Backoff {
  readonly #random: Pick<Random, "float">;
  readonly #firstMs: number;
  readonly #longestMs: number;
  #nextMs: number;

  constructor(random: Pick<Random, "float">, firstMs: number, longestMs: number) {
    this.#random = random;
    this.#firstMs = firstMs;
    this.#longestMs = longestMs;
    this.#nextMs = firstMs;
  }

  /** Returns how long to wait before the next attempt, in milliseconds. */
  next(): number {
    const pauseMs = jittered(this.#random, this.#nextMs);
    this.#nextMs = Math.min(this.#nextMs * 2, this.#longestMs);
    return pauseMs;
  }

  /** Resets the delay to `firstMs`. Call this after a successful attempt. */
  reset(): void {
    this.#nextMs = this.#firstMs;
  }
}
