import { Deque } from "../../lib/collections/deque.ts";
import { isPromise } from "../../lib/is_promise.ts";

/**
 * Collects the results of concurrent tasks and passes them on in the order in which the tasks were pushed. A
 * result that is available at once is passed on synchronously if no earlier task is pending.
 */
export class InOrder<Result> {
  readonly #handOn: (result: Result) => void;
  readonly #waiting = new Deque<{ settled: boolean; result: Result | undefined }>();

  #idle: (() => void)[] = [];

  /** `handOn` is called with each result. Promises that are passed to `push()` must never reject. */
  constructor(handOn: (result: Result) => void) {
    this.#handOn = handOn;
  }

  /** Resolves when no task is pending. */
  idle(): Promise<void> {
    return this.#waiting.size === 0 ? Promise.resolve() : new Promise((resolve) => this.#idle.push(resolve));
  }

  push(work: Result | Promise<Result>): void {
    if (!isPromise(work)) {
      if (this.#waiting.size === 0) this.#handOn(work);
      else this.#waiting.pushBack({ settled: true, result: work });
      return;
    }
    const place: { settled: boolean; result: Result | undefined } = { settled: false, result: undefined };
    this.#waiting.pushBack(place);
    void work.then((result) => {
      place.settled = true;
      place.result = result;
      while (this.#waiting.front()?.settled === true) {
        this.#handOn((this.#waiting.popFront() as { result: Result }).result);
      }
      if (this.#waiting.size === 0) { for (const resolve of this.#idle.splice(0)) resolve(); }
    });
  }
}
