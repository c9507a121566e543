import type { Outbox } from "../connection/outbox.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import type { StoredMember } from "../../protocol/members.ts";
import type { Claims } from "../../peers/replica/claims.ts";

/**
 * How long this node keeps advertising a channel or user after the last local subscriber leaves, in
 * milliseconds. Without this delay, a client that repeatedly joins and leaves would cause an update to all
 * peers each time.
 */
const LINGER_MS = 1_000;
/** A subscription counts once for each 256 characters of its `info`, because a node keeps several copies of it. */
const COUNTED_INFO_LENGTH = 256;

/** What a member has once it has changed: see `Member`. */
export type MemberChange = Pick<StoredMember, "state" | "updatedAt">;

/** A local connection's subscription to an audience (a channel or a user). */
export interface Subscription extends MemberChange {
  readonly connectionId: string;
  readonly userId: string | null;
  readonly outbox: Outbox;
  /** JSON text. */
  readonly info: string;
  readonly joinedAt: number;
  /** The moment of the subscription or of the latest `add()`. An earlier removal does not concern it. */
  admittedAt: number;
  /** A sequence number that increases with each new subscription on this node. */
  readonly number: number;
  /** The average JSON length of a member in the last list that the client loaded, or 0 if it loaded none. */
  memberLength: number;
}

/** Returns how many times a subscription counts towards `nodeSubscriptionsMax`. */
export function subscriptionWeight({ info, state = "" }: Pick<StoredMember, "info" | "state">): number {
  return Math.ceil((info.length + state.length) / COUNTED_INFO_LENGTH);
}

interface Audience {
  readonly subscriptions: Map<Outbox, Subscription>;
  hasListeners: boolean;
  /**
   * A position in the change log of `claims`. Once a peer has applied the log up to this position, it knows
   * that this node subscribes to the audience.
   */
  readonly change: number;
}

/**
 * Tracks which connections of this node belong to which audience (a channel or a user). The replicated table
 * `claims` advertises the audiences that have connections or listeners on this node.
 */
export class Subscriptions {
  readonly #claims: Claims;
  readonly #clock: Clock;
  readonly #audiences = new NameMap<Audience>();
  /** The audiences (channels and users) to which each connection belongs. */
  readonly #ofConnection = new Map<Outbox, Set<string>>();
  readonly #empty = new NameMap<Deadline<string>>();
  readonly #lingering: Deadlines<string>;
  #stopped = false;

  constructor(claims: Claims, clock: Clock) {
    this.#claims = claims;
    this.#clock = clock;
    this.#lingering = new Deadlines(clock, (name) => {
      this.#empty.delete(name);
      this.#claims.remove(name);
    });
  }

  /** Returns the audience's local connections, in join order. */
  of(name: string): Iterable<Subscription> {
    return this.#audiences.get(name)?.subscriptions.values() ?? [];
  }

  /** Yields the subscriptions of all local connections, each with its audience. */
  *all(): Iterable<readonly [string, Subscription]> {
    for (const [outbox, names] of this.#ofConnection) {
      for (const name of names) yield [name, this.get(name, outbox) as Subscription];
    }
  }

  countOf(name: string): number {
    return this.#audiences.get(name)?.subscriptions.size ?? 0;
  }

  /**
   * Returns a position in the change log of `claims`. A peer that has reached this position knows that this
   * node subscribes to the channel or user `name`. Returns 0 if `name` has no local subscribers.
   */
  changeOf(name: string): number {
    return this.#audiences.get(name)?.change ?? 0;
  }

  get(name: string, outbox: Outbox): Subscription | undefined {
    return this.#audiences.get(name)?.subscriptions.get(outbox);
  }

  /** Returns the audiences (channels and users) to which a connection is subscribed. */
  audiencesOf(outbox: Outbox): ReadonlySet<string> {
    return this.#ofConnection.get(outbox) ?? new Set();
  }

  /** Subscribes a connection to the audience `name`. Replaces the subscription if it already exists. */
  add(name: string, subscription: Subscription): void {
    const { outbox } = subscription;
    this.#audience(name).subscriptions.set(outbox, subscription);
    let names = this.#ofConnection.get(outbox);
    if (names === undefined) this.#ofConnection.set(outbox, names = new Set());
    names.add(name);
  }

  /** Removes a connection and returns its subscription, or undefined if it had none. */
  remove(name: string, outbox: Outbox): Subscription | undefined {
    const audience = this.#audiences.get(name);
    const subscription = audience?.subscriptions.get(outbox);
    if (audience === undefined || subscription === undefined) return undefined;
    audience.subscriptions.delete(outbox);
    const names = this.#ofConnection.get(outbox);
    names?.delete(name);
    if (names?.size === 0) this.#ofConnection.delete(outbox);
    this.#releaseIfEmpty(name, audience);
    return subscription;
  }

  /**
   * Advertises an audience even if it has no local connections, until the returned function is called. For each
   * audience, only one such call may be in effect at a time.
   */
  listen(name: string): () => void {
    const audience = this.#audience(name);
    audience.hasListeners = true;
    return () => {
      audience.hasListeners = false;
      this.#releaseIfEmpty(name, audience);
    };
  }

  stop(): void {
    this.#stopped = true;
    this.#lingering.stop();
  }

  #audience(name: string): Audience {
    const audience = this.#audiences.get(name);
    if (audience !== undefined) return audience;
    const deadline = this.#empty.get(name);
    if (deadline === undefined) this.#claims.put(name, 1);
    else this.#lingering.cancel(deadline);
    this.#empty.delete(name);
    const created: Audience = {
      subscriptions: new Map(),
      hasListeners: false,
      change: this.#claims.log.number,
    };
    this.#audiences.set(name, created);
    return created;
  }

  #releaseIfEmpty(name: string, audience: Audience): void {
    if (audience.subscriptions.size > 0 || audience.hasListeners) return;
    if (!this.#audiences.delete(name) || this.#stopped) return;
    this.#empty.set(name, this.#lingering.add(name, this.#clock.now() + LINGER_MS));
  }
}
