import { sleep, systemClock } from "../../lib/clock.ts";

/** How many requests a server starts before it yields to the event loop. */
const BURST_MAX = 100;

/**
 * Keeps pipelined HTTP requests from blocking the event loop on Bun. Bun keeps reading from one connection as
 * long as each request is answered immediately, which can last for seconds.
 */
export class RequestBursts {
  #count = 0;
  #nextTurn: Promise<void> | undefined;

  /** Counts a request. Resolves when the request may start. Returns undefined if it may start now. */
  pause(): Promise<void> | undefined {
    // Uses the system's clock, because a simulated clock does not follow the event loop.
    this.#nextTurn ??= sleep(systemClock, 0).then(() => {
      this.#count = 0;
      this.#nextTurn = undefined;
    });
    return ++this.#count > BURST_MAX ? this.#nextTurn : undefined;
  }
}
