import type { Clock } from "../../lib/clock.ts";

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

  /** Resolves after a ring, or after `timeoutMs` milliseconds. */
  async wait(timeoutMs: number = Infinity): Promise<void> {
    if (!this.#hasRung) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = timeoutMs === Infinity ? undefined : this.#clock.timer(timeoutMs, resolve);
      this.#wake = resolve;
      await promise;
      timer?.cancel();
    }
    this.#hasRung = false;
  }
}
