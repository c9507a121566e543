import { type Clock, sleep, systemClock, type Timer } from "./clock.ts";

/**
 * Whether the runtime needs pauses to read its sockets. While calls of `setImmediate` follow each other, Deno (2.9.5)
 * checks its sockets only in every 61st turn of the event loop.
 */
export const NEEDS_IDLE_TIME: boolean = "Deno" in globalThis;
/** How long a job may keep the event loop busy before it has to pause, in ms. */
export const BUSY_MS_MAX = 20;
/** The length of a pause, in turns of the event loop. Empty turns take about 1 ms in total. */
export const PAUSE_TURNS = 64;
/**
 * This many of the longest turns in a pause do not count as the application's work. They may have read the sockets,
 * or finished the TLS writes of the paused work.
 */
const OWN_TURNS = 4;
/** If the application fills a pause, the paused work may then run this many times as long without a pause. */
const WORK_PER_PAUSE = 4;
/** The longest time that work may run without a pause, in ms. */
const WORK_MS_MAX = 1_000;

/**
 * Pauses for as many turns as Deno needs to check its sockets. A pause of a fixed time would not do, because other
 * work can fill it. If the application keeps the turns busy, pauses become long. They then also become rare, so that
 * the paused work does not starve.
 */
export class TurnPauses {
  readonly #clock: Clock;
  #dueAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the work should pause again. After a long pause, this stays false for up to `WORK_MS_MAX`. */
  get isDue(): boolean {
    return this.#clock.now() >= this.#dueAt;
  }

  /** Pauses if the runtime needs pauses and one is due. Otherwise, returns undefined. */
  pauseIfDue(): Promise<void> | undefined {
    return NEEDS_IDLE_TIME && this.isDue ? this.pause() : undefined;
  }

  async pause(): Promise<void> {
    const clock = this.#clock;
    const turnsMs: number[] = [];
    while (turnsMs.length < PAUSE_TURNS) {
      const since = clock.now();
      await sleep(clock, 0);
      turnsMs.push(clock.now() - since);
    }
    const applicationMs = turnsMs.sort((a, b) => b - a).slice(OWN_TURNS).reduce((sum, ms) => sum + ms);
    this.#dueAt = clock.now() + Math.min(applicationMs * WORK_PER_PAUSE, WORK_MS_MAX);
  }
}

/**
 * Returns a clock that briefly pauses all chains of 0 ms timers once one chain has lasted `BUSY_MS_MAX`. In a chain,
 * each timer is set by the callback of the previous one. A timer that is set after an `await` begins a new chain, so
 * long jobs must use `PacedJobs`. The first timer is never delayed, because outboxes use such timers to detect the
 * end of a turn.
 */
export function pausingClock(clock: Clock): Clock {
  const pauses = new TurnPauses(clock);
  /** While a 0 ms timer fires: when the first timer of its chain was set. */
  let chainSince: number | undefined;
  /** During a pause: the functions that continue the paused chains. */
  let paused: Set<() => void> | undefined;
  function run(fire: () => void, since: number): void {
    chainSince = since;
    try {
      fire();
    } finally {
      chainSince = undefined;
    }
  }
  function endPause(): void {
    for (const resume of paused ?? []) resume();
    paused = undefined;
  }
  return {
    now: () => clock.now(),
    wallTime: () => clock.wallTime(),
    timer(delayMs, fire) {
      if (delayMs !== 0) return clock.timer(delayMs, fire);
      const since = chainSince ?? clock.now();
      if (chainSince === undefined) return clock.timer(0, () => run(fire, since));
      // The pause begins here and not when a timer fires, so that it does not separate the timers of one turn.
      if (paused === undefined && clock.now() - since > BUSY_MS_MAX && pauses.isDue) {
        paused = new Set();
        void pauses.pause().then(endPause);
      }
      if (paused === undefined) return clock.timer(0, () => run(fire, since));
      let timer: Timer | undefined;
      const resume = (): void => void (timer = clock.timer(0, () => run(fire, clock.now())));
      paused.add(resume);
      return {
        cancel() {
          timer?.cancel();
          paused?.delete(resume);
        },
      };
    },
  };
}

/**
 * The default clock of nodes and servers. Without pauses, a Deno node that spreads a long job over many turns would
 * read nothing for seconds.
 */
export const serverClock: Clock = NEEDS_IDLE_TIME ? pausingClock(systemClock) : systemClock;
