/**
 * A clock with virtual time for tests. Nothing waits in real time: `advance()` and `runUntil()` jump from one
 * due timer to the next.
 *
 * In one *turn*, the clock fires all timers that are due at the same time, in the order in which they were set.
 * All pending asynchronous work finishes before the next turn begins. A timer of 0 ms fires in the next turn,
 * at the same virtual time.
 */
import type { Clock, Timer } from "../../src/lib/clock.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { Heap } from "../../src/lib/collections/heap.ts";

export interface SimClockOptions {
  /** The wall time at the start, in milliseconds since the Unix epoch. Default: 2027-01-01T00:00:00Z. */
  readonly epochMs?: number;
  /**
   * Returns how many operations are pending outside JavaScript, for example in WebCrypto. The clock does not
   * advance until this is 0. Default: always 0.
   */
  readonly pending?: () => number;
}

interface Entry {
  fire: (() => void) | undefined;
}

/** Resolves in a later macrotask, after all microtasks and the callbacks of finished operations have run. */
function nextMacrotask(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}

export class SimClock implements Clock {
  /** Maps a time to the timers that are due at that time. `#instants` is a heap of this map's keys. */
  readonly #due = new Map<number, Entry[]>();
  readonly #instants = new Heap<number>((a, b) => a < b);
  readonly #epochMs: number;
  readonly #pending: () => number;
  #now = 0;
  #timers = 0;
  #running = false;

  constructor(options: SimClockOptions = {}) {
    this.#epochMs = options.epochMs ?? Date.UTC(2027, 0, 1);
    this.#pending = options.pending ?? (() => 0);
  }

  now(): number {
    return this.#now;
  }

  wallTime(): number {
    return this.#epochMs + this.#now;
  }

  timer(delayMs: number, fire: () => void): Timer {
    const at = this.#now + Math.max(0, delayMs);
    const entry: Entry = { fire };
    const entries = this.#due.get(at);
    if (entries !== undefined) entries.push(entry);
    else {
      this.#due.set(at, [entry]);
      this.#instants.push(at);
    }
    this.#timers++;
    return {
      cancel: () => {
        if (entry.fire === undefined) return;
        entry.fire = undefined;
        this.#timers--;
      },
    };
  }

  /** How many timers are pending: set, but neither fired nor cancelled. */
  get timers(): number {
    return this.#timers;
  }

  /**
   * Creates a clock for one node. It can be paused, and its wall clock is `skewMs` milliseconds ahead of the
   * wall clock of this SimClock.
   */
  view(options: { skewMs?: number } = {}): SimView {
    return new SimView(this, options.skewMs ?? 0);
  }

  /** Short for `view({ skewMs })`. */
  withSkew(skewMs: number): SimView {
    return this.view({ skewMs });
  }

  /** Advances the virtual time by `ms` milliseconds. Rejects when a timer throws. */
  async advance(ms: number): Promise<void> {
    await this.#run(this.#now + ms, () => false);
  }

  /**
   * Advances the virtual time until `predicate` returns true. Checks it at the start and after every turn.
   * Rejects with a FlotillaError `timeout` if it is still false after `limitMs` milliseconds of virtual time.
   */
  async runUntil(predicate: () => boolean, limitMs = 60_000): Promise<void> {
    if (await this.#run(this.#now + limitMs, predicate)) return;
    throw new FlotillaError(
      "timeout",
      `timed out after ${limitMs} ms of virtual time waiting for: ${predicate}`,
    );
  }

  async #run(untilMs: number, predicate: () => boolean): Promise<boolean> {
    if (this.#running) {
      throw new FlotillaError(
        "invalid-option",
        "cannot advance the SimClock: another call of advance or runUntil is still running",
      );
    }
    this.#running = true;
    try {
      await this.#settle();
      for (;;) {
        if (predicate()) return true;
        const at = this.#instants.peek();
        if (at === undefined || at > untilMs) break;
        this.#instants.pop();
        const entries = this.#due.get(at) as Entry[];
        this.#due.delete(at);
        if (this.#fire(at, entries)) await this.#settle();
      }
      this.#now = untilMs;
      return false;
    } finally {
      this.#running = false;
    }
  }

  /** Fires the timers in `entries` that were not cancelled. Returns false if there were none. */
  #fire(at: number, entries: readonly Entry[]): boolean {
    let fired = false;
    for (const entry of entries) {
      const fire = entry.fire;
      if (fire === undefined) continue;
      entry.fire = undefined;
      this.#timers--;
      this.#now = at;
      fired = true;
      fire();
    }
    return fired;
  }

  /**
   * Waits until no operation is pending. Rechecks after a macrotask, since a finished operation can start
   * another one.
   */
  async #settle(): Promise<void> {
    do await nextMacrotask(); while (this.#pending() > 0);
  }
}

/**
 * The clock of one simulated node. While it is paused its timers do not fire, as in a process stopped with
 * SIGSTOP.
 */
export class SimView implements Clock {
  skewMs: number;
  readonly #clock: SimClock;
  #paused = false;
  #held: (() => void)[] = [];

  constructor(clock: SimClock, skewMs: number) {
    this.#clock = clock;
    this.skewMs = skewMs;
  }

  now(): number {
    return this.#clock.now();
  }

  wallTime(): number {
    return this.#clock.wallTime() + this.skewMs;
  }

  timer(delayMs: number, fire: () => void): Timer {
    let cancelled = false;
    const timer = this.#clock.timer(delayMs, () => {
      if (this.#paused) this.#held.push(() => cancelled || fire());
      else fire();
    });
    return {
      cancel: () => {
        cancelled = true;
        timer.cancel();
      },
    };
  }

  get paused(): boolean {
    return this.#paused;
  }

  pause(): void {
    this.#paused = true;
  }

  /** Ends the pause. Timers that became due during the pause fire in the next turn, in order. */
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    const held = this.#held;
    this.#held = [];
    this.#clock.timer(0, () => {
      for (const fire of held) {
        if (this.#paused) this.#held.push(fire);
        else fire();
      }
    });
  }
}
