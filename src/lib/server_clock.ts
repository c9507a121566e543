import { type Clock, systemClock } from "./clock.ts";

/** How long 0 ms timers may keep the event loop busy before they have to pause, in ms. */
const BUSY_MS_MAX = 20;
const PAUSE_MS = 1;

/**
 * Returns a clock whose 0 ms timers all pause briefly once they have kept the event loop busy for `BUSY_MS_MAX`.
 * Timers that are set by the callbacks of each other count together.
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
 * The default clock of nodes and servers. While calls of `setImmediate` follow each other, Deno (2.9.5) checks its
 * sockets only in every 61st turn. Without pauses, a node that spreads a long job over many turns would read
 * nothing for seconds.
 */
export const serverClock: Clock = "Deno" in globalThis ? pausingClock(systemClock) : systemClock;
