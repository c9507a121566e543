import type { Clock } from "../../../lib/clock.ts";

/** With so many unanswered calls, further ones would only wait in Redis. Here they take more steps meanwhile. */
const BUSY_CALLS = 16;

/** The queue of one master. It lets the calls of all buckets leave together, once a turn. */
export class Pipeline {
  readonly #clock: Pick<Clock, "timer">;
  #waiting: (() => void)[] = [];
  #inFlight = 0;
  #isPlanned = false;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  /** Calls `send` when a call may be sent. `leave()` must follow. */
  enter(send: () => void): void {
    this.#waiting.push(send);
    this.#plan();
  }

  leave(): void {
    this.#inFlight--;
    this.#plan();
  }

  #plan(): void {
    if (this.#isPlanned || this.#waiting.length === 0 || this.#inFlight >= BUSY_CALLS) return;
    this.#isPlanned = true;
    this.#clock.timer(0, () => {
      const leaving = this.#waiting;
      this.#isPlanned = false;
      this.#waiting = [];
      this.#inFlight += leaving.length;
      for (const send of leaving) send();
    });
  }
}
