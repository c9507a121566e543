import { type Clock, sleep } from "./clock.ts";

/** How long a loop of sends may block the event loop before it has to pause, in ms. */
const BUSY_MS_MAX = 20;
/** With 0 ms, Deno would rarely check its sockets: see `serverClock`. */
const PAUSE_MS = 1;
/** The minimum time between two checks, in ms. A check may set a timer, which is too costly for every send. */
const CHECK_INTERVAL_MS = 2;

/**
 * Makes an application's loop of awaited sends yield to the event loop. A send that involves no other node can
 * finish without waiting for I/O. A long loop of such sends would block the node until its peers declare it down.
 */
export class LoopPauses {
  readonly #clock: Clock;
  #checkedAt = -Infinity;
  /** The time of the first check in the current turn of the event loop. */
  #busySince: number | undefined;
  #pause: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Must be called after a send. If this returns a promise, the send must wait for it before resolving.
   * All sends share the pause, so that concurrent loops stop together.
   */
  afterSend(): Promise<void> | undefined {
    const now = this.#clock.now();
    if (now - this.#checkedAt >= CHECK_INTERVAL_MS) this.#check(now);
    return this.#pause;
  }

  /** Starts a pause, unless one is in progress. */
  pause(): void {
    this.#pause ??= sleep(this.#clock, PAUSE_MS).then(() => this.#pause = undefined);
  }

  #check(now: number): void {
    this.#checkedAt = now;
    if (this.#busySince === undefined) {
      this.#busySince = now;
      this.#clock.timer(0, () => this.#busySince = undefined);
    } else if (now - this.#busySince >= BUSY_MS_MAX) this.pause();
  }
}
