import type { LocalConnection } from "../../connection/local_connection.ts";
import type { Outbox } from "../../connection/outbox.ts";
import type { Directory } from "../../directory/directory.ts";
import type { Clock } from "../../../lib/clock.ts";
import { type Audiences, channelAudience, userAudience } from "../audiences.ts";
import type { Histories } from "../history/histories.ts";
import { concerns, type OrderBook } from "./book.ts";
import {
  CATCH_UP_MS,
  type Close,
  type KnownOrder,
  type Order,
  type Removal,
  type Subject,
} from "./contract.ts";

interface Parts {
  readonly book: OrderBook;
  readonly clock: Pick<Clock, "now">;
  readonly directory: Pick<Directory, "localConnection">;
  readonly audiences: Pick<Audiences, "of" | "subscriptionOf">;
  readonly histories: Pick<Histories, "catchUp" | "survived">;
  /** Ends a membership, and tells the client. */
  readonly remove: (outbox: Outbox, channel: string) => void;
}

/** What orders do to the connections of this node. */
export class Effects {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Carries out a new order, and sets its `count`, `pending` and `undecided`. */
  carryOut(known: KnownOrder): void {
    const { order } = known;
    const decisions: (Promise<void> | void)[] = [];
    const waits: Promise<void>[] = [];
    for (const watcher of this.#parts.book.watchersOf(known)) {
      if ("channel" in order) break;
      if (watcher.isCounted) known.count++;
      if ("code" in order) watcher.close(order);
      else decisions.push(watcher.reauthorize());
    }
    for (const connection of this.#addressed(order)) {
      const { outbox } = connection;
      if (!concerns(known, connection, outbox.signedInAt)) continue;
      const apply = (): void => {
        if (this.#apply(known, outbox, decisions)) known.count++;
      };
      const earlier = this.#deliverEarlier(known, outbox);
      if (earlier === undefined) apply();
      else waits.push(earlier.then(apply));
    }
    if (waits.length > 0) known.pending = Promise.all(waits).then(() => known.pending = undefined);
    if (known.pending === undefined && decisions.length === 0) return this.#renewStarts(order);
    known.undecided = Promise.all(waits).then(() => Promise.all(decisions)).then(() => {
      known.undecided = undefined;
      this.#renewStarts(order);
    });
  }

  /** An order voids all starts of its user, so the connections that it has left open need new ones. */
  #renewStarts(order: Order): void {
    if (order.time === undefined || "channel" in order) return;
    for (const { outbox } of this.#addressed(order)) {
      if (outbox.open) this.#parts.histories.survived(outbox, order.time);
    }
  }

  /** Closes a connection like an order that has just been issued. */
  close(outbox: Outbox, { code, reason }: Close): void {
    outbox.sink.banned?.();
    const earlier = this.#parts.histories.catchUp(outbox, CATCH_UP_MS);
    if (earlier === undefined) outbox.close(code, reason);
    else void earlier.then(() => outbox.close(code, reason));
  }

  /** Applies the orders that came while a connection was signing in or moving here, except those that it has `survived`. */
  catchUp(connection: LocalConnection, survived: readonly string[] = []): void {
    const { outbox } = connection, skipped = new Set(survived);
    for (const known of this.#parts.book.concerning(subjectOf(connection), outbox.signedInAt)) {
      const { id, order, issuedAt } = known;
      // The old node has asked again, but this one may have got its identity earlier.
      const hasStaleIdentity = "reauthorize" in order && (outbox.sink.signedInAt ?? Infinity) < issuedAt;
      if (!skipped.has(id) || hasStaleIdentity) this.#apply(known, outbox, []);
      else if ("channel" in order) outbox.sink.doubtRights?.(order.channel, issuedAt);
    }
  }

  /**
   * Returns the ids of the orders that this node has held against a connection. Its next node must not do that again:
   * ages are inexact, and a client may have signed in right after a close.
   */
  survivedBy(connection: LocalConnection): string[] {
    return this.#parts.book.concerning(subjectOf(connection), -Infinity).map(({ id }) => id);
  }

  /** Whether it is not known yet what an order leaves of a connection. */
  isUndecided(connection: LocalConnection): boolean {
    const { outbox } = connection;
    const orders = this.#parts.book.concerning(subjectOf(connection), outbox.signedInAt);
    return outbox.isHeld || orders.some(({ pending }) => pending !== undefined);
  }

  #addressed(order: Order): (Subject & { outbox: Outbox })[] {
    const { audiences, directory } = this.#parts;
    if ("userId" in order) return [...audiences.of(userAudience(order.userId))];
    const connection = "connectionId" in order ? directory.localConnection(order.connectionId) : undefined;
    return connection === undefined ? [] : [subjectOf(connection)];
  }

  /** A publication with history is confirmed before this node has read it. It must still arrive before the order. */
  #deliverEarlier({ order, issuedAt }: KnownOrder, outbox: Outbox): Promise<unknown> | undefined {
    const { clock, histories } = this.#parts;
    const limitMs = issuedAt + CATCH_UP_MS - clock.now();
    if ("code" in order) outbox.sink.banned?.();
    if (!("channel" in order)) return histories.catchUp(outbox, limitMs);
    return order.rightsOnly ? undefined : histories.catchUp(outbox, limitMs, channelAudience(order.channel));
  }

  /** Returns whether the connection counts. */
  #apply({ order, issuedAt }: KnownOrder, outbox: Outbox, decisions: (Promise<void> | void)[]): boolean {
    if ("channel" in order) return this.#remove(order, issuedAt, outbox);
    if ("code" in order) outbox.close(order.code, order.reason);
    else decisions.push(outbox.sink.reauthorize?.());
    return true;
  }

  #remove({ channel, rightsOnly = false }: Removal, issuedAt: number, outbox: Outbox): boolean {
    const { audiences, remove } = this.#parts;
    const isOlder = !rightsOnly &&
      (audiences.subscriptionOf(channelAudience(channel), outbox)?.admittedAt ?? Infinity) < issuedAt;
    if (isOlder) remove(outbox, channel);
    // A newer membership may rest on an older right.
    else outbox.sink.doubtRights?.(channel, issuedAt);
    return isOlder;
  }
}

export function subjectOf({ connectionId, details, outbox }: LocalConnection): Subject & { outbox: Outbox } {
  return { connectionId, userId: details.userId, outbox };
}
