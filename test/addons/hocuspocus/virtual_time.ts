/**
 * Virtual time for tests with Hocuspocus, which has no option for a clock. While a test is in virtual time, the global
 * timers and `Date.now()` are those of a `SimClock`, and that runs by itself whenever nothing else is left to do.
 */
import { every } from "../../../src/lib/clock.ts";
import { WAIT_MS } from "../../support/patience.mjs";
import { pendingCrypto } from "../../support/pending_crypto.ts";
import { SimClock } from "../../support/sim_clock.ts";

/** After this much virtual time, a test counts as hung, and the real timers come back. */
const TEST_MS_MAX = 1_800_000;
/** The clock stops at least this often, so that it cannot leap while a test reads a `Blob`. */
const STRIDE_MS = 50;
const POLL_MS = { min: 2, max: 50 };

/** Set while a test is in virtual time. */
let current;

/** Begins virtual time with the wall time `epochMs`, or joins it. It ends when each caller has disposed of the result. */
export function enterVirtualTime(epochMs) {
  const time = current ??= begin(epochMs);
  time.users++;
  return { clock: time.clock, [Symbol.asyncDispose]: async () => --time.users === 0 && await time.ended };
}

function begin(epochMs) {
  const time = { clock: new SimClock({ epochMs }), users: 0 };
  time.ended = run(time);
  return time;
}

async function run(time) {
  const { clock } = time;
  const realTimeout = globalThis.setTimeout;
  const restore = replaceTimers(clock);
  every(clock, STRIDE_MS, () => {});
  try {
    do {
      await clock.runUntil(() => time.users === 0 || pendingCrypto() > 0, TEST_MS_MAX - clock.now());
      // The clock's own wait for WebCrypto would keep a core busy.
      while (pendingCrypto() > 0) await new Promise((resolve) => realTimeout(resolve, 1));
    } while (time.users > 0);
  } finally {
    restore();
    current = undefined;
  }
}

/** Returns a function that brings the real timers back. */
function replaceTimers(clock) {
  const { setTimeout, setInterval, clearTimeout, clearInterval } = globalThis;
  const { now } = Date;
  const clear = (timer) => timer?.cancel === undefined ? clearTimeout(timer) : timer.cancel();
  Object.assign(globalThis, {
    setTimeout: (fire, delayMs = 0, ...args) => clock.timer(delayMs, () => fire(...args)),
    setInterval: (fire, periodMs) => every(clock, periodMs, fire),
    clearTimeout: clear,
    clearInterval: clear,
  });
  Date.now = () => clock.wallTime();
  return () => {
    Object.assign(globalThis, { setTimeout, setInterval, clearTimeout, clearInterval });
    Date.now = now;
  };
}

export function sleep(delayMs) {
  const { clock } = current;
  return new Promise((resolve) => clock.timer(delayMs, resolve));
}

/** Waits until `condition` holds. Rejects after `limitMs` of virtual time, with an error that names `what`. */
export async function until(what, condition, limitMs = WAIT_MS) {
  const { clock } = current;
  const start = clock.now();
  while (!await condition()) {
    const waitedMs = clock.now() - start;
    if (waitedMs > limitMs) {
      throw new Error(`timed out after ${limitMs} ms of virtual time waiting for: ${what}`);
    }
    await sleep(Math.min(POLL_MS.max, Math.max(POLL_MS.min, Math.floor(waitedMs / 10))));
  }
}
