import { type Clock, sleep } from "../lib/clock.ts";

/** How long a loop of sends may block the event loop before it has to pause, in ms. */
const BUSY_MS_MAX = 20;
/** With 0 ms, Deno would rarely check its sockets: see `serverClock`. */
const PAUSE_MS = 1;
/** The clock is read only once for this many messages, to keep single sends cheap. */
const MESSAGES_PER_CHECK = 64;

/**
 * Makes an application's loop of awaited sends yield to the event loop. A send that involves no other node can
 * finish without waiting for I/O. A long loop of such sends would block the node until its peers declare it down.
 */
export class LoopPauses {
  readonly #clock: Clock;
  #uncheckedMessages = 0;
  /** The time of the first check in the current turn of the event loop. */
  #busySince: number | undefined;
  #pause: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Counts a finished send. If this returns a promise, the send must wait for it before resolving. All sends share
   * the pause, so that concurrent loops stop together.
   */
  afterSend(messages: number): Promise<void> | undefined {
    this.#uncheckedMessages += Math.max(messages, 1);
    if (this.#uncheckedMessages >= MESSAGES_PER_CHECK) this.#check();
    return this.#pause;
  }

  /** Starts a pause, unless one is in progress. */
  pause(): void {
    this.#pause ??= sleep(this.#clock, PAUSE_MS).then(() => this.#pause = undefined);
  }

  #check(): void {
    this.#uncheckedMessages = 0;
    const now = this.#clock.now();
    if (this.#busySince === undefined) {
      this.#busySince = now;
      this.#clock.timer(0, () => this.#busySince = undefined);
    } else if (now - this.#busySince >= BUSY_MS_MAX) this.pause();
  }
}
