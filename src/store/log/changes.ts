import type { Clock } from "../../lib/clock.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { LogStore } from "./store.ts";

/** Lets one reader wait for the changes of a log. Create it before the first read, and call `end()` afterwards. */
export class Changes {
  readonly end: Unsubscribe;
  readonly #clock: Pick<Clock, "timer">;
  #hasChanged = false;
  #wake: (() => void) | undefined;

  constructor(store: Pick<LogStore, "watch">, name: string, clock: Pick<Clock, "timer">) {
    this.#clock = clock;
    this.end = store.watch(name, () => {
      this.#hasChanged = true;
      this.#wake?.();
    });
  }

  /**
   * Resolves with true if the log may have changed since the last call. Resolves with false when `signal` fires, or
   * after `timeoutMs` milliseconds.
   */
  async next(signal?: AbortSignal, timeoutMs?: number): Promise<boolean> {
    if (!this.#hasChanged && signal?.aborted !== true) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      const timer = timeoutMs === undefined ? undefined : this.#clock.timer(Math.max(timeoutMs, 0), resolve);
      const stopListening = onAbort(signal, resolve);
      await promise;
      timer?.cancel();
      stopListening();
    }
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged && signal?.aborted !== true;
  }
}
