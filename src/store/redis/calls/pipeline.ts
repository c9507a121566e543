import type { Clock } from "../../../lib/clock.ts";

/** With so many unanswered calls, further ones would only wait in Redis. Here they take more steps meanwhile. */
const BUSY_CALLS = 16;

/** Lets the calls of all buckets leave for one master together, once a turn. */
export class Pipeline {
  readonly #clock: Pick<Clock, "timer">;
  /** Resolves for the next `#waiting` calls. */
  #turn: PromiseWithResolvers<void> = Promise.withResolvers();
  #waiting = 0;
  #inFlight = 0;
  #isPlanned = false;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  /** Resolves when a call may be sent. `leave()` must follow. */
  enter(): Promise<void> {
    this.#waiting++;
    this.#plan();
    return this.#turn.promise;
  }

  leave(): void {
    this.#inFlight--;
    this.#plan();
  }

  #plan(): void {
    if (this.#isPlanned || this.#waiting === 0 || this.#inFlight >= BUSY_CALLS) return;
    this.#isPlanned = true;
    this.#clock.timer(0, () => {
      this.#isPlanned = false;
      this.#inFlight += this.#waiting;
      this.#waiting = 0;
      this.#turn.resolve();
      this.#turn = Promise.withResolvers();
    });
  }
}
