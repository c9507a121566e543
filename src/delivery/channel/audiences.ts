import type { Circles } from "../../peers/circle/circles.ts";
import { MEMBERS_TABLE, SUBSCRIPTIONS_TABLE } from "../../peers/circle/contract.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Place } from "../../store/consumer/presence_records.ts";
import type { Listeners } from "../../store/consumer/consumers.ts";
import type { Directory } from "../directory/directory.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import { getUint32 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import { type Links, type LinkService, MESSAGES } from "../../peers/link/contract.ts";
import { MEMBERS_PORT, SUBSCRIPTIONS_PORT } from "../../peers/link/ports.ts";
import type { PresenceEvent } from "../../protocol/values.ts";
import { Claims } from "../../peers/replica/claims.ts";
import { Replication } from "../../peers/replica/replication.ts";
import type { Address, Reach } from "../router/publisher.ts";
import { type ChannelOptions, type ChannelsOptions, LEAVE_DELAY_MS_DEFAULT } from "./contract.ts";
import { Partitions } from "./partitions.ts";
import { matcherOf } from "../../lib/pattern.ts";
import { nextMoment } from "../../lib/moment.ts";
import { channelIn, memberId, Presence } from "./presence/presence.ts";
import type { StoredMember } from "../../protocol/members.ts";
import { type MemberChange, type Subscription, Subscriptions, subscriptionWeight } from "./subscriptions.ts";

/** On Node.js, a subscription takes about as long as encoding this many characters of a member list. */
const SUBSCRIPTION_COST = 6_000;

/** The `info` of a user's connection that takes only what is sent to its id, such as an actor's socket. */
export const ADDRESSED = "addressed";

export const channelAudience = (name: string): string => `c${name}`;
export const userAudience = (userId: string): string => `u${userId}`;
export const internalAudience = (name: string): string => `i${name}`;
export const isChannel = (audience: string): boolean => audience.startsWith("c");

export interface AudiencesContext {
  readonly links: Pick<Links, "nodeId" | "register">;
  readonly directory: Pick<Directory, "localConnection" | "tally">;
  readonly circles?: Circles | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options: ChannelsOptions & {
    readonly clockSkewMaxMs: number;
    readonly directoryHeartbeatMs?: number;
  };
}

/** Is told when a connection of this node joins or leaves an audience. */
export interface AudienceWatcher {
  joined(audience: string, connectionId: string, outbox: Outbox, userId: string | null): void;
  left(audience: string, outbox: Outbox): void;
}

/** The members of one channel that has `presence` enabled. */
export interface ChannelPresence {
  /** With circles: calls `read` once this node has the members, and keeps them current until it has finished. */
  readonly load?: (<Result>(read: () => Promise<Result>) => Promise<Result>) | undefined;
  members(): StoredMember[];
  /** Like `members()`, without those in a grace period. */
  connected(): StoredMember[];
  /** See `Presence.countOf`. */
  count(): number;
  /** See `Presence.watchCostOf`. */
  watchCost(): number;
  /** See `Presence.watch`. */
  watch(
    listener: (event: PresenceEvent, member: StoredMember) => void,
    isPerConnection?: boolean,
  ): Unsubscribe;
}

/**
 * Tracks which connections belong to each channel and to each user. Both kinds of group are called audiences.
 * An audience's key is `c` + the channel's name, or `u` + the userId.
 *
 * Two tables are replicated, to all nodes or to each audience's circle. The subscription table says which nodes have
 * connections or listeners in an audience. The member table lists the members of channels that have `presence` enabled.
 */
