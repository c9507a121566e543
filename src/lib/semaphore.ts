import { Deque } from "./collections/deque.ts";

type Turn = PromiseWithResolvers<void> & { readonly slots: number };

/** Lets running tasks take at most `slotsMax` slots. The rest wait in order. */
export class Semaphore {
  readonly #slotsMax: number;
  #taken = 0;
  /** Created on first use, to save memory. */
  #waiting: Deque<Turn> | undefined;

  constructor(slotsMax: number) {
    this.#slotsMax = slotsMax;
  }

  get isIdle(): boolean {
    return this.#taken === 0;
  }

  /** Takes the slots if that needs no waiting. `slots` must be a whole number from 1 to `slotsMax`. */
  tryTake(slots: number): boolean {
    if ((this.#waiting?.size ?? 0) > 0 || this.#taken + slots > this.#slotsMax) return false;
    this.#taken += slots;
    return true;
  }

  /** Must be awaited in any case, so that the task cannot overtake one that has just been admitted. */
  take(slots: number): Promise<void> | undefined {
    if (this.tryTake(slots)) return undefined;
    const turn = { ...Promise.withResolvers<void>(), slots };
    (this.#waiting ??= new Deque()).pushBack(turn);
    return turn.promise;
  }

  give(slots: number): void {
    this.#taken -= slots;
    for (let next = this.#waiting?.front(); next !== undefined; next = this.#waiting?.front()) {
      if (this.#taken + next.slots > this.#slotsMax) return;
      this.#taken += next.slots;
      this.#waiting?.popFront();
      next.resolve();
    }
  }

  rejectWaiting(thrown: unknown): void {
    while ((this.#waiting?.size ?? 0) > 0) this.#waiting?.popFront()?.reject(thrown);
  }
}

/**
 * A semaphore for each key. If a task fails, the waiting tasks of its key fail with the same error. Otherwise, a long
 * queue for an unresponsive peer would take many timeouts to drain.
 */
export class Slots {
  readonly #slotsMax: number;
  readonly #semaphores = new Map<string, Semaphore>();

  constructor(slotsMax: number) {
    this.#slotsMax = slotsMax;
  }

  /** Runs `task` when it can take `slots` slots. */
  async run<Result>(key: string, slots: number, task: () => Promise<Result>): Promise<Result> {
    const semaphore = this.#semaphores.get(key) ?? new Semaphore(this.#slotsMax);
    this.#semaphores.set(key, semaphore);
    await semaphore.take(slots);
    try {
      return await task();
    } catch (thrown) {
      semaphore.rejectWaiting(thrown);
      throw thrown;
    } finally {
      semaphore.give(slots);
      if (semaphore.isIdle) this.#semaphores.delete(key);
    }
  }
}
