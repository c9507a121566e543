import type { Circles } from "../../peers/circle/circles.ts";
import type { Joined } from "../../peers/rpc/contract.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { RemovedBy } from "../connection/sink.ts";
import type { Directory } from "../directory/directory.ts";
import { routeName } from "../directory/ids.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { nextMoment } from "../../lib/moment.ts";
import { type Job, Scheduler } from "../../lib/load/scheduler.ts";
import {
  type Audiences,
  channelAudience,
  type ChannelPresence,
  isChannel,
  userAudience,
} from "./audiences.ts";
import type { Feeds } from "./presence/feeds.ts";
import type { Histories } from "./history/histories.ts";
import type { BanTimes } from "../bans/ban_times.ts";
import { CATCH_UP_MS } from "../bans/contract.ts";
import { type Membership, noConnection } from "./owner_requests.ts";
import type { MemberChange } from "./subscriptions.ts";
import type { Transfers } from "./transfers.ts";

/** What the scheduler counts for ending a subscription. */
const LEAVE_STEPS = 10;
/**
 * How many calls of `add()` may wait for peers, in addition to one for each subscription of this node. A call keeps
 * waiting after its connection has closed, so reconnecting clients could otherwise fill the memory.
 */
const SURPLUS_ADDS_MAX = 10_000;
/**
 * How long a subscription with history waits until the peers know the new member, in ms. Clients return when a node has
 * died, which takes seconds to notice.
 */
const MEMBERS_MS_MAX = 250;

/** The options for subscribing a local client to a channel. */
export interface SubscribeOptions {
  /** The member's `info`, as `infoOf()` returns it. If undefined, an existing subscription keeps its `info`. */
  readonly info?: string | undefined;
  /** Whether to send the client `join` and `leave` events. Only for SDK clients. */
  readonly presence?: boolean;
  /** From `stateChange()`. Ignored if the member has this state already. */
  readonly state?: MemberChange | undefined;
  /** Whether the call waits until the peers have confirmed the subscription. Default true. */
  readonly confirm?: boolean;
}

interface Parts {
  readonly directory: Pick<Directory, "joining" | "localConnection">;
  readonly circles?: Circles | undefined;
  readonly clock: Clock;
  readonly joined: Joined;
  readonly audiences: Audiences;
  readonly histories: Histories;
  readonly feeds: Feeds;
  readonly transfers: Transfers;
  readonly banTimes: BanTimes;
}

