import type { RequestLoad } from "../channel/request_load.ts";

/**
 * One client's granted subscriptions that wait for the confirmation of peers. A slow peer can take minutes, and a
 * waiting request keeps its whole connection in memory. So the requests stop waiting when the connection ends.
 */
export class PeerWaits {
  readonly #load: RequestLoad;
  /** Maps the function that ends a wait to the confirmation that it waits for. */
  readonly #waits = new Map<() => void, Promise<void>>();

  constructor(load: RequestLoad) {
    this.#load = load;
  }

  /**
   * Whether the client must not enter further channels or change its `info` for now. The links must carry each of
   * these changes. If one client made changes faster than the links carry them, everybody's subscriptions would wait.
   */
  get isFull(): boolean {
    return this.#waits.size >= this.#load.firstShare;
  }

  /** Settles like `confirmed`, or resolves when `abandon()` is called. */
  until(confirmed: Promise<void>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#load.exempt();
    this.#waits.set(resolve, confirmed);
    // Uses one callback for both outcomes, to save memory.
    const end = (): void => {
      this.#load.endExemption();
      this.#waits.delete(resolve);
      resolve(confirmed);
    };
    confirmed.then(end, end);
    return promise;
  }

  /** Ends all waits. They still count as load, because their callbacks stay in memory until the peers confirm. */
  abandon(): void {
    for (const [resolve, confirmed] of this.#waits) {
      this.#load.countUntil(confirmed);
      resolve();
    }
    this.#waits.clear();
  }
}
