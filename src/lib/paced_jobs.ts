import { Deque } from "./deque.ts";
import { NameMap } from "./name_map.ts";

/**
 * Work that is split into steps, usually a generator. Each step yields its cost, and must not throw. The last step
 * may return its cost instead, so that the job does not stay in memory until it is first in the queue again.
 */
export type Job = Iterator<number, number | void>;

/** The part of a `Clock` that is needed here. `PacedJobs` never cancels a timer. */
interface Timers {
  timer(delayMs: number, fire: () => void): unknown;
}

type RunStep = (job: Job) => ReturnType<Job["next"]>;

const nextStep: RunStep = (job) => job.next();

/** The waiting calls of each group. Each call returns its cost. */
interface Groups {
  get(group: unknown): Deque<() => number> | undefined;
  set(group: unknown, calls: Deque<() => number>): void;
  delete(group: unknown): void;
}

/**
 * Spreads long jobs over several turns of the event loop. Each turn runs steps until their costs add up to
 * `turnBudget`. The steps of different jobs alternate, so a long job cannot starve a short one.
 */
export class PacedJobs {
  readonly #clock: Timers;
  readonly #turnBudget: number;
  readonly #runStep: RunStep;
  readonly #jobs = new Deque<Job>();
  readonly #groups: Groups = new Map();
  /** Like `#groups`, for string keys, which clients may choose (channel names). Created on first use. */
  #namedGroups: Groups | undefined;
  #spent = 0;
  /** How much `extend()` has added to the budget of the next turn. */
  #extra = 0;

  /** `runStep` lets `Rests` measure each step. */
  constructor(clock: Timers, turnBudget: number, runStep: RunStep = nextStep) {
    this.#clock = clock;
    this.#turnBudget = turnBudget;
    this.#runStep = runStep;
  }

  /** Runs `job` synchronously as far as this turn's budget allows, and the rest in later turns. */
  run(job: Job): void {
    this.#jobs.pushBack(job);
    this.#work();
  }

  /**
   * Calls `work` in a turn that has budget left, and deducts the `cost` that it returns from that budget. Resolves
   * with its `result`, or rejects if it throws.
   *
   * The calls of one `group` run in order, as the steps of one job. So a group with many calls cannot starve the
   * other groups. By default, each call is a job of its own.
   */
  call<Result>(
    work: () => { readonly result: Result; readonly cost: number },
    group: unknown = {},
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#enqueue(group, () => {
        try {
          const { result, cost } = work();
          resolve(result);
          return cost;
        } catch (thrown) {
          reject(thrown);
          return 0;
        }
      });
    });
  }

  /** Waits for a turn that has budget left, and deducts `cost` from that budget. For `group`, see `call()`. */
  spend(cost: number, group?: unknown): Promise<void> {
    return this.call(() => ({ result: undefined, cost }), group);
  }

  /** How much of the current turn's budget has been used. */
  get spent(): number {
    return this.#spent;
  }

  /** Deducts the cost of finished work from this turn's budget. */
  deduct(cost: number): void {
    if (this.#spent === 0 && cost > 0) this.#clock.timer(0, () => this.#beginTurn());
    this.#spent += cost;
  }

  /** If jobs are waiting, adds `cost` to the budget of the next turn. */
  extend(cost: number): void {
    if (this.#jobs.size > 0) this.#extra += cost;
  }

  #enqueue(group: unknown, call: () => number): void {
    const groups: Groups = typeof group === "string" ? this.#namedGroups ??= new NameMap() : this.#groups;
    const waiting = groups.get(group);
    const calls = waiting ?? new Deque();
    calls.pushBack(call);
    if (waiting !== undefined) return;
    groups.set(group, calls);
    const next = (): IteratorResult<number, number> => {
      const value = calls.popFront()?.() ?? 0;
      const done = calls.size === 0;
      if (done) groups.delete(group);
      return { done, value };
    };
    this.run({ next });
  }

  #work(budget = this.#turnBudget): void {
    while (this.#spent < budget) {
      const job = this.#jobs.popFront();
      if (job === undefined) return;
      const { done, value: cost = 0 } = this.#runStep(job);
      if (!done) this.#jobs.pushBack(job);
      this.deduct(cost);
    }
  }

  #beginTurn(): void {
    const budget = this.#turnBudget + this.#extra;
    this.#spent = this.#extra = 0;
    this.#work(budget);
  }
}
