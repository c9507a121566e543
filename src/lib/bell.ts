import type { Clock } from "./clock.ts";
import { onAbort } from "./on_abort.ts";

/** Lets one loop sleep until there is work. A ring while the loop is busy ends its next wait at once. */
export class Bell {
  readonly #clock: Pick<Clock, "timer">;
  #hasRung = false;
  #wake: (() => void) | undefined;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  readonly ring = (): void => {
    this.#hasRung = true;
    this.#wake?.();
  };

  /** Resolves with true after a ring. Resolves with false after `timeoutMs` milliseconds, or when `signal` fires. */
  async wait(timeoutMs: number = Infinity, signal?: AbortSignal): Promise<boolean> {
    if (!this.#hasRung && signal?.aborted !== true) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = timeoutMs === Infinity ? undefined : this.#clock.timer(Math.max(timeoutMs, 0), resolve);
      const stopListening = onAbort(signal, resolve);
      this.#wake = resolve;
      await promise;
      timer?.cancel();
      stopListening();
    }
    const hasRung = this.#hasRung;
    this.#hasRung = false;
    return hasRung && signal?.aborted !== true;
  }
}
