import type { Clock, Timer } from "../../lib/clock.ts";
import type { ResolvedLimits } from "../limits.ts";

/** The size of a burst: a client may send this many milliseconds' worth of its rate limits at once. */
const BURST_MS = 250;
/** How often the event loop is tested while clients send much. */
const TEST_MS = 50;
/** The event loop counts as overloaded if a timer fires this many milliseconds late. */
const LATE_MS = 50;
/** While the server is overloaded, it lowers the limits of its clients, but never below this share of them. */
const SHARE_MIN = 0.01;

/**
 * The pace at which each client of a listener may send. While the event loop is overloaded, the pace is lower,
 * so that messages of other nodes and health checks do not have to wait. Clients that send little do not
 * notice this.
 */
export class Pace {
  readonly clock: Clock;
  readonly #limits: ResolvedLimits;
  #share = 1;
  #test: Timer | undefined;
  #isBusy = false;

  constructor(clock: Clock, limits: ResolvedLimits) {
    this.clock = clock;
    this.#limits = limits;
  }

  get messagesPerMs(): number {
    return this.#limits.messagesPerSecond * this.#share / 1_000;
  }

  get bytesPerMs(): number {
    return this.#limits.bytesPerSecond * this.#share / 1_000;
  }

  /**
   * Called when a client has used up its allowance. Event loop lag is measured while these calls continue.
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
    const due = this.clock.now() + TEST_MS;
    this.#test = this.clock.timer(TEST_MS, () => {
      const isLate = this.clock.now() > due + LATE_MS;
      this.#share = isLate ? Math.max(this.#share / 2, SHARE_MIN) : Math.min(this.#share * 1.2, 1);
      this.#test = undefined;
      if (this.#isBusy || this.#share < 1) this.#testLater();
      this.#isBusy = false;
    });
  }
}

/** How much one client may send now. */
export class Allowance {
  readonly #pace: Pace;
  #messages = 0;
  #bytes = 0;
  #at = Number.NEGATIVE_INFINITY;

  constructor(pace: Pace) {
    this.#pace = pace;
  }

  /**
   * Counts what the client has sent. Returns for how many milliseconds the server should read nothing more
   * from the client.
   */
  use(messages: number, bytes: number): number {
    this.#messages -= messages;
    this.#bytes -= bytes;
    // The clock is only read when the allowance is used up, because this runs for every message.
    return this.#messages >= 0 && this.#bytes >= 0 ? 0 : this.#refill();
  }

  #refill(): number {
    const { clock, messagesPerMs, bytesPerMs } = this.#pace;
    const now = clock.now();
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
