import type { ByteBudget } from "../../lib/byte_budget.ts";

/** The memory that a short request takes while it waits, in bytes. */
const REQUEST_BYTES = 6_500;
/** The node keeps up to this many copies of a request's payload. */
const COPIES = 3;
/** A granted subscription takes this much less while it only waits for peers. */
const GRANTED_SAVES_BYTES = 3_500;
/** A client may hold this much until the node's account is full. */
const OWN_BYTES = 16 * REQUEST_BYTES;
/** Larger windows may fill this share of the account. The rest is for the clients with few requests. */
const SHARED = 3 / 4;

/**
 * Bounds the pending channel requests of one connection. Pausing the socket would not do, because replies and the
 * credit for streams arrive on it.
 */
export class RequestWindow {
  readonly #account: ByteBudget;
  #bytes = 0;
  /** The functions that end the waits of `until()`. Created on first use. */
  #waits: Set<() => void> | undefined;

  /** `account` holds the requests of all clients of the node. */
  constructor(account: ByteBudget) {
    this.#account = account;
  }

  /** How many granted subscriptions wait for the confirmation of peers. */
  get unconfirmed(): number {
    return this.#waits?.size ?? 0;
  }

  /**
   * Counts a request whose payload has this `length`, or returns false to refuse it. A window may grow only while it
   * holds less than is free, so the greediest clients are refused first. A client's only request is never refused.
   */
  take(length: number): boolean {
    const bytes = bytesOf(length), held = this.#bytes + bytes, account = this.#account;
    const fits = (held <= OWN_BYTES && account.fits(bytes)) ||
      held <= account.bytesMax * SHARED - account.used;
    if (!fits && this.#bytes > 0) return false;
    this.#count(bytes);
    return true;
  }

  /** Must be called when a request that `take()` has counted is answered. */
  give(length: number): void {
    this.#count(-bytesOf(length));
  }

  /** For a counted subscription that was granted. Settles like `confirmed`, or resolves when `abandon()` is called. */
  until(confirmed: Promise<void>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const waits = this.#waits ??= new Set();
    waits.add(resolve);
    this.#count(-GRANTED_SAVES_BYTES);
    const end = (): void => {
      this.#count(waits.delete(resolve) ? GRANTED_SAVES_BYTES : GRANTED_SAVES_BYTES - REQUEST_BYTES);
      resolve(confirmed);
    };
    confirmed.then(end, end);
    return promise;
  }

  /**
   * Ends all waits, because each keeps its closed connection in memory, and a slow peer can take minutes. Their
   * callbacks still count until the peers confirm.
   */
  abandon(): void {
    this.#count(this.unconfirmed * REQUEST_BYTES);
    for (const resolve of this.#waits ?? []) resolve();
    this.#waits?.clear();
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#account.add(bytes);
  }
}

function bytesOf(length: number): number {
  return REQUEST_BYTES + COPIES * length;
}
