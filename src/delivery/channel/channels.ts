/**
 * See README.md. This folder may import lib, link, replica, circle, directory, connection, router and protocol.
 */
import type { Circles } from "../../peers/circle/circles.ts";
import type { ClientMemory } from "../connection/client_memory.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import { MESSAGE_MEMORY_BYTES, type Outbox } from "../connection/outbox.ts";
import type { ConnectionSink, RemovedBy } from "../connection/sink.ts";
import type { Directory } from "../directory/directory.ts";
import { routeName } from "../directory/ids.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Fence } from "../../lib/fence.ts";
import type { Logger } from "../../lib/logger.ts";
import { nextMoment } from "../../lib/moment.ts";
import type { Random } from "../../lib/random.ts";
import type { Links } from "../../peers/link/contract.ts";
import { CHANNEL_LISTS_PORT } from "../../peers/link/ports.ts";
import { type AccountName, defaultBytes, openAccount } from "../../lib/load/ledger.ts";
import { type Job, Scheduler } from "../../lib/load/scheduler.ts";
import type { TimeShare } from "../../lib/load/time_share.ts";
import type { ProducerMark } from "../../store/log/store.ts";
import type { StoredMember } from "../../protocol/members.ts";
import type { MembersEncoder, StateChange } from "../../protocol/commands.ts";
import type { Frame } from "../../protocol/contract.ts";
import type { Joined, Published, PublishOptions, RouterOptions } from "../router/contract.ts";
import { EVERYONE, Publisher, type Sender } from "../router/publisher.ts";
import {
  ADDRESSED,
  Audiences,
  channelAudience,
  type ChannelPresence,
  isChannel,
  userAudience,
} from "./audiences.ts";
import { ChannelList, type ChannelQuery, type ListedChannel } from "./channel_list.ts";
import { ChannelRequests } from "./channel_requests.ts";
import { type ChannelPublishOptions, type ChannelsOptions, checkChannelName } from "./contract.ts";
import { Feeds } from "./presence/feeds.ts";
import { Handles } from "./handles.ts";
import { Histories, type HistoriesContext } from "./history/histories.ts";
import { BanTimes } from "./history/ban_times.ts";
import { Starts, type StartsOptions } from "./history/starts.ts";
import { Latest } from "./latest/latest.ts";
import { saveEverywhere } from "./latest/save_requests.ts";
import { stateOf } from "./member_info.ts";
import { MemberLists } from "./member_lists.ts";
import { type ListCalls, type ListRequests, MemberQueries } from "./member_queries.ts";
import { MessageListeners } from "./message_listeners.ts";
import { MissedFrames } from "./missed_frames.ts";
import { Bans } from "./orders/bans.ts";
import { OrderBook } from "./orders/book.ts";
import { CATCH_UP_MS, type Close, type Hosts } from "./orders/contract.ts";
import { Effects } from "./orders/effects.ts";
import { Orders } from "./orders/orders.ts";
import { type Membership, noConnection, OwnerRequests, type OwnerRequestsContext } from "./owner_requests.ts";
import { PresenceListeners } from "./presence/listeners.ts";
import { PublicationBarrier } from "./publication_barrier.ts";
import { PublicationCount } from "./publication_count.ts";
import { Readers } from "./reading/readers.ts";
import type { MemberChange } from "./subscriptions.ts";
import { Transfers } from "./transfers.ts";

/** What the scheduler counts for ending a subscription, and for reading a member for a channel's first watcher. */
const LEAVE_STEPS = 10;
const WATCHED_MEMBER_STEPS = 4;
/** What a client is charged for each member of a channel that it leaves. Each may have got its `join` and `leave`. */
const PRESENCE_STEPS = 15;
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
/** However low `clientBytesMax` is, a client can subscribe to 1,000 channels at once. */
const REQUEST_BYTES_MIN = 32 * 1_048_576;

