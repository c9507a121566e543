import { CLOSE } from "../net/close_codes.ts";
import { Deque } from "../lib/collections/deque.ts";

/** The maximum number of closes that a node remembers. */
const CLOSES_MAX = 10_000;

export interface Close {
  readonly code: number;
  readonly reason: string;
}

/** The SDK reconnects after this code, so `authenticate` decides again. */
const RETRY: Close = { code: CLOSE.internal, reason: "the handshake took too long; connect again" };

/**
 * Remembers the latest `User.close()` calls that reached this node, so that the node can refuse handshakes
 * that were in progress at that time. The calls are numbered from 1.
 */
export class RecentCloses {
  /** Each user's latest close. */
  readonly #byUser = new Map<string, Close & { readonly number: number }>();
  /** The userIds of the remembered closes, oldest first. */
  readonly #order = new Deque<string>();
  #count = 0;
  #lastForgotten = 0;

  /** The number of closes so far. Read it when a handshake begins, and pass it to `since()` later. */
  get count(): number {
    return this.#count;
  }

  add(userId: string, { code, reason }: Close): void {
    this.#byUser.set(userId, { code, reason, number: ++this.#count });
    this.#order.pushBack(userId);
    const oldest = this.#order.size > CLOSES_MAX ? this.#order.popFront() : undefined;
    // Keeps a user who was closed again later.
    if (oldest === undefined || this.#byUser.get(oldest)?.number !== this.#count - CLOSES_MAX) return;
    this.#byUser.delete(oldest);
    this.#lastForgotten = this.#count - CLOSES_MAX;
  }

  /** Returns how to close a user's handshake that began at `count`, or undefined if it may proceed. */
  since(count: number, userId: string): Close | undefined {
    const close = this.#byUser.get(userId);
    if (close !== undefined && close.number > count) return close;
    // A forgotten close may have been for this user.
    return this.#lastForgotten > count ? RETRY : undefined;
  }
}
