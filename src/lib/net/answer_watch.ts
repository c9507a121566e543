import { type Clock, every, type Timer } from "../clock.ts";
import { onAbort } from "../on_abort.ts";

/** The limit is counted in this many checks, so that a pause of this process counts as only one. */
const CHECKS = 4;

/** Notices when a server answers none of its pending commands. A long queue is fine while it moves. */
export class AnswerWatch {
  readonly #startChecks: () => Timer | undefined;
  /** Runs only while commands are pending. */
  #checks: Timer | undefined;
  #pending = 0;
  #silentChecks = 0;

  /** Calls `silent` after about `limitMs` without an answer. Watches until `signal` aborts. */
  constructor(clock: Clock, limitMs: number, silent: () => void, signal: AbortSignal) {
    const check = (): void => {
      if (this.#silentChecks++ >= CHECKS) silent();
    };
    this.#startChecks = () => signal.aborted ? undefined : every(clock, limitMs / CHECKS, check);
    onAbort(signal, () => this.#checks?.cancel());
  }

  async watch<Result>(command: Promise<Result>): Promise<Result> {
    if (this.#pending++ === 0) {
      this.#checks = this.#startChecks();
      // Unlike after an answer, a whole period passes until the first check.
      this.#silentChecks = 1;
    }
    try {
      return await command;
    } finally {
      if (--this.#pending === 0) this.#checks?.cancel();
      this.#silentChecks = 0;
    }
  }
}