export interface ChannelsContext
  extends Pick<OwnerRequestsContext, "missingHost">, Pick<HistoriesContext, "logs" | "redact"> {
  readonly links: Pick<
    Links,
    "nodeId" | "greeting" | "incarnation" | "peer" | "register" | "session" | "sessions"
  >;
  readonly hosts: Hosts;
  /** Raised by bans. Publications and the store's writes wait for it. */
  readonly fence: Fence;
  /** Throws an error of a call, with the outage that may have caused it. */
  readonly explain: (thrown: unknown) => never;
  /** See `ClusterRouter.closeConnection`. */
  readonly closeAtOwner: (connectionId: string, close: Close) => Promise<boolean>;
  readonly directory: Pick<
    Directory,
    "tally" | "joining" | "localConnection" | "localConnections" | "lookup" | "search"
  >;
  readonly circles?: Circles | undefined;
  /** The memory budget for messages queued for this node's clients. */
  readonly memory: Pick<ClientMemory, "makeRoom" | "bytesMax" | "used">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options:
    & ChannelsOptions
    & StartsOptions
    & Pick<RouterOptions, "deliveryTimeoutMs" | "messageBytesMax" | "waitingBytesMax">
    & { readonly clockSkewMaxMs: number; readonly peerTimeoutMs: number; readonly guest: boolean };
  /** Resolves once this node has joined the cluster. Calls that involve peers wait until then. */
  readonly joined: Joined;
}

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

export class Channels {
  /** See `ChannelsOptions`. */
  readonly connectionChannelsMax: number;
  /** Holds the pending channel requests of all clients. */
  readonly requestBudget: ByteBudget;
  /** Limits the memory for the answers of `authorize` that this node caches for all its clients. */
  readonly rightsBudget: ByteBudget;
  readonly orders: Orders;
  readonly bans: Bans;
  readonly handles: Handles;
  readonly histories: Histories;
  readonly latest: Latest;
  readonly transfers: Transfers;
  readonly barrier: PublicationBarrier;
  /** What consumers need to know of this node's connections. */
  readonly forConsumers: Pick<Audiences, "consumers" | "places" | "leaveDelayMs">;
  readonly #context: ChannelsContext;
  readonly #audiences: Audiences;
  readonly #publisher: Publisher;
  readonly #count: PublicationCount;
  /** The requests for `add()` and `remove()`. */
  readonly #ownerRequests: OwnerRequests;
  /**
   * The requests that list or count members. Clients can cause thousands of them. If they shared
   * the limits of `#ownerRequests`, a client could block its own removal.
   */
  readonly #listRequests: ListRequests;
  readonly #readers: Readers;
  readonly #banTimes: BanTimes;
  readonly #missedFrames: MissedFrames;
  readonly #feeds: Feeds;
  readonly #memberLists: MemberLists;
  readonly #channelList: ChannelList;
  readonly #scheduler: Scheduler;
  /** How many calls of `add()` for this node's connections wait for the confirmation of peers. */
  #waitingAdds = 0;
  readonly #endAdd = (): void => void this.#waitingAdds--;

