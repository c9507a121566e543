/**
 * Lets the acknowledgements to a peer wait, so that they can travel with other data. The acknowledgement then
 * says how long it has waited, and the peer subtracts that from the round trip. A ping is always answered at once.
 */
import type { Clock, Timer } from "../../lib/clock.ts";

export const ACK_DELAY_MS_MAX = 100;
/** An acknowledgement stops waiting when it is for this many bytes. */
export const ACK_DELAY_BYTES_MAX = 16_384;

/** One timer for the waiting acknowledgements of all sessions, so that they wake the process only once. */
export class AckTimer {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `send` within `ACK_DELAY_MS_MAX`. */
  add(send: () => void): void {
    this.#waiting.add(send);
    this.#timer ??= this.#clock.timer(ACK_DELAY_MS_MAX, () => {
      this.#timer = undefined;
      for (const each of this.#waiting) each();
      this.#waiting.clear();
    });
  }

  delete(send: () => void): void {
    if (!this.#waiting.delete(send) || this.#waiting.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
