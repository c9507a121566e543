import { NameMap } from "../../../lib/collections/name_map.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { CLOSE } from "../../../lib/net/close_codes.ts";
import {
  type Addressee,
  type Close,
  type KnownOrder,
  ORDERS_MAX,
  type Subject,
  type Watcher,
} from "./contract.ts";

/** The SDK reconnects after this code, so `authenticate` decides again. */
const RETRY: Close = { code: CLOSE.internal, reason: "the handshake took too long; connect again" };

interface Watch {
  readonly subject: Subject;
  readonly signedInAt: number;
  readonly watcher: Watcher;
}

/** Remembers the latest orders, so that each takes effect once, and also on handshakes and moves that were under way. */
export class OrderBook {
  /** By id, oldest first. Closes and the other orders are apart, so that a flood of one kind cannot displace the other. */
  readonly #closes = new Map<string, KnownOrder>();
  readonly #removals = new Map<string, KnownOrder>();
  readonly #orders = new Index<KnownOrder>();
  readonly #watches = new Index<Watch>();
  /** When the latest of the forgotten closes was issued. */
  #forgottenAt = -Infinity;

  get(id: string): KnownOrder | undefined {
    return this.#closes.get(id) ?? this.#removals.get(id);
  }

  all(): KnownOrder[] {
    return [...this.#closes.values(), ...this.#removals.values()];
  }

  add(known: KnownOrder): void {
    const { id, order } = known;
    ("code" in order ? this.#closes : this.#removals).set(id, known);
    this.#orders.add(keyOf(order), known);
    if (this.#closes.size + this.#removals.size > ORDERS_MAX) this.#forgetOne();
  }

  watchersOf(known: KnownOrder): Watcher[] {
    return this.#watches.of([keyOf(known.order)])
      .filter(({ subject, signedInAt }) => concerns(known, subject, signedInAt))
      .map(({ watcher }) => watcher);
  }

  /** Returns the orders for `subject` that were issued after `signedInAt`, oldest first. */
  concerning(subject: Subject, signedInAt: number): KnownOrder[] {
    return this.#orders.of(keysOf(subject)).filter((known) => concerns(known, subject, signedInAt));
  }

  /** Returns how to close a handshake that began at `startedAt`, or undefined if it may proceed. */
  closeOf(subject: Subject, startedAt: number): Close | undefined {
    for (const { order } of this.concerning(subject, startedAt).reverse()) if ("code" in order) return order;
    // A forgotten close may have been for this user.
    return subject.userId !== null && this.#forgottenAt > startedAt ? RETRY : undefined;
  }

  /** Whether `reauthorize()` was called for the subject's user after `signedInAt`. */
  isDoubted(subject: Subject, signedInAt: number): boolean {
    return this.concerning(subject, signedInAt).some(({ order }) => "reauthorize" in order);
  }

  /** Has `watcher` carry out the further orders for `subject`. */
  watch(subject: Subject, signedInAt: number, watcher: Watcher): Unsubscribe {
    const watch = { subject, signedInAt, watcher };
    for (const key of keysOf(subject)) this.#watches.add(key, watch);
    return () => keysOf(subject).forEach((key) => this.#watches.delete(key, watch));
  }

  #forgetOne(): void {
    const orders = this.#closes.size > this.#removals.size ? this.#closes : this.#removals;
    const oldest = orders.values().next().value as KnownOrder;
    orders.delete(oldest.id);
    this.#orders.delete(keyOf(oldest.order), oldest);
    if (orders === this.#closes) this.#forgottenAt = Math.max(this.#forgottenAt, oldest.issuedAt);
  }
}

/** Whether an order that is addressed to `subject` or its user applies to a sign-in at `signedInAt`. */
export function concerns({ order, issuedAt }: KnownOrder, subject: Subject, signedInAt: number): boolean {
  return signedInAt < issuedAt &&
    !("userId" in order && order.except?.includes(subject.connectionId) === true);
}

function keyOf(addressee: Addressee): string {
  if ("document" in addressee) return `d${addressee.document}`;
  return "userId" in addressee ? `u${addressee.userId}` : `c${addressee.connectionId}`;
}

function keysOf({ connectionId, userId, document }: Subject): string[] {
  const keys = [keyOf({ connectionId })];
  if (userId !== null) keys.push(keyOf({ userId }));
  if (document !== undefined) keys.push(keyOf({ document }));
  return keys;
}

/** Several values for each key. */
class Index<Value> {
  readonly #sets = new NameMap<Set<Value>>();

  of(keys: readonly string[]): Value[] {
    return keys.flatMap((key) => [...this.#sets.get(key) ?? []]);
  }

  add(key: string, value: Value): void {
    this.#sets.set(key, (this.#sets.get(key) ?? new Set<Value>()).add(value));
  }

  delete(key: string, value: Value): void {
    const values = this.#sets.get(key);
    if (values?.delete(value) === true && values.size === 0) this.#sets.delete(key);
  }
}
