import { type Clock, systemClock } from "./clock.ts";

/**
 * Whether the runtime needs pauses to read its sockets. While calls of `setImmediate` follow each other, Deno (2.9.5)
 * checks its sockets only in every 61st turn of the event loop.
 */
export const NEEDS_IDLE_TIME: boolean = "Deno" in globalThis;
/** How long a job may keep the event loop busy before it has to pause, in ms. */
export const BUSY_MS_MAX = 20;
/**
 * The length of that pause, in turns of the event loop. Empty turns take about 1 ms in total. A pause of a fixed time
 * would not do: other work, such as a database client or writes to TLS sockets, can fill it.
 */
export const PAUSE_TURNS = 64;
/** The longest pause, in ms. Without it, an application whose turns are all long would starve the paused jobs. */
const PAUSE_MS_MAX = 200;

/** Calls `resume` after `PAUSE_TURNS` turns of the event loop, when Deno has checked its sockets. */
export function afterPauseTurns(clock: Clock, resume: () => void): void {
  const endsAt = clock.now() + PAUSE_MS_MAX;
  let turnsLeft = PAUSE_TURNS;
  const turn = (): void => turnsLeft-- > 0 && clock.now() < endsAt ? void clock.timer(0, turn) : resume();
  turn();
}

/**
 * Returns a clock that briefly pauses all chains of 0 ms timers once one chain has lasted `BUSY_MS_MAX`. In a chain,
 * each timer is set by the callback of the previous one. A timer that is set after an `await` begins a new chain, so
 * long jobs must use `PacedJobs`. The first timer is never delayed, because outboxes use such timers to detect the
 * end of a turn.
 */
export function pausingClock(clock: Clock): Clock {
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
      const resume = (): void => void (timer = clock.timer(0, () => run(fire, clock.now())));
      let timer = clock.timer(0, () => {
        if (paused !== undefined) paused.add(resume);
        else if (clock.now() - since <= BUSY_MS_MAX) run(fire, since);
        else {
          paused = new Set([resume]);
          afterPauseTurns(clock, endPause);
        }
      });
      return {
        cancel() {
          timer.cancel();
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
