import type { Clock, Timer } from "../../lib/clock.ts";
import type { ResolvedLimits } from "../limits.ts";

/** The burst allowance, in ms. A client may send in one burst what its rate limits allow in this time. */
const BURST_MS = 250;
/**
 * How often the server measures event loop lag, in ms. It measures only while client traffic is heavy or the
 * rate limits are lowered.
 */
const TEST_MS = 50;
/** The event loop counts as overloaded if a timer fires this many milliseconds late. */
const LATE_MS = 50;
/**
 * Under overload, the server lowers the clients' rate limits, but never below this fraction of the configured
 * values.
 */
const SHARE_MIN = 0.01;

/**
 * The per-client rate limits of a listener. They are lowered while the event loop is overloaded, so that
 * health checks and messages from other nodes are not delayed. Low-traffic clients are unaffected.
 */
export class Pace {
  readonly #clock: Clock;
  readonly #limits: ResolvedLimits;
  #share = 1;
  #test: Timer | undefined;
  /** The time after which `#test` counts as late, in `Clock.now()` milliseconds. */
  #lateAt = 0;
  #isBusy = false;

  constructor(clock: Clock, limits: ResolvedLimits) {
    this.#clock = clock;
    this.#limits = limits;
  }

  get messagesPerMs(): number {
    return this.#limits.messagesPerSecond * this.#share / 1_000;
  }

  get bytesPerMs(): number {
    return this.#limits.bytesPerSecond * this.#share / 1_000;
  }

  /**
   * The time up to which clients have earned allowance. This time stands still while the event loop is
   * blocked. Otherwise, a client whose messages are slow to handle would never be paused, and the runtime
   * would read megabytes of its messages in one turn.
   */
  get now(): number {
    const now = this.#clock.now();
    return this.#test === undefined ? now : Math.min(now, this.#lateAt);
  }

  /**
   * Called when a client sends heavy traffic. Starts measuring event loop lag. The measuring stops once
   * `busy()` is no longer called and the rate limits are back at their configured values.
   */
  busy(): void {
    this.#isBusy = true;
    if (this.#test === undefined) this.#testLater();
  }

  stop(): void {
    this.#test?.cancel();
    this.#test = undefined;
  }

  #testLater(): void {
    this.#lateAt = this.#clock.now() + TEST_MS + LATE_MS;
    this.#test = this.#clock.timer(TEST_MS, () => {
      const isLate = this.#clock.now() > this.#lateAt;
      this.#share = isLate ? Math.max(this.#share / 2, SHARE_MIN) : Math.min(this.#share * 1.2, 1);
      this.#test = undefined;
      if (this.#isBusy || this.#share < 1) this.#testLater();
      this.#isBusy = false;
    });
  }
}

/** One client's token buckets for messages and bytes. */
export class Allowance {
  readonly #pace: Pace;
  #messages = 0;
  #bytes = 0;
  #at = Number.NEGATIVE_INFINITY;

  constructor(pace: Pace) {
    this.#pace = pace;
  }

  /**
   * Deducts received messages and bytes from the allowance. Returns how long to pause reading from the
   * client, in ms.
   */
  use(messages: number, bytes: number): number {
    this.#messages -= messages;
    this.#bytes -= bytes;
    // `use()` runs for every message, so it avoids reading the clock until the allowance is used up.
    return this.#messages >= 0 && this.#bytes >= 0 ? 0 : this.#refill();
  }

  #refill(): number {
    const { now, messagesPerMs, bytesPerMs } = this.#pace;
    this.#messages = refilled(this.#messages, now - this.#at, messagesPerMs);
    this.#bytes = refilled(this.#bytes, now - this.#at, bytesPerMs);
    this.#at = now;
    this.#pace.busy();
    return Math.max(debtMs(this.#messages, messagesPerMs), debtMs(this.#bytes, bytesPerMs));
  }
}

function refilled(left: number, ms: number, perMs: number): number {
  return perMs === Infinity ? Infinity : Math.min(left + ms * perMs, BURST_MS * perMs);
}

function debtMs(left: number, perMs: number): number {
  return left < 0 ? -left / perMs : 0;
}
