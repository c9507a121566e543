import type { Clock } from "../../lib/clock.ts";
import type { Shortage } from "./budget.ts";

/**
 * Can take back what an instance has done in one stretch of code, if its handler fails because the storage has refused a
 * write. The failure of an asynchronous handler shows only some microtasks after the refusal. So a refusal puts the turn
 * _in doubt_ until the next timer, and nothing is committed meanwhile.
 */
export class Turn {
  /** The size of what this turn has set. */
  bytes = 0;
  isInDoubt = false;
  isDropped = false;
  /** Set if the latest refusal names a limit that a client should learn of. */
  closingFor: Shortage["closingFor"] | undefined;
  readonly #clock: Pick<Clock, "timer">;
  readonly #resume: () => void;
  /** Oldest first. */
  readonly #reversals: (() => void)[] = [];
  #refusal: Error | undefined;

  /** `resume` is called when a doubt has ended. */
  constructor(clock: Pick<Clock, "timer">, resume: () => void) {
    this.#clock = clock;
    this.#resume = resume;
  }

  /** Must be called with each change. */
  onDrop(reverse: () => void): void {
    this.#reversals.push(reverse);
  }

  /** Makes the changes so far final, unless they are in doubt. */
  keep(): void {
    if (!this.isInDoubt) this.#reversals.length = 0;
  }

  refused(refusal: Error, closingFor?: Shortage["closingFor"]): void {
    this.#refusal = refusal;
    this.closingFor = closingFor;
    if (this.isInDoubt) return;
    this.isInDoubt = true;
    this.#clock.timer(0, () => {
      this.isInDoubt = false;
      this.keep();
      this.#resume();
    });
  }

  /** Whether a handler's failure follows from a refusal. The handler may have wrapped the error. */
  explains(thrown: unknown): boolean {
    return this.isInDoubt || (thrown instanceof Error && thrown === this.#refusal);
  }

  drop(): void {
    this.isDropped = true;
    for (const reverse of this.#reversals.splice(0).reverse()) reverse();
  }
}
