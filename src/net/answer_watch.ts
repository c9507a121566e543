import { type Clock, every } from "../lib/clock.ts";
import { onAbort } from "../lib/on_abort.ts";

/** The limit is counted in this many checks, so that a pause of this process counts as only one. */
const CHECKS = 4;

/** Notices when a server answers none of its pending commands. A long queue is fine while it moves. */
export class AnswerWatch {
  #pending = 0;
  #silentChecks = 0;

  /** Calls `silent` after about `limitMs` without an answer. Watches until `signal` aborts. */
  constructor(clock: Clock, limitMs: number, silent: () => void, signal: AbortSignal) {
    if (signal.aborted) return;
    const checks = every(clock, limitMs / CHECKS, () => {
      if (this.#pending > 0 && this.#silentChecks++ >= CHECKS) silent();
    });
    onAbort(signal, () => checks.cancel());
  }

  async watch<Result>(command: Promise<Result>): Promise<Result> {
    this.#pending++;
    try {
      return await command;
    } finally {
      this.#pending--;
      this.#silentChecks = 0;
    }
  }
}
