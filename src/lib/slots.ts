import { Deque } from "./deque.ts";

interface Tasks {
  /** The number of tasks that are running or waiting. */
  count: number;
  readonly waiting: Deque<() => void>;
}

/** A semaphore for each key. At most `runningMax` tasks with the same key run at once, and the rest wait in order. */
export class Slots {
  readonly #runningMax: number;
  readonly #tasks = new Map<string, Tasks>();

  constructor(runningMax: number) {
    this.#runningMax = runningMax;
  }

  async run<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    const tasks = this.#tasks.get(key) ?? { count: 0, waiting: new Deque() };
    this.#tasks.set(key, tasks);
    if (++tasks.count > this.#runningMax) await new Promise<void>((start) => tasks.waiting.pushBack(start));
    try {
      return await task();
    } finally {
      tasks.waiting.popFront()?.();
      if (--tasks.count === 0) this.#tasks.delete(key);
    }
  }
}
