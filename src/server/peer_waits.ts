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

  /** Settles like `confirmed`, or resolves when `abandon()` is called. */
  until(confirmed: Promise<void>): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#load.exemptUntil(confirmed);
    this.#waits.set(resolve, confirmed);
    confirmed.then(() => {
      this.#waits.delete(resolve);
      resolve();
    }, reject);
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
