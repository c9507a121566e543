import { Deque } from "../../lib/collections/deque.ts";

/**
 * Handles the messages of one client in order, with limited concurrency. A handler that returns a promise
 * counts as running until the promise settles. If a handler fails, all waiting and later messages are dropped,
 * and their `take()` calls resolve.
 */
export class Turns {
  readonly #concurrency: number;
  readonly #waiting = new Deque<(isDropped: boolean) => void>();
  readonly #running = new Set<Promise<unknown>>();
  #hasFailed = false;

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
  }

  /**
   * Calls `handle` when it is the message's turn. Returns undefined if the message is dropped at once, or if
   * `handle` ran at once and returned no promise. Otherwise, returns a promise that settles when the message is handled.
   */
  take(handle: () => unknown): Promise<void> | undefined {
    if (this.#hasFailed) return undefined;
    if (this.#running.size < this.#concurrency) return this.#run(handle);
    return new Promise((resolve, reject) =>
      this.#waiting.pushBack((isDropped) => {
        try {
          resolve(isDropped ? undefined : this.#run(handle));
        } catch (thrown) {
          reject(thrown);
        }
      })
    );
  }

  /** Resolves when all earlier messages are handled or dropped. */
  async fence(): Promise<void> {
    let earlier: Promise<unknown>[] = [];
    await this.take(() => void (earlier = [...this.#running]));
    await Promise.allSettled(earlier);
  }

  #drop(): void {
    this.#hasFailed = true;
    while (this.#waiting.size > 0) this.#waiting.popFront()?.(true);
  }

  #run(handle: () => unknown): Promise<void> | undefined {
    try {
      const returned = handle();
      return isThenable(returned) ? this.#settled(returned) : undefined;
    } catch (thrown) {
      this.#drop();
      throw thrown;
    }
  }

  async #settled(returned: PromiseLike<unknown>): Promise<void> {
    // A promise of its own, because handlers may return the same one.
    const running = Promise.resolve(returned).then();
    this.#running.add(running);
    try {
      await running;
    } catch (thrown) {
      this.#drop();
      throw thrown;
    } finally {
      this.#running.delete(running);
      while (this.#running.size < this.#concurrency && this.#waiting.size > 0) {
        this.#waiting.popFront()?.(false);
      }
    }
  }
}

/**
 * Whether `value` has a `then` method. Some database clients return such objects instead of real promises.
 */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
