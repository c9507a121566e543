import type { Clock } from "../../lib/clock.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { Shortage } from "./budget.ts";

interface Reversal {
  readonly reverse: () => void;
  /** False for what stays if its handler fails, such as the number of its message. */
  readonly isHandlers: boolean;
  /** What was changed, if other code could build on it. */
  readonly subject: string | undefined;
}

/** What an asynchronous handler has changed before its first `await`, or before it has failed. */
interface Doubt {
  readonly reversals: readonly Reversal[];
  /** Whether other code has used one of their subjects since. */
  isBuiltOn: boolean;
}

interface TurnEvents {
  /** Called when work that had to wait has run. */
  freed(): void;
  /** Called when a handler has failed, and cannot be undone alone. */
  entangled(): void;
}

/**
 * Runs an instance's handlers one after the other, and takes back what has failed. There are two ways back:
 *
 * - A handler that fails before its first `await` is _undone_ in place, and the instance goes on.
 * - After a refused write, the whole _turn_ is _dropped_: all that was done since a handler began, or since the code
 *   last yielded. The instance must then end, because the actor's fields still have it.
 *
 * Neither failure shows at once in an asynchronous handler. Until it would have, no other handler begins, and nothing is
 * committed.
 */
export class Turn {
  /** Whether the synchronous part of a handler runs. */
  isInside = false;
  isDropped = false;
  /** Set if the latest refusal names a limit that a client should learn of. */
  closingFor: Shortage["closingFor"] | undefined;
  readonly #clock: Pick<Clock, "timer">;
  readonly #events: TurnEvents;
  /** Oldest first. */
  #reversals: Reversal[] = [];
  #waiting: (() => void)[] = [];
  #isWorking = false;
  #doubt: Doubt | undefined;
  #refusal: Error | undefined;
  /** True from a refusal until the next timer. By then, it has passed through all promises that it rejects. */
  #isAfterRefusal = false;

  constructor(clock: Pick<Clock, "timer">, events: TurnEvents) {
    this.#clock = clock;
    this.#events = events;
  }

  /** Whether no change can be taken back any more, and no work waits. */
  get isFree(): boolean {
    return !this.#isBlocked && this.#waiting.length === 0;
  }

  get #isBlocked(): boolean {
    return this.#isWorking || this.#doubt !== undefined || this.#isAfterRefusal;
  }

  // --- One after the other ---

  /** Runs `work`, which may call one handler, at once if the turn is free. Otherwise returns a promise. */
  next<Result>(work: () => Result): Result | Promise<Result> {
    if (!this.isFree) {
      return new Promise((resolve, reject) =>
        this.#waiting.push(() => {
          try {
            resolve(work());
          } catch (thrown) {
            reject(thrown);
          }
        })
      );
    }
    try {
      return this.#run(work);
    } finally {
      this.#runWaiting();
    }
  }

  /** Like `next()`, but never in the middle of the application's code. `work` must not throw. */
  later(work: () => void): void {
    if (this.isFree) queueMicrotask(() => this.#goOn());
    this.#waiting.push(work);
  }

  #run<Result>(work: () => Result): Result {
    this.keep();
    this.#isWorking = true;
    try {
      return work();
    } finally {
      this.#isWorking = false;
      this.keep();
    }
  }

  #runWaiting(): void {
    while (this.#waiting.length > 0 && !this.#isBlocked) this.#run(this.#waiting.shift() as () => void);
  }

  #goOn(): void {
    this.#runWaiting();
    if (this.isFree) this.#events.freed();
  }

  // --- Undoing a handler ---

  /** Calls the application's code, and undoes its changes if it fails before its first `await`. Only within `next()`. */
  attempt<Result>(code: () => Result): Result {
    const wasInside = this.isInside;
    const start = this.#reversals.length;
    this.isInside = true;
    try {
      const result = code();
      if (isPromise(result) && this.#doubt === undefined) this.#undoIfRejected(result, this.#since(start));
      return result;
    } catch (thrown) {
      this.#undo(this.#since(start));
      throw thrown;
    } finally {
      this.isInside = wasInside;
    }
  }

  #since(start: number): Reversal[] {
    return this.#reversals.slice(start).filter(({ isHandlers }) => isHandlers);
  }

  /** The listener of a promise that is rejected already runs before any microtask that is queued after it. */
  #undoIfRejected(result: Promise<unknown>, reversals: readonly Reversal[]): void {
    if (reversals.length === 0) return;
    const doubt = this.#doubt = { reversals, isBuiltOn: false };
    result.catch(() => {
      if (this.#doubt !== doubt || this.isDropped) return;
      if (doubt.isBuiltOn) this.#events.entangled();
      else this.#undo(reversals);
    });
    void Promise.resolve().then(() => {
      this.#doubt = undefined;
      this.#goOn();
    });
  }

  #undo(reversals: readonly Reversal[]): void {
    const undone = new Set(reversals);
    this.#reversals = this.#reversals.filter((each) => !undone.has(each));
    for (const { reverse } of reversals.toReversed()) reverse();
  }

  /** Must be called with each change by the application. */
  onUndo(reverse: () => void, subject?: string): void {
    if (subject !== undefined) this.uses(subject);
    this.#reversals.push({ reverse, isHandlers: true, subject });
  }

  /** Must be called when the application reads something. Without a subject, it reads all. */
  uses(subject?: string): void {
    const doubt = this.#doubt;
    if (doubt === undefined) return;
    doubt.isBuiltOn ||= doubt.reversals.some((each) =>
      each.subject !== undefined && each.subject === (subject ?? each.subject)
    );
  }

  // --- Dropping a turn ---

  /** Must be called with each change that only `drop()` takes back. */
  onDrop(reverse: () => void): void {
    this.#reversals.push({ reverse, isHandlers: false, subject: undefined });
  }

  /** Makes the changes so far final, unless a failure may still show. */
  keep(): void {
    if (!this.#isBlocked) this.#reversals.length = 0;
  }

  refused(refusal: Error, closingFor?: Shortage["closingFor"]): void {
    this.#refusal = refusal;
    this.closingFor = closingFor;
    if (this.#isAfterRefusal) return;
    this.#isAfterRefusal = true;
    this.#clock.timer(0, () => {
      this.#isAfterRefusal = false;
      this.#goOn();
    });
  }

  /** Whether a handler's failure follows from a refusal. The handler may have wrapped the error. */
  explains(thrown: unknown): boolean {
    return this.#isAfterRefusal || (thrown instanceof Error && thrown === this.#refusal);
  }

  drop(): void {
    this.isDropped = true;
    for (const { reverse } of this.#reversals.splice(0).reverse()) reverse();
  }
}
