import type { Clock } from "../lib/clock.ts";
import { Deque } from "../lib/deque.ts";
import { type Job, PacedJobs } from "../lib/paced_jobs.ts";

/** Like `PacedJobs`, but a job starts only when all earlier jobs have ended. */
export class PacedQueue {
  readonly #paced: PacedJobs;
  /** The jobs that have not ended, oldest first. */
  readonly #jobs = new Deque<Iterable<number>>();

  constructor(clock: Pick<Clock, "timer">, turnBudget: number) {
    this.#paced = new PacedJobs(clock, turnBudget);
  }

  /** Queues `job`, which yields the cost of each step. Resolves with its result, or rejects if it throws. */
  run<Result>(job: Generator<number, Result>): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    function* settle(): Iterable<number> {
      try {
        resolve(yield* job);
      } catch (thrown) {
        reject(thrown);
      }
    }
    this.#jobs.pushBack(settle());
    if (this.#jobs.size === 1) this.#paced.run(this.#runAll());
    return promise;
  }

  *#runAll(): Job {
    for (let job = this.#jobs.front(); job !== undefined; job = this.#jobs.front()) {
      yield* job;
      this.#jobs.popFront();
    }
  }
}