  /** Registers services with `links`, so it must run before `links` is started. */
  constructor(context: ChannelsContext) {
    const { links, directory, memory, clock, logger, options, joined } = context;
    this.#context = context;
    const { tally } = directory;
    this.#count = new PublicationCount(tally, clock);
    this.connectionChannelsMax = options.connectionChannelsMax;
    this.#scheduler = Scheduler.of(clock);
    // These accounts grow and shrink with `clientBytesMax`, of which the outboxes have half.
    const bytesOf = (name: AccountName): number => defaultBytes(name, 8 * memory.bytesMax);
    const account = (name: AccountName): ByteBudget => openAccount(name, bytesOf(name));
    this.requestBudget = openAccount("requests", Math.max(bytesOf("requests"), REQUEST_BYTES_MIN));
    this.rightsBudget = account("rights");
    this.#missedFrames = new MissedFrames(clock, () => this.#exposedClients());
    this.#audiences = new Audiences(context, () => this.#missedFrames.sendToAll(), account("departed"));
    this.forConsumers = this.#audiences;
    const book = new OrderBook();
    this.#banTimes = new BanTimes(context.logs.store, clock, logger);
    const starts = new Starts(options, clock, book, this.#banTimes);
    const histories = this.histories = new Histories({
      ...context,
      recoveries: tally.recoveries,
      starts,
      unsaved: () => latest.deletions,
    });
    const latest: Latest = this.latest = new Latest({
      ...context,
      saveEverywhere: (userId, timeoutMs) => saveEverywhere(context, this.#listRequests, userId, timeoutMs),
    }, histories);
    if (histories.rules.hasAny) this.#audiences.watchers.push(histories);
    if (histories.rules.hasLatest) this.#audiences.watchers.push(latest);
    const messageListeners = new MessageListeners(this.#audiences, logger, histories, latest);
    this.#readers = new Readers(histories, messageListeners, clock);
    this.#feeds = new Feeds(this.#scheduler, memory, bytesOf("presence"));
    this.transfers = new Transfers(this.#audiences, this.#feeds, clock);
    this.#publisher = new Publisher({
      links,
      recipients: (audience) =>
        audience === EVERYONE
          ? this.transfers.everyone(directory.localConnections())
          : this.#audiences.of(audience),
      divert: histories.rules.hasLatest ? (copies) => latest.receive(copies) : undefined,
      listenerCall: (audience, data, head) => messageListeners.callFor(audience, data, head),
      memory,
      clock,
      options,
      joined,
      fence: context.fence,
    });
    this.#ownerRequests = new OwnerRequests(context, {
      add: (args) => this.transfers.whenThawed(args.connectionId, () => this.#addHere(args)),
      remove: (args) => this.transfers.whenThawed(args.connectionId, () => this.#removeAfterEarlier(args)),
    });
    const effects = new Effects({
      book,
      clock,
      directory,
      histories,
      audiences: this.#audiences,
      remove: (outbox, name) => this.#removeAndNotify(outbox, name, "application"),
    });
    this.orders = new Orders(context, book, effects, this.#audiences);
    this.bans = new Bans({
      orders: this.orders,
      directory,
      ownerRequests: this.#ownerRequests,
      scheduler: this.#scheduler,
      closeAtOwner: context.closeAtOwner,
      clock,
      record: (time, userId, channel) =>
        histories.rules.isUsed
          ? this.#banTimes.record(time, userId, channel && channelAudience(channel))
          : undefined,
    });
    this.#listRequests = new ChannelRequests<ListCalls>({ ...context, port: CHANNEL_LISTS_PORT }, {
      members: (query) => queries.answer(query),
      counts: (audiences) => audiences.map((audience) => this.#audiences.countOf(audience)),
      names: (query) => this.#channelList.known(query),
      saveValues: (userId) => latest.saver.flush(userId),
    });
    this.barrier = new PublicationBarrier(context, this.#publisher);
    const queries = new MemberQueries(context, this.#audiences, this.#listRequests);
    this.#memberLists = new MemberLists(context, this.#audiences, queries, this.#feeds, account("lists"));
    this.#channelList = new ChannelList(context, this.#audiences, this.#listRequests);
    this.handles = new Handles({
      logger,
      explain: context.explain,
      options,
      scheduler: this.#scheduler,
      audiences: this.#audiences,
      publisher: this.#publisher,
      count: this.#count,
      histories,
      latest,
      ownerRequests: this.#ownerRequests,
      bans: this.bans,
      memberLists: this.#memberLists,
      messageListeners,
      readers: this.#readers,
      presenceListeners: new PresenceListeners(logger),
      presenceOf: (name) => this.#presenceOf(name),
    });
  }

  start(): void {
    this.#audiences.start();
    this.histories.start();
    this.latest.start();
    this.#context.joined().then(() => this.#audiences.joined(), () => {});
  }

  /** Whether this node has received the subscribers and members of all connected nodes. */
  get synced(): boolean {
    return this.#audiences.synced;
  }

  /** Whether this node has reached `nodeSubscriptionsMax`. */
  get isFull(): boolean {
    return this.#audiences.isFull;
  }

  /**
   * Stops waiting for replies from other nodes. After this call, attempts to publish reject with
   * `not-running`. Idempotent.
   */
  stop(): void {
    this.#publisher.stop();
    this.#ownerRequests.stop();
    this.orders.stop();
    this.latest.saver.stop();
    this.#readers.stop();
    this.#listRequests.stop();
    this.barrier.stop();
  }

  /** Cancels all timers. Must be called after all sessions with other nodes have ended. */
  end(): void {
    this.#missedFrames.stop();
    this.#feeds.stop();
    this.#audiences.stop();
  }

  /**
   * Runs one step of a recount of the subscriptions and channel members. Returns how many counts it
   * corrected.
   */
  verify(): number {
    return this.#audiences.verify();
  }

  get repairs(): number {
    return this.#audiences.repairs;
  }

  // --- Publishing ---

  /** Sends a message to every connection on the selected nodes. `nodesOf` returns the ids of these nodes. */
  async broadcast(
    data: string | Uint8Array,
    nodesOf: () => Iterable<string>,
    options: PublishOptions,
  ): Promise<Published> {
    const everyone = { audience: EVERYONE };
    return await this.#count.of(
      everyone,
      data,
      () => this.#publisher.publish(everyone, data, { nodesOf: () => [...nodesOf()] }, options),
    );
  }

  /** See `Publisher.isFinding`. */
  get isFinding(): boolean {
    return this.#publisher.isFinding;
  }

  /** Returns the channels to which a connection of this node is subscribed. */
  channelsOf(connectionId: string): string[] {
    const outbox = this.#context.directory.localConnection(connectionId)?.outbox;
    return [...outbox ? this.#audiences.audiencesOf(outbox) : []].filter(isChannel).map((
      each,
    ) => each.slice(1));
  }

  /** See `Handles.publish`. */
  publish(
    name: string,
    data: string | Uint8Array,
    options?: ChannelPublishOptions,
    sender?: Sender,
    mark?: ProducerMark,
  ): Promise<Published> {
    return this.handles.publish(name, data, options, sender, mark);
  }

  // --- For servers ---

  /** See `MemberLists.forHttp`. */
  membersForHttp(name: string, before: string, after: string): Promise<ReadableStream<Uint8Array>> {
    return this.#memberLists.forHttp(name, before, after);
  }

  /** Resolves with a channel's members, as the client's protocol encodes them. See `MemberLists.forClient`. */
  membersForClient(
    connectionId: string,
    sink: ConnectionSink,
    name: string,
    share: TimeShare,
    checkWanted: () => void,
    encode?: MembersEncoder,
  ): Promise<Frame> {
    const list = this.#memberLists.forClient(name, sink, share, checkWanted, encode);
    list.then(({ length }) => {
      const connection = this.#connectionOf(connectionId, sink);
      if (connection !== undefined) this.#audiences.listed(name, connection.outbox, length);
    }, () => {});
    return list;
  }

  /** Resolves with the ids of the connections that get what is sent to a user. */
  async receiversOf(userId: string): Promise<string[]> {
    const connections = await this.#memberLists.ofUser(userId);
    return connections.filter(({ info }) => info !== ADDRESSED).map(({ connectionId }) => connectionId);
  }

  /** See `Presence.disconnectedWeight`. */
  get disconnectedWeight(): number {
    return this.#audiences.disconnectedWeight;
  }

  /** See `Audiences.reloadCostOf`. */
  reloadCostOf(outbox: Outbox): number {
    return this.#audiences.reloadCostOf(outbox);
  }

  /** See `ChannelList.page`. */
  list(query: ChannelQuery): Promise<ListedChannel[]> {
    return this.#channelList.page(query);
  }

  // --- This node's own connections ---

  /**
   * Should be awaited before a client learns that it is connected. With circles, other nodes could otherwise miss it
   * until the index has its names.
   */
  expect(
    connectionId: string,
    userId: string | undefined,
    channels: readonly string[],
  ): Promise<unknown> | undefined {
    return this.#context.circles?.expect([
      routeName(connectionId),
      ...userId === undefined ? [] : [userAudience(userId)],
      ...channels.map(channelAudience),
    ]);
  }

