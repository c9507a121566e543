/**
 * A source of time. Code that waits or measures time takes a Clock, so that tests can run it in virtual time.
 */
export interface Clock {
  /**
   * Returns the monotonic time in milliseconds since an arbitrary origin. The result can have a fraction.
   */
  now(): number;
  /** Returns the milliseconds since the Unix epoch. This time jumps when the system's clock is changed. */
  wallTime(): number;
  /**
   * Calls `fire` once, after `delayMs` milliseconds. With 0, `fire` runs in a later turn of the event loop.
   */
  timer(delayMs: number, fire: () => void): Timer;
}

/** A call that was scheduled with `Clock.timer`. */
export interface Timer {
  /** Prevents the scheduled call. Does nothing when the timer has already fired or been cancelled. */
  cancel(): void;
  /** Lets the process end although this timer is pending. Clocks that keep no process alive need not have it. */
  unref?(): void;
}

type Immediates = Pick<typeof globalThis, "setImmediate" | "clearImmediate">;

/**
 * The runtime's own functions, which the fake timers of a test do not replace. A fake may drop its callback, and then
 * the turn would never end for any node of the process. Browsers have none.
 */
const { setImmediate, clearImmediate }: Partial<Immediates> =
  (globalThis as { process?: { getBuiltinModule?(id: string): Immediates | undefined } }).process
    ?.getBuiltinModule?.("node:timers") ?? globalThis;

const STEP_MS = 60_000;

/** The clock of the runtime. */
export const systemClock: Clock = {
  now: () => performance.now(),
  wallTime: () => Date.now(),
  timer(delayMs, fire) {
    // `setTimeout(0)` waits one or two milliseconds, but `setImmediate` only waits for pending I/O.
    if (delayMs === 0 && setImmediate !== undefined) {
      const id = setImmediate(fire);
      return { cancel: () => clearImmediate?.(id) };
    }
    if (delayMs > STEP_MS && delayMs % STEP_MS > 0) return longTimer(delayMs, fire);
    const id = setTimeout(fire, delayMs);
    // In browsers and workers, `id` is a number.
    return { cancel: () => clearTimeout(id), unref: () => void id.unref?.() };
  },
};

/**
 * Waits for the whole minutes first, and then for the rest. Deno keeps an object for each distinct delay until that has
 * passed, even if the timer is cancelled. So does Node for a timer without a ref.
 */
function longTimer(delayMs: number, fire: () => void): Timer {
  const restMs = delayMs % STEP_MS;
  let hasRef = true;
  let timer = systemClock.timer(delayMs - restMs, () => {
    timer = systemClock.timer(restMs, fire);
    if (!hasRef) timer.unref?.();
  });
  return { cancel: () => timer.cancel(), unref: () => (hasRef = false, timer.unref?.()) };
}

/**
 * Calls `fire` every `periodMs` milliseconds until cancelled. Each period starts when the previous call of
 * `fire` has returned.
 */
export function every(clock: Pick<Clock, "timer">, periodMs: number, fire: () => void): Timer {
  let timer = clock.timer(periodMs, tick);
  let cancelled = false;
  function tick(): void {
    fire();
    if (!cancelled) timer = clock.timer(periodMs, tick);
  }
  return {
    cancel() {
      cancelled = true;
      timer.cancel();
    },
  };
}

/**
 * Like `every`, but fires at multiples of `periodMs`, so that the chores of an idle process wake it together. The
 * first call comes within one period.
 */
export function everyInStep(clock: Clock, periodMs: number, fire: () => void): Timer {
  return every({ timer: (_, tick) => clock.timer(untilStep(clock.now(), periodMs), tick) }, periodMs, fire);
}

/** Returns the ms until the next multiple of `periodMs`. Skips one that is so near that a timer has just fired for it. */
export function untilStep(now: number, periodMs: number): number {
  const delayMs = periodMs - now % periodMs;
  return Math.ceil(delayMs > periodMs / 100 ? delayMs : delayMs + periodMs);
}

/** Resolves after `delayMs` milliseconds. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.timer(delayMs, resolve));
}
