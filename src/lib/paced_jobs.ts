import type { Clock } from "./clock.ts";
import { Deque } from "./deque.ts";

/**
 * Work that is split into steps, usually a generator. Each step yields its cost, and must not throw. The last step
 * may return its cost instead, so that the job does not stay in memory until it is first in the queue again.
 */
export type Job = Iterator<number, number | void>;

/**
 * Spreads long jobs over several turns of the event loop. Each turn runs steps until their costs add up to
 * `turnBudget`. The steps of different jobs alternate, so a long job cannot starve a short one.
 */
export class PacedJobs {
  readonly #clock: Pick<Clock, "timer">;
  readonly #turnBudget: number;
  readonly #jobs = new Deque<Job>();
  /** The cost of the steps in the current turn. */
  #spent = 0;
  /** How much `extend()` has added to the budget of the next turn. */
  #extra = 0;

  constructor(clock: Pick<Clock, "timer">, turnBudget: number) {
    this.#clock = clock;
    this.#turnBudget = turnBudget;
  }

  /** Runs `job` synchronously as far as this turn's budget allows, and the rest in later turns. */
  run(job: Job): void {
    this.#jobs.pushBack(job);
    this.#work();
  }

  /**
   * Calls `work` in a turn that has budget left, and deducts the `cost` that it returns from that budget. Resolves
   * with its `result`, or rejects if it throws.
   */
  call<Result>(work: () => { readonly result: Result; readonly cost: number }): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const next = (): IteratorReturnResult<number> => {
      try {
        const { result, cost } = work();
        resolve(result);
        return { done: true, value: cost };
      } catch (thrown) {
        reject(thrown);
        return { done: true, value: 0 };
      }
    };
    this.run({ next });
    return promise;
  }

  /** Waits for a turn that has budget left, and deducts `cost` from that budget. */
  spend(cost: number): Promise<void> {
    return this.call(() => ({ result: undefined, cost }));
  }

  /** If jobs are waiting, adds `cost` to the budget of the next turn. */
  extend(cost: number): void {
    if (this.#jobs.size > 0) this.#extra += cost;
  }

  #work(budget = this.#turnBudget): void {
    while (this.#spent < budget) {
      const job = this.#jobs.popFront();
      if (job === undefined) return;
      const { done, value: cost = 0 } = job.next();
      if (!done) this.#jobs.pushBack(job);
      if (this.#spent === 0 && cost > 0) this.#clock.timer(0, () => this.#beginTurn());
      this.#spent += cost;
    }
  }

  #beginTurn(): void {
    const budget = this.#turnBudget + this.#extra;
    this.#spent = this.#extra = 0;
    this.#work(budget);
  }
}
