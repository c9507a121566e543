/**
 * The breaks that runtimes need between long turns of the event loop. Node accepts only one TCP connection in each turn.
 * Deno (2.9.5) checks its sockets only in every 61st turn while calls of `setImmediate` follow each other.
 */
import type { Clock } from "../clock.ts";

export const NEEDS_IDLE_TIME: boolean = "Deno" in globalThis;

/** The length of a rest, as a share of the work before it, and at most, in ms. */
const REST_SHARE = 0.1;
const REST_MS_MAX = 10;
/** Deno reads its sockets within this many turns. Empty ones take about 1 ms in total. */
const DENO_TURNS = 64;
/** This many of the longest turns in a rest do not count as the application's work. They may have read the sockets. */
const OWN_TURNS = 4;
/** If the application fills Deno's turns, they are next awaited after this many times as long, and at most, in ms. */
const WORK_PER_REST = 4;
const WORK_MS_MAX = 1_000;

type Timers = Pick<Clock, "now" | "timer">;

export class Rests {
  readonly #clock: Timers;
  #turnsDueAt = -Infinity;

  constructor(clock: Timers) {
    this.#clock = clock;
  }

  /** Resolves when the runtime has had time for its sockets, after `busyMs` of work. */
  async rest(busyMs: number): Promise<void> {
    const clock = this.#clock;
    const timer = new Promise<void>((end) => clock.timer(Math.min(busyMs * REST_SHARE, REST_MS_MAX), end));
    // A rest of a fixed time would not do on Deno, because the application's own `setImmediate` calls can fill it.
    if (NEEDS_IDLE_TIME && clock.now() >= this.#turnsDueAt) {
      const applicationMs = await letDenoRead(clock);
      this.#turnsDueAt = clock.now() + Math.min(applicationMs * WORK_PER_REST, WORK_MS_MAX);
    }
    await timer;
  }
}

/** Waits for as many turns as Deno needs to check its sockets. Resolves with the ms that other work took in them. */
export async function letDenoRead(clock: Timers): Promise<number> {
  const turnsMs: number[] = [];
  while (turnsMs.length < DENO_TURNS) {
    const since = clock.now();
    await new Promise<void>((end) => clock.timer(0, end));
    turnsMs.push(clock.now() - since);
  }
  return turnsMs.sort((a, b) => b - a).slice(OWN_TURNS).reduce((sum, ms) => sum + ms);
}
