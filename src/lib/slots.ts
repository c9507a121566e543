import { Deque } from "./deque.ts";

interface Tasks {
  running: number;
  readonly waiting: Deque<PromiseWithResolvers<void>>;
}

/**
 * A semaphore for each key. At most `runningMax` tasks with the same key run at once, and the rest wait in order.
 * If a task fails, the waiting tasks of its key fail with the same error. Otherwise, a long queue for an
 * unresponsive peer would take many timeouts to drain.
 */
export class Slots {
  readonly #runningMax: number;
  readonly #tasks = new Map<string, Tasks>();

  constructor(runningMax: number) {
    this.#runningMax = runningMax;
  }

  async run<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    const tasks = this.#tasks.get(key) ?? { running: 0, waiting: new Deque() };
    this.#tasks.set(key, tasks);
    if (tasks.running < this.#runningMax) tasks.running++;
    else {
      const slot = Promise.withResolvers<void>();
      tasks.waiting.pushBack(slot);
      await slot.promise;
    }
    try {
      return await task();
    } catch (thrown) {
      while (tasks.waiting.size > 0) tasks.waiting.popFront()?.reject(thrown);
      throw thrown;
    } finally {
      const next = tasks.waiting.popFront();
      if (next !== undefined) next.resolve();
      else if (--tasks.running === 0) this.#tasks.delete(key);
    }
  }
}
