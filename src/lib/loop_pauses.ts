import { type Clock, sleep } from "./clock.ts";
import { BUSY_MS_MAX, NEEDS_IDLE_TIME, TurnPauses } from "./server_clock.ts";

/** The minimum time between two checks, in ms. A check may set a timer, which is too costly for every send. */
const CHECK_INTERVAL_MS = 2;
/** The length of a pause, in ms. A timer of 0 ms would not let the event loop become idle. */
const PAUSE_MS = 1;

/**
 * Makes an application's loop of awaited sends yield to the event loop. A send that involves no other node can
 * finish without waiting for I/O. A long loop of such sends would block the node until its peers declare it down.
 */
export class LoopPauses {
  readonly #clock: Clock;
  readonly #turnPauses: TurnPauses;
  #checkedAt = -Infinity;
  #hasCheckedInTurn = false;
  /** The time from the first to the latest check of this turn. With `NEEDS_IDLE_TIME`, turns add up until a pause. */
  #busyMs = 0;
  #pause: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#turnPauses = new TurnPauses(clock);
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

  /** Passes on the result or error of `call`, after a pause if one is due. */
  after<Result>(call: Promise<Result>): Promise<Result> {
    return call.finally(() => this.afterSend());
  }

  /** Starts a pause, unless one is in progress. */
  pause(): void {
    this.#pause ??= Promise.all([
      // Starts the timer in the next turn of the event loop. It could otherwise expire while this turn is still running.
      sleep(this.#clock, 0).then(() => sleep(this.#clock, PAUSE_MS)),
      this.#turnPauses.pauseIfDue(),
    ]).then(() => {
      this.#pause = undefined;
      this.#busyMs = 0;
    });
  }

  #check(now: number): void {
    if (this.#hasCheckedInTurn) this.#busyMs += now - this.#checkedAt;
    else {
      if (!NEEDS_IDLE_TIME) this.#busyMs = 0;
      this.#hasCheckedInTurn = true;
      this.#clock.timer(0, () => this.#hasCheckedInTurn = false);
    }
    this.#checkedAt = now;
    if (this.#busyMs >= BUSY_MS_MAX) this.pause();
  }
}
