import type { Clock } from "../../../lib/clock.ts";
import { ANSWER_WAIT_MS, type KnownOrder } from "./contract.ts";

/** The maximum number of orders in one request. */
const BATCH_ORDERS_MAX = 500;
export const BATCHES_IN_FLIGHT_MAX = 16;
/** The maximum number of orders that may wait for one peer. */
export const WAITING_ORDERS_MAX = 100_000;

/** A peer's answer to a batch. */
export interface Receipt {
  /** For each order, how many connections it has closed or removed there. */
  readonly counts: readonly number[];
  /** See `Hosts.unreached`. */
  readonly unreached: readonly string[];
}

interface Batch {
  readonly orders: KnownOrder[];
  readonly receipt: Promise<Receipt | undefined>;
}

/** Takes orders to the peer of one session. A batch collects them for a microtask, or until it may be sent. */
export class Courier {
  readonly #clock: Pick<Clock, "now">;
  readonly #deliver: (orders: readonly KnownOrder[]) => Promise<Receipt>;
  /** The last batch. Further orders can join it until it is sent. */
  #open: Batch | undefined;
  /** Those of the latest batches, oldest first. */
  readonly #receipts: Promise<unknown>[] = Array.from(
    { length: BATCHES_IN_FLIGHT_MAX },
    () => Promise.resolve(),
  );
  /** When each unanswered batch was begun, oldest first. */
  readonly #unanswered = new Map<readonly KnownOrder[], number>();
  #waiting = 0;

  /** A batch is not repeated. If its session has ended, the peer gets the orders in the next one. */
  constructor(clock: Pick<Clock, "now">, deliver: (orders: readonly KnownOrder[]) => Promise<Receipt>) {
    this.#clock = clock;
    this.#deliver = deliver;
  }

  get isFull(): boolean {
    return this.#waiting >= WAITING_ORDERS_MAX;
  }

  /** Whether the peer has let a call wait in vain, and still has not answered. */
  get isOverdue(): boolean {
    const [oldest = Infinity] = this.#unanswered.values();
    return this.#clock.now() - oldest >= ANSWER_WAIT_MS;
  }

  /** Resolves with the peer's answer for this order, or with undefined if there is none. */
  send(known: KnownOrder): Promise<{ count: number; unreached: readonly string[] } | undefined> {
    if (this.#open === undefined || this.#open.orders.length === BATCH_ORDERS_MAX) this.#open = this.#next();
    const index = this.#open.orders.push(known) - 1;
    this.#waiting++;
    return this.#open.receipt.then((got) =>
      got && { count: got.counts[index] ?? 0, unreached: got.unreached }
    );
  }

  #next(): Batch {
    const orders: KnownOrder[] = [];
    this.#unanswered.set(orders, this.#clock.now());
    const receipt = Promise.resolve(this.#receipts.shift()).then(() => {
      if (this.#open?.orders === orders) this.#open = undefined;
      return this.#deliver(orders).catch(() => undefined).finally(() => {
        this.#waiting -= orders.length;
        this.#unanswered.delete(orders);
      });
    });
    this.#receipts.push(receipt);
    return { orders, receipt };
  }
}
