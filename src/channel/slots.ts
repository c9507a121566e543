import { Deque } from "../lib/collections/deque.ts";

interface Tasks {
  /** The number of slots that the running tasks take. */
  taken: number;
  readonly waiting: Deque<PromiseWithResolvers<void> & { readonly slots: number }>;
}

/**
 * A semaphore for each key. The running tasks of one key take at most `slotsMax` slots, and the rest wait in order.
 * If a task fails, the waiting tasks of its key fail with the same error. Otherwise, a long queue for an
 * unresponsive peer would take many timeouts to drain.
 */
export class Slots {
  readonly #slotsMax: number;
  readonly #tasks = new Map<string, Tasks>();

  constructor(slotsMax: number) {
    this.#slotsMax = slotsMax;
  }

  /** Runs `task` when it can take `slots` slots. `slots` must be a whole number from 1 to `slotsMax`. */
  async run<Result>(key: string, slots: number, task: () => Promise<Result>): Promise<Result> {
    const tasks = this.#tasks.get(key) ?? { taken: 0, waiting: new Deque() };
    this.#tasks.set(key, tasks);
    // Awaits in any case, so that this task cannot overtake one that has just been admitted.
    await this.#take(tasks, slots);
    try {
      return await task();
    } catch (thrown) {
      while (tasks.waiting.size > 0) tasks.waiting.popFront()?.reject(thrown);
      throw thrown;
    } finally {
      tasks.taken -= slots;
      this.#admit(tasks);
      if (tasks.taken === 0) this.#tasks.delete(key);
    }
  }

  #take(tasks: Tasks, slots: number): Promise<void> | undefined {
    if (tasks.waiting.size === 0 && tasks.taken + slots <= this.#slotsMax) return void (tasks.taken += slots);
    const turn = { ...Promise.withResolvers<void>(), slots };
    tasks.waiting.pushBack(turn);
    return turn.promise;
  }

  #admit(tasks: Tasks): void {
    for (let next = tasks.waiting.front(); next !== undefined; next = tasks.waiting.front()) {
      if (tasks.taken + next.slots > this.#slotsMax) return;
      tasks.taken += next.slots;
      tasks.waiting.popFront();
      next.resolve();
    }
  }
}