export class Audiences {
  readonly watchers: AudienceWatcher[] = [];
  readonly consumers: Listeners = { entered: undefined, left: undefined, published: undefined };
  readonly #directory: Pick<Directory, "localConnection" | "tally">;
  readonly #circles: Circles | undefined;
  readonly #clock: Clock;
  readonly #options: AudiencesContext["options"];
  readonly #patterns: readonly (readonly [(name: string) => boolean, ChannelOptions])[];
  readonly #subscriptionClaims: Claims;
  readonly #subscriptions: Subscriptions;
  readonly #replication: Replication;
  readonly #memberClaims: Claims;
  readonly #presence: Presence;
  readonly #memberReplication: Replication;
  #lastNumber = 0;
  /** The total weight of this node's channel subscriptions: see `subscriptionWeight()`. */
  #weight = 0;
  #hasJoined = false;

  /**
   * Registers services with `links`, so it must run before `links` is started. Calls `onMissed` when this node
   * connects to a peer whose publications it may have missed.
   */
  constructor(
    { links, directory, circles, clock, random, logger, options }: AudiencesContext,
    onMissed: () => void,
    departed?: ByteBudget,
  ) {
    this.#directory = directory;
    this.#circles = circles;
    this.#clock = clock;
    this.#options = options;
    this.#patterns = Object.entries(options.channels).map(([pattern, each]) => [matcherOf(pattern), each]);
    const { clockSkewMaxMs } = options;
    const claims = (): Claims => {
      const seed = getUint32(random.bytes(4), 0) | 0;
      return new Claims({ nodeId: links.nodeId, clock, logger, seed, clockSkewMaxMs });
    };
    this.#subscriptionClaims = claims();
    this.#subscriptions = new Subscriptions(this.#subscriptionClaims, clock);
    this.#replication = new Replication(SUBSCRIPTIONS_PORT, this.#subscriptionClaims, clock, logger);
    this.#memberClaims = claims();
    this.#presence = new Presence(
      this.#memberClaims,
      clock,
      ({ nodeId, joinedAt }, channel) =>
        this.#isLearning(nodeId) || circles?.isOld(channelAudience(channel), nodeId, joinedAt) === true,
      (channel) => this.leaveDelayMs(channel),
      departed,
    );
    this.#memberReplication = new Replication(MEMBERS_PORT, this.#memberClaims, clock, logger);
    // A peer's `join` listener may publish at once, so the subscriptions are sent before the members.
    this.#memberReplication.follows = this.#replication;
    if (circles !== undefined) this.#share(circles);
    const partitions = new Partitions(onMissed);
    links.register(SUBSCRIPTIONS_PORT, serviceOf(this.#replication));
    links.register(MEMBERS_PORT, {
      suspect: (session, suspected) => this.#memberReplication.suspect(session, suspected),
      up: (session) => {
        this.#memberReplication.up(session);
        partitions.up(session, this.#hasJoined);
      },
      frame: (session, _lane, frame) => {
        if (!partitions.frame(session, frame)) this.#memberReplication.frame(session, frame);
      },
      down: (session, reason, silentMs) => {
        // This node is stopping, but the peer's clients are still in their channels. Turns presence off to
        // prevent false `leave` events for those clients.
        if (reason === "stopping") this.#presence.stop();
        if (reason === "timeout" || reason === "restarted") {
          const owner = this.#memberReplication.receiverOf(session)?.owner;
          if (owner !== undefined) this.#presence.nodeLost(owner, silentMs);
        }
        if (reason !== "left" || session.cutLanes.includes(MESSAGES)) partitions.lost(session);
        this.#memberReplication.down(session);
      },
    });
  }

  #share(circles: Circles): void {
    const presence = this.#presence;
    circles.share(SUBSCRIPTIONS_TABLE, {
      claims: this.#subscriptionClaims,
      replication: this.#replication,
      isExclusive: false,
      nameOf: (audience) => audience,
      idsOf: (audience) => [audience],
    });
    circles.share(MEMBERS_TABLE, {
      claims: this.#memberClaims,
      replication: this.#memberReplication,
      isExclusive: true,
      nameOf: (id) => channelAudience(channelIn(id)),
      idsOf: (audience) =>
        this.#hasPresence(audience)
          ? Array.from(this.of(audience), ({ connectionId }) => memberId(audience.slice(1), connectionId))
          : [],
      many: {
        lingerMs: (audience) => this.#hasPresence(audience) ? this.leaveDelayMs(audience.slice(1)) : 0,
        notesOn: (audience) => isChannel(audience) ? presence.gracePeriodsOf(audience.slice(1)) : [],
        noted: (audience, note) => presence.adopt(audience.slice(1), note),
        left: (audience) => void (isChannel(audience) && presence.forget(audience.slice(1))),
      },
    });
  }

  /**
   * Runs one step of an incremental recount of the subscriptions and channel members, like
   * `Directory.verify`. Returns how many wrong counts this step corrected.
   */
  verify(): number {
    return this.#subscriptionClaims.verify() + this.#memberClaims.verify();
  }

  /** How many times this node has repaired its copy of a peer's subscriptions or channel members. */
  get repairs(): number {
    return this.#replication.stats.repairs + this.#memberReplication.stats.repairs;
  }

  /** Whether this node has received the subscriptions and channel members of all connected peers. */
  get synced(): boolean {
    for (const each of [this.#replication, this.#memberReplication]) {
      for (const { synced } of each.receivers()) if (!synced) return false;
    }
    return true;
  }

  /**
   * Whether this node has reached `nodeSubscriptionsMax`. Members in their grace period count, because clients
   * could otherwise fill the memory by reconnecting. The first `nodeSubscriptionsMax` of them are exempt, so that
   * all clients of a full node can reconnect at once.
   */
  get isFull(): boolean {
    const { nodeSubscriptionsMax } = this.#options;
    const excess = Math.max(this.#presence.disconnectedWeight - nodeSubscriptionsMax, 0);
    return this.#weight + excess >= nodeSubscriptionsMax;
  }

  /** See `Presence.disconnectedWeight`. */
  get disconnectedWeight(): number {
    return this.#presence.disconnectedWeight;
  }

  get weight(): number {
    return this.#weight;
  }

  /** Must be called once this node has joined the cluster. */
  joined(): void {
    this.#hasJoined = true;
    this.#presence.joined();
  }

  start(): void {
    for (const each of [this.#replication, this.#memberReplication]) {
      each.start(this.#options.directoryHeartbeatMs);
    }
  }

  stop(): void {
    for (const each of [this.#replication, this.#memberReplication]) each.stop();
    for (const each of [this.#subscriptionClaims, this.#memberClaims]) each.stop();
    this.#subscriptions.stop();
    this.#presence.stop();
  }

  /** Returns the connections of this node that belong to an audience. */
  of(audience: string): Iterable<Subscription> {
    return this.#subscriptions.of(audience);
  }

  /** Yields each connection of this node once for each of its audiences. */
  *places(): Iterable<Place> {
    for (const [audience, { userId }] of this.#subscriptions.all()) yield placeOf(audience, userId);
  }

  /** That of a channel, or without one, of users. */
  leaveDelayMs(channel: string | undefined): number {
    const options = channel === undefined ? this.#options.users : this.optionsOf(channel);
    return options.leaveDelayMs ?? LEAVE_DELAY_MS_DEFAULT;
  }

  /** See `Reach.sending`. */
  sending({ channel, sender, isEphemeral }: Address, payload: Uint8Array, isText: boolean): void {
    if (channel === undefined || isEphemeral === true) return;
    this.consumers.published?.(channel, payload, isText, sender?.userId ?? null);
  }

  countOf(audience: string): number {
    return this.#subscriptions.countOf(audience);
  }

  subscriptionOf(audience: string, outbox: Outbox): Subscription | undefined {
    return this.#subscriptions.get(audience, outbox);
  }

  audiencesOf(outbox: Outbox): ReadonlySet<string> {
    return this.#subscriptions.audiencesOf(outbox);
  }

  /** Returns the nodes that are known to have connections or listeners in an audience, or are being asked in its circle. */
  knownNodesOf(audience: string): string[] {
    const nodeIds = this.#subscriptionClaims.table.ownersOf(audience);
    for (const nodeId of this.#circles?.pendingOf(audience) ?? []) {
      if (!nodeIds.includes(nodeId)) nodeIds.push(nodeId);
    }
    return nodeIds;
  }

  /**
   * Like `knownNodesOf`, but also returns the nodes whose subscriptions this node is still receiving, because they
   * may have subscribers too. With circles, `find()` must come first.
   */
  nodesOf(audience: string, further?: readonly string[]): string[] {
    const nodeIds = this.knownNodesOf(audience);
    if (further !== undefined) nodeIds.push(...further);
    for (const { synced, owner } of this.#replication.receivers()) if (!synced) nodeIds.push(owner.nodeId);
    return nodeIds.length === 1 ? nodeIds : [...new Set(nodeIds)];
  }

  /** See `Reach.find`. */
  find(audience: string): Promise<Reach> | undefined {
    return this.#circles?.find(audience)?.then((further) => ({
      nodesOf: () => this.nodesOf(audience, further()),
      countBehind: (except) => this.countBehind(except),
      sending: (...publication) => this.sending(...publication),
    }));
  }

  /** Like `nodesOf()`, but asks the index if necessary. */
  async allNodesOf(audience: string): Promise<readonly string[]> {
    return (await this.find(audience) ?? this).nodesOf(audience);
  }

  /** The peers of which this node only knows the audiences that they share. */
  get partlyKnownNodes(): string[] {
    return Array.from(this.#circles?.sessions() ?? [], ({ nodeId }) => nodeId);
  }

  /** Counts the peers whose latest subscriptions wait for a congested link, other than those in `except`. */
  countBehind(except: readonly string[]): number {
    let count = 0;
    for (const { isBehind, owner } of this.#replication.receivers()) {
      if (isBehind && !except.includes(owner.nodeId)) count++;
    }
    return count;
  }

  /**
   * Returns the first `limit` audiences whose name begins with `prefix` and comes after `after`, in the order of
   * their names.
   */
  names(prefix: string, after: string, limit: number): string[] {
    return this.#subscriptionClaims.table.ids(prefix, after, limit);
  }

  presentMember(channel: string, connectionId: string): StoredMember | undefined {
    return this.#presence.memberOf(channel, connectionId);
  }

  /** Returns an object for listing and watching a channel's members, or undefined if `presence` is off. */
  presenceOf(channel: string): ChannelPresence | undefined {
    if (this.optionsOf(channel).presence !== true) return undefined;
    const circles = this.#circles, audience = channelAudience(channel);
    return {
      load: circles && ((read) => {
        const release = circles.hold(audience);
        circles.touch(audience);
        return Promise.resolve(circles.loaded(audience)).then(read).finally(release);
      }),
      members: () => this.#presence.members(channel),
      connected: () => this.#presence.connected(channel),
      count: () => this.#presence.countOf(channel),
      watchCost: () => this.#presence.watchCostOf(channel),
      watch: (listener, isPerConnection) => {
        let release = circles?.hold(audience);
        const unwatch = this.#presence.watch(channel, listener, isPerConnection);
        return release === undefined ? unwatch : () => {
          unwatch();
          release?.();
          release = undefined;
        };
      },
    };
  }

  /**
   * Adds a local connection to an audience (the connections of a channel or of a user). If the connection is
   * already a member, updates its userId and, if `newInfo` is given, its `info`. Throws `backpressure` if the
   * connection is in too many channels. `brought` replaces the member's state, and has the times of a moved connection.
   * For the result, see `SubscriptionGate.entered`.
   */
  join(
    audience: string,
    connection: LocalConnection,
    newInfo: string | undefined,
    brought?: MemberChange & { readonly joinedAt?: number; readonly admittedAt?: number },
  ): Promise<void> | undefined {
    const { connectionId, details, outbox } = connection;
    const earlier = this.#subscriptions.get(audience, outbox);
    const info = newInfo ?? earlier?.info ?? "null";
    if (earlier?.info === info && earlier.userId === details.userId && brought === undefined) return;
    const { connectionChannelsMax } = this.#options;
    const channels = this.audiencesOf(outbox).size - (details.userId === null ? 0 : 1);
    if (earlier === undefined && channels >= connectionChannelsMax) {
      const rule = `it is in ${connectionChannelsMax} channels, which is the limit (connectionChannelsMax)`;
      throw new FlotillaError("backpressure", `cannot subscribe connection ${shown(connectionId)}: ${rule}`);
    }
    const joinedAt = earlier?.joinedAt ?? brought?.joinedAt ?? this.#clock.wallTime();
    const number = earlier?.number ?? ++this.#lastNumber;
    const memberLength = earlier?.memberLength ?? 0;
    const subscription: Subscription = {
      connectionId,
      userId: details.userId,
      outbox,
      info,
      joinedAt,
      admittedAt: earlier?.admittedAt ?? brought?.admittedAt ?? nextMoment(this.#clock),
      number,
      memberLength,
      ...this.#changeOf(audience, info, earlier, brought),
    };
    this.#subscriptions.add(audience, subscription);
    if (earlier === undefined) {
      for (const watcher of this.watchers) watcher.joined(audience, connectionId, outbox, details.userId);
    }
    if (earlier?.userId !== details.userId) {
      this.consumers.entered?.(placeOf(audience, details.userId));
      if (earlier !== undefined) this.consumers.left?.(placeOf(audience, earlier.userId), true);
    }
    if (isChannel(audience)) {
      if (earlier === undefined) this.#directory.tally.subscriptions++;
      this.#weight += subscriptionWeight(subscription) -
        (earlier === undefined ? 0 : subscriptionWeight(earlier));
    }
    if (this.#hasPresence(audience)) this.#presence.put(audience.slice(1), subscription);
    return earlier === undefined ? outbox.protocol.gate?.entered(audience) : undefined;
  }

  joinUser(userId: string, connection: LocalConnection): void {
    const info = connection.outbox.sink.takes === undefined ? null : ADDRESSED;
    this.join(userAudience(userId), connection, JSON.stringify(info));
  }

  #changeOf(
    audience: string,
    info: string,
    earlier?: Subscription,
    brought?: MemberChange,
  ): MemberChange | undefined {
    const isNewInfo = earlier !== undefined && earlier.info !== info && this.#hasPresence(audience);
    const updatedAt = isNewInfo ? this.#clock.wallTime() : brought?.updatedAt ?? earlier?.updatedAt;
    const state = brought?.state ?? earlier?.state;
    return updatedAt === undefined ? undefined : { updatedAt, ...state !== undefined && { state } };
  }

  /**
   * Removes a connection of this node from an audience. `isFinal` is false if the client may return soon, for
   * example because its connection has closed. Returns false if the connection did not belong to the audience.
   */
  leave(audience: string, outbox: Outbox, isFinal: boolean): boolean {
    const subscription = this.#subscriptions.remove(audience, outbox);
    if (subscription === undefined) return false;
    for (const watcher of this.watchers) watcher.left(audience, outbox);
    outbox.protocol.gate?.left(audience);
    this.consumers.left?.(placeOf(audience, subscription.userId), isFinal);
    if (isChannel(audience)) {
      this.#directory.tally.subscriptions--;
      this.#weight -= subscriptionWeight(subscription);
    }
    // A newer connection with the same id may have joined already, and the two share one entry in the member table.
    if (this.#hasPresence(audience) && !this.includes(audience, subscription.connectionId)) {
      this.#presence.remove(audience.slice(1), subscription, isFinal);
    }
    return true;
  }

  /** Whether the local connection that now has this `connectionId` belongs to the audience. */
  includes(audience: string, connectionId: string): boolean {
    const outbox = this.#directory.localConnection(connectionId)?.outbox;
    return outbox !== undefined && this.#subscriptions.get(audience, outbox) !== undefined;
  }

  /**
   * Records that a client has loaded a member list of `length` characters. Ignored unless the channel has `presence`
   * and the client is subscribed to it.
   */
  listed(channel: string, outbox: Outbox, length: number): void {
    const subscription = this.#subscriptions.get(channelAudience(channel), outbox);
    const count = this.#presence.countOf(channel);
    if (subscription !== undefined && count > 0) subscription.memberLength = Math.ceil(length / count);
  }

  /**
   * Estimates the work that a client's reconnect causes on its new node, in characters of member lists. Assumes that
   * the client restores its subscriptions and loads the same lists again. Returns 0 if the client is in no channel
   * with `presence`, because then a slow reconnect causes no `leave` event.
   */
  reloadCostOf(outbox: Outbox): number {
    const channels = [...this.audiencesOf(outbox)].filter(isChannel);
    if (!channels.some((audience) => this.#hasPresence(audience))) return 0;
    let cost = channels.length * SUBSCRIPTION_COST;
    for (const audience of channels) {
      const memberLength = this.#subscriptions.get(audience, outbox)?.memberLength ?? 0;
      cost += memberLength * this.#presence.countOf(audience.slice(1));
    }
    return cost;
  }

  /** See `Subscriptions.listen`. */
  listen(audience: string): () => void {
    return this.#subscriptions.listen(audience);
  }

  /**
   * Resolves when all connected nodes will send the audience's publications to this node.
   * Waits even for nodes that are suspected to be down, because they may still be publishing. For a channel
   * with `presence`, also waits until every node that is not suspected has received this node's channel
   * members.
   *
   * While a peer is silent, all subscriptions of this node may wait here. Each suspended async function would add
   * about 500 bytes to each of them, so this method and its callers return promises instead of awaiting them.
   */
  confirmed(audience: string): Promise<void> {
    const rest = both(this.#membersConfirmed(audience), this.#circles?.confirmed(audience));
    const isKnown = this.#replication.isConfirmed(this.#subscriptions.changeOf(audience));
    return isKnown ? Promise.resolve(rest) : this.#replication.confirmed().then(() => rest);
  }

  /** Like `confirmed()`, for a channel whose publications do not depend on what the peers know. */
  membersConfirmed(audience: string): Promise<void> | undefined {
    return both(this.#membersConfirmed(audience), this.#circles?.mostlyConfirmed(audience));
  }

  #membersConfirmed(audience: string): Promise<void> | undefined {
    return this.#hasPresence(audience) ? this.#memberReplication.confirmed() : undefined;
  }

  /** Whether this node is still starting and has not yet received all channel members from `nodeId`. */
  #isLearning(nodeId: string): boolean {
    return !this.#hasJoined &&
      [...this.#memberReplication.receivers()].some(({ owner, synced }) =>
        owner.nodeId === nodeId && !synced
      );
  }

  #hasPresence(audience: string): boolean {
    return isChannel(audience) && this.optionsOf(audience.slice(1)).presence === true;
  }

  optionsOf(channel: string): ChannelOptions {
    return this.#patterns.find(([matches]) => matches(channel))?.[1] ?? {};
  }
}

function both(
  one: Promise<void> | undefined,
  other: Promise<unknown> | undefined,
): Promise<void> | undefined {
  return other === undefined ? one : other.then(() => one);
}

function placeOf(audience: string, userId: string | null): Place {
  return isChannel(audience)
    ? { channel: audience.slice(1), userId }
    : { channel: undefined, userId: audience.slice(1) };
}

function serviceOf(replication: Replication): LinkService {
  return {
    up: (session) => replication.up(session),
    frame: (session, _lane, frame) => replication.frame(session, frame),
    down: (session) => replication.down(session),
  };
}