  /** Must be called after a local connection is registered. */
  opened(connection: LocalConnection): void {
    const { userId } = connection.details;
    if (userId !== null) this.#audiences.joinUser(userId, connection);
    this.orders.effects.catchUp(connection);
  }

  /** Must be called when a local connection is re-registered with the same socket. */
  changed(connection: LocalConnection, earlier: LocalConnection): void {
    const { details: { userId }, outbox } = connection;
    if (userId === earlier.details.userId) return;
    if (earlier.details.userId !== null) this.#leave(userAudience(earlier.details.userId), outbox, false);
    outbox.signedInAt = nextMoment(this.#context.clock);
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
   * Subscribes a connection of this node, like `Channel.add`. Throws `closed` unless `sink` is still
   * the socket of the connection.
   */
  subscribe(
    connectionId: string,
    sink: ConnectionSink,
    name: string,
    options: SubscribeOptions,
  ): Promise<void> {
    checkChannelName(name);
    const connection = this.#connectionOf(connectionId, sink);
    if (connection === undefined) {
      throw new FlotillaError("closed", `cannot subscribe connection ${shown(connectionId)}: it has closed`);
    }
    this.#subscribe(connection, name, options.info, options.presence === true, options.state);
    return options.confirm === false ? Promise.resolve() : this.#confirmed(name, connection.outbox);
  }

  /** Throws `unsupported` unless the option `feature` of the channel lets clients use that feature. */
  demand(name: string, feature: "ephemeral" | "state"): void {
    if (this.#audiences.optionsOf(name)[feature] === true) return;
    const rule = `set the option channels: { "…": { ${feature}: true } } of createCluster() for it`;
    throw new FlotillaError("unsupported", `cannot use ${feature} in channel ${shown(name)}: ${rule}`);
  }

  /** Checks a client's new state. Throws `unsupported`, `too-large` or `invalid-option`. */
  stateChange(name: string, { json, ageMs }: StateChange): MemberChange {
    this.demand(name, "state");
    return { state: stateOf(json), updatedAt: Math.max(this.#context.clock.wallTime() - ageMs, 1) };
  }

  /** Gives a member of this node a state from `stateChange()`. Throws `not-found` unless it is subscribed. */
  setState(connectionId: string, sink: ConnectionSink, name: string, change: MemberChange): void {
    const connection = this.#connectionOf(connectionId, sink);
    if (connection === undefined || !this.isSubscribed(connectionId, name)) {
      throw new FlotillaError("not-found", `cannot set the state in channel ${shown(name)}: subscribe first`);
    }
    this.#audiences.join(channelAudience(name), connection, undefined, change);
  }

  /** See `Outbox.addressedOnly`. Does nothing unless this node has the connection. */
  addressedOnly(connectionId: string): void {
    this.#context.directory.localConnection(connectionId)?.outbox.addressedOnly();
  }

  /** What it costs to send a client the `join` and `leave` events of channel `name`. A first watcher reads all members. */
  watchSteps(name: string): number {
    return (this.#audiences.presenceOf(name)?.watchCost() ?? 0) * WATCHED_MEMBER_STEPS;
  }

  /** What it costs the nodes to tell the members of channel `name` that a client has joined and left. */
  presenceSteps(name: string): number {
    return (this.#audiences.presenceOf(name)?.count() ?? 0) * PRESENCE_STEPS;
  }

  /**
   * Calls `unregister` for a connection whose socket has closed, usually at once. If many connections with many
   * channels close together, spreads the calls over turns of the event loop.
   */
  paceClose(connectionId: string, unregister: () => void): void {
    const outbox = this.#context.directory.localConnection(connectionId)?.outbox;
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

  /**
   * Resolves once the peers have confirmed this node's subscription to the channel. A node that has just
   * started first waits until it has joined the cluster. A history needs no confirmation, so a dead peer delays nothing.
   */
  #confirmed(name: string, outbox: Outbox): Promise<void> {
    const audience = channelAudience(name), subscriber = this.histories.subscriberOf(audience, outbox);
    const confirmed = subscriber === undefined
      ? (): Promise<void> => this.#audiences.confirmed(audience)
      : async (): Promise<void> => {
        await subscriber.started;
        if (this.histories.rules.hasLackingPeer) return await this.#audiences.confirmed(audience);
        const members = this.#audiences.membersConfirmed(audience);
        if (members !== undefined) await Promise.race([members, sleep(this.#context.clock, MEMBERS_MS_MAX)]);
      };
    return this.#context.directory.joining ? this.#context.joined().then(confirmed) : confirmed();
  }

  /** Returns the outbox of a connection of this node, unless it has closed or `sink` is no longer its socket. */
  outboxOf(connectionId: string, sink: ConnectionSink): Outbox | undefined {
    return this.#connectionOf(connectionId, sink)?.outbox;
  }

  /** Whether this node has the memory for a message of `bytes` that could also wait. May evict slow clients. */
  makeRoom(bytes: number): boolean {
    return this.#context.memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES, false);
  }

  hasPresence(name: string): boolean {
    return this.#audiences.optionsOf(name).presence === true;
  }

  /** Returns a connection of this node as a member of channel `name`, if it is one. */
  memberOf(name: string, outbox: Outbox): Pick<StoredMember, "connectionId" | "userId" | "info"> | undefined {
    return this.#audiences.subscriptionOf(channelAudience(name), outbox);
  }

  /** Returns a connection of any node as a member of channel `name`, if this node's presence has it. */
  presentMember(name: string, connectionId: string): StoredMember | undefined {
    return this.#audiences.presentMember(name, connectionId);
  }

  /** See `MemberLists.connected`. */
  connectedMembers(name: string): Promise<readonly StoredMember[]> {
    return this.#memberLists.connected(name);
  }

  /** Whether a connection of this node is subscribed to channel `name`. */
  isSubscribed(connectionId: string, name: string): boolean {
    return this.#audiences.includes(channelAudience(name), connectionId);
  }

  /**
   * Ends a subscription. Returns false if there was none. If `isFinal` is false, the `leave` event waits for
   * `leaveDelayMs`, as it does after a lost connection.
   */
  unsubscribe(connectionId: string, sink: ConnectionSink, name: string, isFinal = true): boolean {
    const connection = this.#connectionOf(connectionId, sink);
    return connection !== undefined && this.#leave(channelAudience(name), connection.outbox, isFinal);
  }

  /** Like `Channel.remove`, but does nothing if `sink` is no longer the connection's socket. */
  revoke(connectionId: string, sink: ConnectionSink, name: string): void {
    const connection = this.#connectionOf(connectionId, sink);
    if (connection !== undefined) this.#removeAndNotify(connection.outbox, name, "renewal");
  }

  /** Returns the local connection with this id, unless it has closed or a newer socket has replaced `sink`. */
  #connectionOf(connectionId: string, sink: ConnectionSink): LocalConnection | undefined {
    const connection = this.#context.directory.localConnection(connectionId);
    return connection?.outbox.sink === sink ? connection : undefined;
  }

  /**
   * Removes a connection from a channel, and tells its sink (see `ConnectionSink.removedFrom`). Returns false if
   * the connection was not subscribed.
   */
  #removeAndNotify(outbox: Outbox, name: string, by: RemovedBy): boolean {
    const audience = channelAudience(name);
    const userId = this.#audiences.subscriptionOf(audience, outbox)?.userId ?? null;
    if (userId !== null && this.histories.subscriberOf(audience, outbox) !== undefined) {
      void this.#banTimes.record(Math.floor(this.#context.clock.wallTime()), userId, audience);
    }
    const wasSubscribed = this.#leave(audience, outbox, true);
    const wasWanted = outbox.sink.removedFrom?.(name, by) === true;
    const frames = outbox.protocol.channels;
    // A full outbox must not drop this frame, or the client would believe that it is still subscribed.
    if (frames !== undefined && (wasSubscribed || wasWanted)) outbox.sendFrame(frames.removed(name));
    return wasSubscribed;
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
    const presence = wantsPresence ? this.#presenceOf(name) : undefined;
    const audience = channelAudience(name);
    const isKnown = change?.state === this.#audiences.subscriptionOf(audience, connection.outbox)?.state;
    const told = this.#audiences.join(audience, connection, info, isKnown ? undefined : change);
    if (presence !== undefined) this.#feeds.add(name, presence, connection.outbox);
    return told;
  }

  #leave(audience: string, outbox: Outbox, isFinal: boolean): boolean {
    if (isChannel(audience)) this.#feeds.remove(audience.slice(1), outbox.sink);
    outbox.discard(audience);
    return this.#audiences.leave(audience, outbox, isFinal);
  }

  /** Yields the outboxes of the clients that are in a channel of which a partition may have hidden something. */
  *#exposedClients(): Iterable<Outbox> {
    const { histories } = this, { isComplete, isLatest } = histories.rules;
    for (const { outbox } of this.#context.directory.localConnections()) {
      // A gate tells of the gaps in a history, and the store brings a latest value. The SDK must load the members again
      // in any case.
      const trustsStore = isComplete && outbox.protocol.gate !== undefined;
      const isStored = (audience: string): boolean =>
        isLatest(audience) || histories.subscriberOf(audience, outbox) !== undefined;
      const isExposed = (audience: string): boolean =>
        isChannel(audience) && !(trustsStore && isStored(audience));
      if ([...this.#audiences.audiencesOf(outbox)].some(isExposed)) yield outbox;
    }
  }

  // --- Requests of other nodes ---

  /** Does not await, because a suspended call would keep a closed connection in memory. */
  #addHere(
    { connectionId, name, info }: Membership & { readonly info: string | undefined },
  ): Promise<void> {
    const connection = this.#context.directory.localConnection(connectionId);
    if (connection === undefined) throw noConnection(connectionId);
    if (this.#waitingAdds >= this.#audiences.weight + SURPLUS_ADDS_MAX) {
      const why = "too many calls of add() are waiting for a slow node; try again later";
      throw new FlotillaError("backpressure", `cannot add connection ${shown(connectionId)}: ${why}`);
    }
    const told = this.#subscribe(connection, name, info, false);
    const subscription = this.#audiences.subscriptionOf(channelAudience(name), connection.outbox);
    if (subscription !== undefined) subscription.admittedAt = nextMoment(this.#context.clock);
    this.#waitingAdds++;
    const confirmed = this.#confirmed(name, connection.outbox);
    return (told === undefined ? confirmed : confirmed.then(() => told)).finally(this.#endAdd);
  }

  /** First gives the client the earlier messages of a history. Later calls of `add()` and `remove()` wait meanwhile. */
  #removeAfterEarlier(membership: Membership): boolean | Promise<boolean> {
    const { connectionId, name } = membership;
    const outbox = this.#context.directory.localConnection(connectionId)?.outbox;
    const earlier = outbox && this.histories.catchUp(outbox, CATCH_UP_MS, channelAudience(name));
    if (earlier === undefined) return this.#removeHere(membership);
    const thaw = this.transfers.freeze(connectionId);
    return earlier.then(() => {
      thaw();
      return this.transfers.whenThawed(connectionId, () => this.#removeHere(membership));
    });
  }

  #removeHere({ connectionId, name }: Membership): boolean {
    const outbox = this.#context.directory.localConnection(connectionId)?.outbox;
    if (outbox === undefined) throw noConnection(connectionId);
    return this.#removeAndNotify(outbox, name, "application");
  }

  /** Throws `unsupported` unless the channel has `presence` enabled. */
  #presenceOf(name: string): ChannelPresence {
    const presence = this.#audiences.presenceOf(name);
    if (presence !== undefined) return presence;
    const rule = 'set the option channels: { "…": { presence: true } } of createCluster() for it';
    throw new FlotillaError("unsupported", `cannot see who joins channel ${shown(name)}: ${rule}`);
  }
}
