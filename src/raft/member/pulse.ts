/**
 * The timer of a Raft member. It calls `tick()` to advance the Raft core's clock, and `beat()` every
 * `BEAT_MS` to run periodic tasks. It also measures how late it fires.
 */
import type { Clock, Timer } from "../../lib/clock.ts";

/** Time between two calls of `beat()`, in ms. */
export const BEAT_MS = 100;
/** The smoothing factor (0 to 1) for the moving average of how late the timer fires. */
const LATENESS_WEIGHT = 0.05;

export interface PulseHost {
  readonly clock: Clock;
  readonly tickMs: number;
  /**
   * Maximum number of missed ticks to catch up on after a delay. Without a limit, a suspended process would
   * start an election as soon as it resumes.
   */
  readonly ticksMax: number;
  /** Whether the member has no election to time. The timer then fires only for each beat. */
  mayDoze?(): boolean;
  tick(count: number): void;
  beat(): void;
}

export class Pulse {
  readonly #host: PulseHost;
  #timer: Timer | undefined;
  #tickedAt = 0;
  #beatAt = 0;
  #latenessMs = 0;

  constructor(host: PulseHost) {
    this.#host = host;
  }

  /** How late this process's timers fire on average, in ms. */
  get latenessMs(): number {
    return this.#latenessMs;
  }

  start(): void {
    this.#tickedAt = this.#beatAt = this.#host.clock.now();
    this.#arm();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #arm(): void {
    const { clock, tickMs, ticksMax } = this.#host;
    const delayMs = this.#host.mayDoze?.() === true
      ? tickMs * Math.min(Math.ceil(BEAT_MS / tickMs), ticksMax)
      : tickMs;
    const dueAt = clock.now() + delayMs;
    this.#timer = clock.timer(delayMs, () => this.#fire(dueAt));
  }

  #fire(dueAt: number): void {
    const { clock, tickMs, ticksMax } = this.#host;
    const now = clock.now();
    const passed = now - this.#tickedAt;
    this.#latenessMs += (Math.max(0, now - dueAt) - this.#latenessMs) * LATENESS_WEIGHT;
    const ticks = Math.max(1, Math.floor(passed / tickMs));
    // Carries the leftover fraction of a tick over to the next call, unless the process was suspended.
    this.#tickedAt = ticks > ticksMax ? now : Math.min(now, this.#tickedAt + ticks * tickMs);
    // Sets the next timer before calling `tick()` and `beat()`, so that they can cancel it with `stop()`.
    this.#arm();
    this.#host.tick(Math.min(ticks, ticksMax));
    if (now - this.#beatAt < BEAT_MS) return;
    this.#beatAt = now;
    this.#host.beat();
  }
}
