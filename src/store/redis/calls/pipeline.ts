import type { Clock } from "../../../lib/clock.ts";

/** With so many unanswered calls, further ones would only wait in Redis. Here they take more steps meanwhile. */
const BUSY_CALLS = 16;

/** Lets the calls of all buckets leave for one master together, once a turn. node-redis joins them in its writes. */
export class Pipeline {
  readonly #clock: Pick<Clock, "timer">;
  readonly #waiting: (() => void)[] = [];
  #inFlight = 0;
  #isPlanned = false;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  /** Resolves when a call may be sent. `leave()` must follow. */
  enter(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#plan();
    });
  }

  leave(): void {
    this.#inFlight--;
    this.#plan();
  }

  #plan(): void {
    if (this.#isPlanned || this.#waiting.length === 0 || this.#inFlight >= BUSY_CALLS) return;
    this.#isPlanned = true;
    this.#clock.timer(0, () => {
      const calls = this.#waiting.splice(0);
      this.#isPlanned = false;
      this.#inFlight += calls.length;
      for (const send of calls) send();
    });
  }
}
