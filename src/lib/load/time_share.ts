import type { Clock, Timer } from "../clock.ts";

/** See scheduler.ts. */
export const STEPS_PER_MS = 1_000;

/** The share of a core that one client may use for a long time. */
const SHARE = 0.1;
/** How much a client may use at once, in ms. Enough to subscribe to 1,000 channels after a reconnect. */
const BURST_MS = 300;
/** A client owes at most this many ms, so that it waits at most three seconds at a time. */
const DEBT_MS_MAX = 300;

/**
 * The processor time that one client may cause. It is a token bucket. Use it as the owner of jobs of one priority,
 * which then wait while it is overdrawn.
 */
export class TimeShare {
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #burstMs: number;
  #balanceMs: number;
  #at = 0;
  #waiting: { readonly timer: Timer; readonly resume: () => void } | undefined;

  constructor(clock: Pick<Clock, "now" | "timer">, burstMs: number = BURST_MS) {
    this.#clock = clock;
    this.#burstMs = burstMs;
    this.#balanceMs = burstMs;
  }

  /** How long the client must wait before its next work, in ms. */
  get overdrawnMs(): number {
    return this.#balanceMs >= 0 ? 0 : Math.max(-this.#refill() / SHARE, 0);
  }

  get isWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  charge(steps: number): void {
    this.#balanceMs = Math.max(this.#refill() - steps / STEPS_PER_MS, -DEBT_MS_MAX);
  }

  /** Calls `resume` when the debt is paid. */
  wait(resume: () => void): void {
    this.#waiting = { timer: this.#clock.timer(Math.ceil(this.overdrawnMs), () => this.#resume()), resume };
  }

  /** Must be called when the client has gone. Its remaining jobs only clean up, so they no longer wait. */
  end(): void {
    this.#balanceMs = Infinity;
    this.#resume();
  }

  #resume(): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.timer.cancel();
    waiting?.resume();
  }

  #refill(): number {
    const now = this.#clock.now();
    if (this.#balanceMs < this.#burstMs) {
      this.#balanceMs = Math.min(this.#balanceMs + (now - this.#at) * SHARE, this.#burstMs);
    }
    this.#at = now;
    return this.#balanceMs;
  }
}
