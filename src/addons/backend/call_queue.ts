import { systemClock } from "../../lib/clock.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";

/**
 * Bounds the calls in flight. The owners of waiting calls take turns, so that one client's flood does not starve the
 * others. The gateway bounds how many calls a client can have waiting.
 */
export class CallQueue {
  readonly #waitMs: number;
  /** The functions that start the waiting calls, by owner. The first owner is next. */
  readonly #waiting = new OrderedNameMap<Set<() => void>>();
  #free: number;

  constructor(concurrency: number, waitMs: number) {
    this.#free = concurrency;
    this.#waitMs = waitMs;
  }

  /** Resolves with true when the call may start; it must then call `leave()`. Resolves with false after `waitMs`. */
  enter(owner: string): Promise<boolean> {
    if (this.#free > 0) return this.#free--, Promise.resolve(true);
    return new Promise((resolve) => {
      const calls = this.#waiting.get(owner) ?? new Set();
      const end = (mayStart: boolean): void => {
        timer.cancel();
        calls.delete(start);
        if (calls.size === 0) this.#waiting.delete(owner);
        resolve(mayStart);
      };
      const start = (): void => end(true), timer = systemClock.timer(this.#waitMs, () => end(false));
      this.#waiting.set(owner, calls.add(start));
    });
  }

  leave(): void {
    const [next] = this.#waiting;
    if (next === undefined) return void this.#free++;
    const [owner, calls] = next, [start] = calls;
    this.#waiting.delete(owner);
    this.#waiting.set(owner, calls);
    start?.();
  }
}
