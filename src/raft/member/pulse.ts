/**
 * The timer of a Raft member. It calls `tick()` to advance the Raft core's clock, and `beat()` every
 * `BEAT_MS` to run periodic tasks. It also measures how late it fires.
 */
import { type Clock, type Timer, untilStep } from "../../lib/clock.ts";

/** Time between two calls of `beat()`, in ms. */
export const BEAT_MS = 100;
/** The same during a lull (lull.ts). */
export const LULL_BEAT_MS = 1_000;
/** The smoothing factor (0 to 1) for the moving average of how late the timer fires. */
const LATENESS_WEIGHT = 0.05;
/** A timer of the runtime may fire this much too early, in ms. */
const EARLY_MS = 1;

export interface PulseHost {
  readonly clock: Clock;
  readonly tickMs: number;
  /**
   * Maximum number of missed ticks to catch up on after a delay. Without a limit, a suspended process would
   * start an election as soon as it resumes.
   */
  readonly ticksMax: number;
  /** How many ticks may be passed on together, because the member has no election to time. Default: 1. */
  dozeTicks?(): number;
  /** During a lull, the ticks that come with each beat, whatever time has passed. Otherwise undefined. */
  lullTicks?(): number | undefined;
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

  /** Must be called when a lull has begun or ended. The time of a lull is not caught up on. */
  repace(): void {
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.start();
  }

  /** Drops the ticks that are due, because the leader has just reset the election timeout. */
  skip(): void {
    this.#tickedAt = this.#host.clock.now();
  }

  /**
   * Puts the timer off for `ticks`, and beats now if that is due. A follower calls this for each heartbeat, so that
   * only its leader wakes it.
   */
  rest(ticks: number): void {
    if (this.#timer === undefined || this.#isInLull) return;
    this.#timer.cancel();
    this.#arm(ticks);
    this.#beatAfter(BEAT_MS);
  }

  #arm(ticks: number = this.#dozeTicks): void {
    const { clock, tickMs } = this.#host;
    const now = clock.now();
    const delayMs = this.#isInLull ? untilStep(now, LULL_BEAT_MS) : ticks * tickMs;
    this.#timer = clock.timer(delayMs, () => {
      this.#latenessMs += (Math.max(0, clock.now() - now - delayMs) - this.#latenessMs) * LATENESS_WEIGHT;
      const lullTicks = this.#host.lullTicks?.();
      if (lullTicks === undefined) this.#fire(ticks);
      else this.#fireInLull(lullTicks);
    });
  }

  get #isInLull(): boolean {
    return this.#host.lullTicks?.() !== undefined;
  }

  get #dozeTicks(): number {
    const { tickMs, ticksMax } = this.#host;
    return Math.min(this.#host.dozeTicks?.() ?? 1, Math.ceil(BEAT_MS / tickMs), ticksMax);
  }

  #fireInLull(ticks: number): void {
    this.#arm();
    this.#host.tick(ticks);
    this.#host.beat();
  }

  #fire(planned: number): void {
    const { clock, tickMs } = this.#host, ticksMax = Math.max(this.#host.ticksMax, planned);
    const now = clock.now();
    const passed = now - this.#tickedAt;
    const ticks = Math.max(1, Math.floor((passed + EARLY_MS) / tickMs));
    // Carries the leftover fraction of a tick over to the next call, unless the process was suspended.
    this.#tickedAt = ticks > ticksMax ? now : Math.min(now, this.#tickedAt + ticks * tickMs);
    // Sets the next timer before calling `tick()` and `beat()`, so that they can cancel it with `stop()`.
    this.#arm();
    this.#host.tick(Math.min(ticks, ticksMax));
    // A dozing timer beats a little early rather than a whole period late.
    this.#beatAfter(planned > 1 ? BEAT_MS - tickMs : BEAT_MS);
  }

  #beatAfter(pauseMs: number): void {
    const now = this.#host.clock.now();
    if (now - this.#beatAt < pauseMs) return;
    this.#beatAt = now;
    this.#host.beat();
  }
}
