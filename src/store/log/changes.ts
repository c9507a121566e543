import { Bell } from "../../lib/bell.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { LogStore } from "./store.ts";

/** Lets one reader wait for the changes of a log. Create it before the first read, and call `end()` afterwards. */
export class Changes {
  readonly end: Unsubscribe;
  readonly #bell: Bell;

  constructor(store: Pick<LogStore, "watch">, name: string, clock: Pick<Clock, "timer">) {
    this.#bell = new Bell(clock);
    this.end = store.watch(name, this.#bell.ring);
  }

  /**
   * Resolves with true if the log may have changed since the last call. Resolves with false when `signal` fires, or
   * after `timeoutMs` milliseconds.
   */
  next(signal?: AbortSignal, timeoutMs?: number): Promise<boolean> {
    return this.#bell.wait(timeoutMs, signal);
  }
}
