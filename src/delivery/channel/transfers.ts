import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Audiences, channelAudience, isChannel } from "./audiences.ts";
import type { Feeds } from "./presence/feeds.ts";
import type { MemberChange } from "./subscriptions.ts";

/** A subscription that a moving client takes to its next node. Travels as JSON. */
export interface CarriedSubscription extends MemberChange {
  readonly channel: string;
  /** JSON text. */
  readonly info: string;
  readonly joinedAt: number;
  /** The ms since `Subscription.admittedAt`. */
  readonly ageMs?: number;
  /** Set if the subscription depends on the client's rights. Undefined if only `add()` has made it. */
  readonly wish: { readonly presence: boolean } | undefined;
}

/** What a moving client keeps. Travels as JSON. */
export interface CarriedConnection {
  readonly connectionId: string;
  readonly connectedAt: number;
  readonly subscriptions: readonly CarriedSubscription[];
  /** The ms since `Outbox.signedInAt`. */
  readonly ageMs?: number;
  /** See `Effects.survivedBy`. */
  readonly survived?: readonly string[];
}

/** A carried connection on its new node. */
export interface RedeemedConnection extends CarriedConnection {
  /** When this node asked for the connection. Its ages count from then, so that it seems rather too old than too young. */
  readonly askedAt: number;
}

/** Takes the subscriptions of moving clients from this node to others, and from others to this one. */
export class Transfers {
  readonly #audiences: Audiences;
  readonly #feeds: Feeds;
  readonly #clock: Clock;
  readonly #standbys = new Set<LocalConnection>();
  /** By connectionId. Each promise resolves when the connection's subscriptions may change again. */
  readonly #frozen = new Map<string, Promise<void>>();

  constructor(audiences: Audiences, feeds: Feeds, clock: Clock) {
    this.#clock = clock;
    this.#audiences = audiences;
    this.#feeds = feeds;
  }

  // --- On the old node ---

  subscriptionsOf(outbox: Outbox): CarriedSubscription[] {
    return this.#channelsOf(outbox).flatMap((channel) => {
      const subscription = this.#audiences.subscriptionOf(channelAudience(channel), outbox);
      if (subscription === undefined) return [];
      const { info, joinedAt, admittedAt, state, updatedAt } = subscription;
      return {
        channel,
        info,
        joinedAt,
        ageMs: this.#clock.now() - admittedAt,
        wish: outbox.sink.wishFor?.(channel),
        ...updatedAt && { updatedAt },
        ...state && { state },
      };
    });
  }

  /**
   * Makes `add()` and `remove()` of a connection wait until the returned function is called. The next node would
   * not learn of a change after `subscriptionsOf()`.
   */
  freeze(connectionId: string): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#frozen.set(connectionId, promise);
    return () => {
      if (this.#frozen.get(connectionId) === promise) this.#frozen.delete(connectionId);
      resolve();
    };
  }

  /** Calls `change` as soon as the connection is not frozen, usually at once. */
  whenThawed<Result>(connectionId: string, change: () => Result | Promise<Result>): Result | Promise<Result> {
    const thawed = this.#frozen.get(connectionId);
    return thawed === undefined ? change() : thawed.then(() => this.whenThawed(connectionId, change));
  }

  /** Sends a client the presence events that still wait for it. */
  flushEvents(outbox: Outbox): void {
    for (const channel of this.#channelsOf(outbox)) this.#feeds.flush(channel, outbox.sink);
  }

  #channelsOf(outbox: Outbox): string[] {
    return [...this.#audiences.audiencesOf(outbox)].filter(isChannel).map((audience) => audience.slice(1));
  }

  // --- On the new node ---

  /** Returns the recipients of a broadcast: the `registered` connections, and those that stand by. */
  everyone(registered: Iterable<LocalConnection>): Iterable<LocalConnection> {
    return this.#standbys.size === 0 ? registered : [...registered, ...this.#standbys];
  }

  /**
   * Subscribes a connection that is not registered yet. Resolves when all nodes send its publications here.
   * `endStandby()` must follow, even if the call fails.
   */
  async standBy(
    connection: LocalConnection,
    { subscriptions, askedAt, ageMs = 0 }: RedeemedConnection,
  ): Promise<void> {
    const { details: { userId }, outbox } = connection;
    outbox.signedInAt = Math.min(outbox.signedInAt, askedAt - ageMs);
    this.#standbys.add(connection);
    if (userId !== null) this.#audiences.joinUser(userId, connection);
    for (const { channel, info, wish, ageMs = 0, ...times } of subscriptions) {
      const brought = { ...times, admittedAt: askedAt - ageMs };
      this.#audiences.join(channelAudience(channel), connection, info, brought);
      const presence = wish?.presence === true ? this.#audiences.presenceOf(channel) : undefined;
      if (presence !== undefined) this.#feeds.add(channel, presence, outbox);
    }
    await Promise.all(
      [...this.#audiences.audiencesOf(outbox)].map((each) => this.#audiences.confirmed(each)),
    );
  }

  /** Must be called when the connection is registered or given up. Keeps its subscriptions. */
  endStandby(connection: LocalConnection): void {
    this.#standbys.delete(connection);
  }
}