/** Lets this node's connections enter and leave channels, and the audiences of their users. */
export class Memberships {
  readonly #parts: Parts;
  readonly #audiences: Audiences;
  readonly #scheduler: Scheduler;
  /** How many calls of `add()` for this node's connections wait for the confirmation of peers. */
  #waitingAdds = 0;
  readonly #endAdd = (): void => void this.#waitingAdds--;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#audiences = parts.audiences;
    this.#scheduler = Scheduler.of(parts.clock);
  }

  /**
   * Should be awaited before a client learns that it is connected. With circles, other nodes could otherwise miss it
   * until the index has its names.
   */
  expect(
    connectionId: string,
    userId: string | undefined,
    channels: readonly string[],
  ): Promise<unknown> | undefined {
    return this.#parts.circles?.expect([
      routeName(connectionId),
      ...userId === undefined ? [] : [userAudience(userId)],
      ...channels.map(channelAudience),
    ]);
  }

  /** Must be called after a local connection is registered. */
  opened(connection: LocalConnection): void {
    const { userId } = connection.details;
    if (userId !== null) this.#audiences.joinUser(userId, connection);
  }

  /** Must be called when a local connection is re-registered with the same socket. */
  changed(connection: LocalConnection, earlier: LocalConnection): void {
    const { details: { userId }, outbox } = connection;
    if (userId === earlier.details.userId) return;
    if (earlier.details.userId !== null) this.#leave(userAudience(earlier.details.userId), outbox, false);
    outbox.signedInAt = nextMoment(this.#parts.clock);
    this.opened(connection);
    for (const audience of this.#audiences.audiencesOf(outbox)) {
      this.#audiences.join(audience, connection, undefined);
    }
  }

  /** Must be called after a local connection is unregistered. */
  closed({ outbox }: LocalConnection): void {
    for (const audience of [...this.#audiences.audiencesOf(outbox)]) this.#leave(audience, outbox, false);
  }

  /**
   * Must be called instead of `closed()` after a newer connection has taken the id of a local connection. If many
   * connections with many channels are replaced together, they leave their channels over several turns.
   */
  replaced(connection: LocalConnection): void {
    const { details: { userId }, outbox } = connection;
    if (userId !== null) this.#leave(userAudience(userId), outbox, false);
    this.#scheduler.run("closing", this.#closeJob(outbox, () => this.closed(connection)), this);
  }

  /**
   * Calls `unregister` for a connection whose socket has closed, usually at once. If many connections with many
   * channels close together, spreads the calls over turns of the event loop.
   */
  paceClose(connectionId: string, unregister: () => void): void {
    const outbox = this.#parts.directory.localConnection(connectionId)?.outbox;
    this.#scheduler.run("closing", this.#closeJob(outbox, unregister), this);
  }

  /** Returns a job that calls `close`. Its steps depend on how many subscriptions of `outbox` the call ends. */
  #closeJob(outbox: Outbox | undefined, close: () => void): Job {
    const count = (): number => outbox === undefined ? 0 : this.#audiences.audiencesOf(outbox).size;
    const next = (): IteratorResult<number, number> => {
      const before = count();
      close();
      return { done: true, value: (1 + before - count()) * LEAVE_STEPS };
    };
    return { next };
  }

  /** Subscribes a connection of this node, like `Channel.add`. */
  subscribe(connection: LocalConnection, name: string, options: SubscribeOptions): Promise<void> {
    this.#subscribe(connection, name, options.info, options.presence === true, options.state);
    return options.confirm === false ? Promise.resolve() : this.#confirmed(name, connection.outbox);
  }

  /**
   * Ends a subscription. Returns false if there was none. If `isFinal` is false, the `leave` event waits for
   * `leaveDelayMs`, as it does after a lost connection.
   */
  unsubscribe(outbox: Outbox, name: string, isFinal: boolean): boolean {
    return this.#leave(channelAudience(name), outbox, isFinal);
  }

  /**
   * Removes a connection from a channel, and tells its sink (see `ConnectionSink.removedFrom`). Returns false if
   * the connection was not subscribed.
   */
  remove(outbox: Outbox, name: string, by: RemovedBy): boolean {
    const audience = channelAudience(name);
    const userId = this.#audiences.subscriptionOf(audience, outbox)?.userId ?? null;
    if (userId !== null && this.#parts.histories.subscriberOf(audience, outbox) !== undefined) {
      void this.#parts.banTimes.record(Math.floor(this.#parts.clock.wallTime()), userId, audience);
    }
    const wasSubscribed = this.#leave(audience, outbox, true);
    const wasWanted = outbox.sink.removedFrom?.(name, by) === true;
    const frames = outbox.protocol.channels;
    // A full outbox must not drop this frame, or the client would believe that it is still subscribed.
    if (frames !== undefined && (wasSubscribed || wasWanted)) outbox.sendFrame(frames.removed(name));
    return wasSubscribed;
  }

  /**
   * Resolves once the peers have confirmed this node's subscription to the channel. A node that has just
   * started first waits until it has joined the cluster. A history needs no confirmation, so a dead peer delays nothing.
   */
  #confirmed(name: string, outbox: Outbox): Promise<void> {
    const audience = channelAudience(name), subscriber = this.#parts.histories.subscriberOf(audience, outbox);
    const confirmed = subscriber === undefined
      ? (): Promise<void> => this.#audiences.confirmed(audience)
      : async (): Promise<void> => {
        await subscriber.started;
        if (this.#parts.histories.rules.hasLackingPeer) return await this.#audiences.confirmed(audience);
        const members = this.#audiences.membersConfirmed(audience);
        if (members !== undefined) await Promise.race([members, sleep(this.#parts.clock, MEMBERS_MS_MAX)]);
      };
    return this.#parts.directory.joining ? this.#parts.joined().then(confirmed) : confirmed();
  }

  #subscribe(
    connection: LocalConnection,
    name: string,
    info: string | undefined,
    wantsPresence: boolean,
    change?: MemberChange,
  ): Promise<void> | undefined {
    if (connection.outbox.sink.takes !== undefined) {
      const why = "the socket of an actor or of documents has no channels; use a second client for them";
      throw new FlotillaError("unsupported", `cannot subscribe to channel ${shown(name)}: ${why}`);
    }
    const presence = wantsPresence ? this.demandPresence(name) : undefined;
    const audience = channelAudience(name);
    const isKnown = change?.state === this.#audiences.subscriptionOf(audience, connection.outbox)?.state;
    const told = this.#audiences.join(audience, connection, info, isKnown ? undefined : change);
    if (presence !== undefined) this.#parts.feeds.add(name, presence, connection.outbox);
    return told;
  }

  #leave(audience: string, outbox: Outbox, isFinal: boolean): boolean {
    if (isChannel(audience)) this.#parts.feeds.remove(audience.slice(1), outbox.sink);
    outbox.discard(audience);
    return this.#audiences.leave(audience, outbox, isFinal);
  }

  /** Does not await, because a suspended call would keep a closed connection in memory. */
  add(
    { connectionId, name, info }: Membership & { readonly info: string | undefined },
  ): Promise<void> {
    const connection = this.#parts.directory.localConnection(connectionId);
    if (connection === undefined) throw noConnection(connectionId);
    if (this.#waitingAdds >= this.#audiences.weight + SURPLUS_ADDS_MAX) {
      const why = "too many calls of add() are waiting for a slow node; try again later";
      throw new FlotillaError("backpressure", `cannot add connection ${shown(connectionId)}: ${why}`);
    }
    const told = this.#subscribe(connection, name, info, false);
    const subscription = this.#audiences.subscriptionOf(channelAudience(name), connection.outbox);
    if (subscription !== undefined) subscription.admittedAt = nextMoment(this.#parts.clock);
    this.#waitingAdds++;
    const confirmed = this.#confirmed(name, connection.outbox);
    return (told === undefined ? confirmed : confirmed.then(() => told)).finally(this.#endAdd);
  }

  /** First gives the client the earlier messages of a history. Later calls of `add()` and `remove()` wait meanwhile. */
  removeAfterEarlier(membership: Membership): boolean | Promise<boolean> {
    const { connectionId, name } = membership;
    const outbox = this.#parts.directory.localConnection(connectionId)?.outbox;
    const earlier = outbox && this.#parts.histories.catchUp(outbox, CATCH_UP_MS, channelAudience(name));
    if (earlier === undefined) return this.#removeHere(membership);
    const thaw = this.#parts.transfers.freeze(connectionId);
    return earlier.then(() => {
      thaw();
      return this.#parts.transfers.whenThawed(connectionId, () => this.#removeHere(membership));
    });
  }

  #removeHere({ connectionId, name }: Membership): boolean {
    const outbox = this.#parts.directory.localConnection(connectionId)?.outbox;
    if (outbox === undefined) throw noConnection(connectionId);
    return this.remove(outbox, name, "application");
  }

  /** Throws `unsupported` unless the channel has `presence` enabled. */
  demandPresence(name: string): ChannelPresence {
    const presence = this.#audiences.presenceOf(name);
    if (presence !== undefined) return presence;
    const rule = 'set the option channels: { "…": { presence: true } } of createCluster() for it';
    throw new FlotillaError("unsupported", `cannot see who joins channel ${shown(name)}: ${rule}`);
  }
}
