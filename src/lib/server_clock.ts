import { type Clock, systemClock } from "./clock.ts";

/**
 * Whether the runtime needs idle time to read its sockets. While calls of `setImmediate` follow each other, Deno
 * (2.9.5) checks its sockets only in every 61st turn of the event loop.
 */
export const NEEDS_IDLE_TIME: boolean = "Deno" in globalThis;
/** How long a job may keep the event loop busy before it has to pause, in ms. */
export const BUSY_MS_MAX = 20;
/** The length of that pause, in ms. A timer of 0 ms would not let the event loop become idle. */
export const PAUSE_MS = 1;

/**
 * Returns a clock that briefly pauses all chains of 0 ms timers once one chain has lasted `BUSY_MS_MAX`. In a chain,
 * each timer is set by the callback of the previous one. A timer that is set after an `await` begins a new chain, so
 * long jobs must use `PacedJobs`. The first timer is never delayed, because outboxes use such timers to detect the
 * end of a turn.
 */
export function pausingClock(clock: Clock): Clock {
  /** While a 0 ms timer fires: when the first timer of its chain was set. */
  let chainSince: number | undefined;
  let isPausing = false;
  function run(fire: () => void, since: number): void {
    chainSince = since;
    try {
      fire();
    } finally {
      chainSince = undefined;
    }
  }
  return {
    now: () => clock.now(),
    wallTime: () => clock.wallTime(),
    timer(delayMs, fire) {
      if (delayMs !== 0) return clock.timer(delayMs, fire);
      const since = chainSince ?? clock.now();
      if (chainSince === undefined) return clock.timer(0, () => run(fire, since));
      let timer = clock.timer(0, () => {
        if (!isPausing && clock.now() - since > BUSY_MS_MAX) {
          isPausing = true;
          clock.timer(PAUSE_MS, () => isPausing = false);
        }
        if (isPausing) timer = clock.timer(PAUSE_MS, () => run(fire, clock.now()));
        else run(fire, since);
      });
      return { cancel: () => timer.cancel() };
    },
  };
}

/**
 * The default clock of nodes and servers. Without pauses, a Deno node that spreads a long job over many turns would
 * read nothing for seconds.
 */
export const serverClock: Clock = NEEDS_IDLE_TIME ? pausingClock(systemClock) : systemClock;
