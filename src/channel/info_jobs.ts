import type { Clock } from "../lib/clock.ts";
import { PacedJobs } from "../lib/paced_jobs.ts";

/** How long the node may spend on checking `info` in one turn. Refusing 60,000 properties takes about 14 ms. */
const TURN_INFO_MS = 10;
/** The limit of `#extraMs`. Other work can seem to take minutes if the process was suspended. */
const EXTRA_MS_MAX = 1_000;

/**
 * Paces the checks of the `info` that `authorize` returns.
 *
 * An oversized `info` stays in memory until it is refused, so the refusals must keep up with an `authorize` that
 * loads a new one for each answer. Loading an object takes longer than refusing it. So refusals may exceed the turn's
 * budget by as much time as the node has spent on other work while they waited.
 */
export class InfoJobs extends PacedJobs {
  readonly #clock: Clock;
  #lastCheckEndedAt = -Infinity;
  /** How much longer refusals may take before they count towards the turn's budget. */
  #extraMs = 0;

  constructor(clock: Clock) {
    super(clock, TURN_INFO_MS);
    this.#clock = clock;
  }

  /**
   * Calls `encode` in a turn that has budget left, and resolves with its result or its error. A successful call costs
   * `costMs`. For `group`, see `call()`.
   */
  check<Result>(encode: () => Result, costMs: number, group: unknown): Promise<Result | { error: unknown }> {
    const queuedAt = this.#clock.now();
    return this.call<Result | { error: unknown }>(() => {
      const startedAt = this.#clock.now();
      const otherWorkMs = startedAt - Math.max(queuedAt, this.#lastCheckEndedAt);
      this.#extraMs = Math.min(Math.max(this.#extraMs, otherWorkMs), EXTRA_MS_MAX);
      try {
        return { result: encode(), cost: costMs };
      } catch (error) {
        const ms = this.#clock.now() - startedAt;
        const cost = Math.max(ms - this.#extraMs, costMs);
        this.#extraMs = Math.max(this.#extraMs - ms, 0);
        return { result: { error }, cost };
      } finally {
        this.#lastCheckEndedAt = this.#clock.now();
      }
    }, group);
  }
}
