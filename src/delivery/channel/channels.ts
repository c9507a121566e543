import type { Circles } from "../../peers/circle/circles.ts";
import type { Joined } from "../../peers/rpc/contract.ts";
import type { ClientMemory } from "../connection/client_memory.ts";
import { MESSAGE_MEMORY_BYTES, type Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Fence } from "../../lib/fence.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { Links } from "../../peers/link/contract.ts";
import { CHANNEL_LISTS_PORT } from "../../peers/link/ports.ts";
import { type AccountName, defaultBytes, openAccount } from "../../lib/load/ledger.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { StoredMember } from "../../protocol/members.ts";
import type { StateChange } from "../../protocol/commands.ts";
import type { Published, PublishOptions, RouterOptions } from "../router/contract.ts";
import { EVERYONE, Publisher } from "../router/publisher.ts";
import { ADDRESSED, Audiences, channelAudience, isChannel } from "./audiences.ts";
import { ChannelList } from "./channel_list.ts";
import { PortService } from "../../peers/rpc/service.ts";
import type { ChannelsOptions } from "./contract.ts";
import { Feeds } from "./presence/feeds.ts";
import type { Hosts } from "../bans/contract.ts";
import { Handles } from "./handles.ts";
import { Histories, type HistoriesContext } from "./history/histories.ts";
import type { BanTimes } from "../bans/ban_times.ts";
import { Starts, type StartsOptions } from "./history/starts.ts";
import { Latest } from "./latest/latest.ts";
import { saveEverywhere } from "./latest/save_requests.ts";
import { stateOf } from "./member_info.ts";
import { MemberLists } from "./member_lists.ts";
import { type ListCalls, type ListRequests, MemberQueries } from "./member_queries.ts";
import { Memberships } from "./memberships.ts";
import { MessageListeners } from "./message_listeners.ts";
import { MissedFrames } from "./missed_frames.ts";
import type { Bans } from "../bans/bans.ts";
import type { BanList } from "../bans/ban_list.ts";
import { OwnerRequests, type OwnerRequestsContext } from "./owner_requests.ts";
import { PresenceListeners } from "./presence/listeners.ts";
import { PublicationBarrier } from "./publication_barrier.ts";
import { PublicationCount } from "./publication_count.ts";
import { Readers } from "./reading/readers.ts";
import type { MemberChange } from "./subscriptions.ts";
import { Transfers } from "./transfers.ts";

/** What the scheduler counts for reading a member for a channel's first watcher. */
const WATCHED_MEMBER_STEPS = 4;
/** What a client is charged for each member of a channel that it leaves. Each may have got its `join` and `leave`. */
const PRESENCE_STEPS = 15;
/** However low `clientBytesMax` is, a client can subscribe to 1,000 channels at once. */
const REQUEST_BYTES_MIN = 32 * 1_048_576;

export interface ChannelsContext
  extends Pick<OwnerRequestsContext, "missingHost">, Pick<HistoriesContext, "logs" | "redact"> {
  readonly links: Pick<
    Links,
    "nodeId" | "greeting" | "incarnation" | "peer" | "register" | "session" | "sessions"
  >;
  readonly hosts: Hosts;
  readonly banList: BanList;
  readonly banTimes: BanTimes;
  /** They are created after the channels, on which they act. */
  readonly bans: () => Bans;
  /** Raised by bans. Publications and the store's writes wait for it. */
  readonly fence: Fence;
  /** Throws an error of a call, with the outage that may have caused it. */
  readonly explain: (thrown: unknown) => never;
  readonly directory: Pick<
    Directory,
    "tally" | "joining" | "localConnection" | "localConnections" | "lookup" | "search" | "countUnreached"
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

/** Connects the parts of channels: see README.md. */
export class Channels {
  /** See `ChannelsOptions`. */
  readonly connectionChannelsMax: number;
  /** Holds the pending channel requests of all clients. */
  readonly requestBudget: ByteBudget;
  /** Limits the memory for the answers of `authorize` that this node caches for all its clients. */
  readonly rightsBudget: ByteBudget;
  readonly audiences: Audiences;
  readonly memberships: Memberships;
  readonly handles: Handles;
  readonly histories: Histories;
  readonly latest: Latest;
  readonly readers: Readers;
  readonly transfers: Transfers;
  readonly barrier: PublicationBarrier;
  readonly #context: ChannelsContext;
  readonly #publisher: Publisher;
  readonly #count: PublicationCount;
  /** The requests for `add()` and `remove()`. */
  readonly ownerRequests: OwnerRequests;
  /**
   * The requests that list or count members. Clients can cause thousands of them. If they shared
   * the limits of `ownerRequests`, a client could block its own removal.
   */
  readonly #listRequests: ListRequests;
  readonly #missedFrames: MissedFrames;
  readonly #feeds: Feeds;
  readonly memberLists: MemberLists;
  readonly channelList: ChannelList;

  /** Registers services with `links`, so it must run before `links` is started. */
  constructor(context: ChannelsContext) {
    const { links, directory, memory, clock, logger, options, joined } = context;
    this.#context = context;
    const { tally } = directory;
    this.#count = new PublicationCount(tally, clock);
    this.connectionChannelsMax = options.connectionChannelsMax;
    const scheduler = Scheduler.of(clock);
    // These accounts grow and shrink with `clientBytesMax`, of which the outboxes have half.
    const bytesOf = (name: AccountName): number => defaultBytes(name, 8 * memory.bytesMax);
    const account = (name: AccountName): ByteBudget => openAccount(name, bytesOf(name));
    this.requestBudget = openAccount("requests", Math.max(bytesOf("requests"), REQUEST_BYTES_MIN));
    this.rightsBudget = account("rights");
    this.#missedFrames = new MissedFrames(clock, () => this.#exposedClients());
    const missed = (): void => {
      this.#missedFrames.sendToAll();
      this.readers.missed();
    };
    this.audiences = new Audiences(context, missed, account("departed"));
    const starts = new Starts(options, clock, context.banList, context.banTimes);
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
    if (histories.rules.hasAny) this.audiences.watchers.push(histories);
    if (histories.rules.hasLatest) this.audiences.watchers.push(latest);
    const messageListeners = new MessageListeners(this.audiences, logger, histories, latest);
    this.readers = new Readers({
      histories,
      listeners: messageListeners,
      audiences: this.audiences,
      banList: context.banList,
      clock,
      isGuest: options.guest,
    });
    this.#feeds = new Feeds(scheduler, memory, bytesOf("presence"));
    this.transfers = new Transfers(this.audiences, this.#feeds, clock);
    this.memberships = new Memberships({
      ...context,
      audiences: this.audiences,
      histories,
      feeds: this.#feeds,
      transfers: this.transfers,
    });
    this.#publisher = new Publisher({
      links,
      recipients: (audience) =>
        audience === EVERYONE
          ? this.transfers.everyone(directory.localConnections())
          : this.audiences.of(audience),
      channelOf: (audience) => isChannel(audience) ? audience.slice(1) : undefined,
      divert: histories.rules.hasLatest ? (copies) => latest.receive(copies) : undefined,
      listenerCall: (audience, data, head) => messageListeners.callFor(audience, data, head),
      memory,
      clock,
      options,
      joined,
      fence: context.fence,
      countUnreached: () => directory.countUnreached(),
    });
    this.ownerRequests = new OwnerRequests(context, {
      add: (args) => this.transfers.whenThawed(args.connectionId, () => this.memberships.add(args)),
      remove: (args) =>
        this.transfers.whenThawed(args.connectionId, () => this.memberships.removeAfterEarlier(args)),
    });
    this.#listRequests = new PortService<ListCalls>({ ...context, port: CHANNEL_LISTS_PORT }, {
      members: (query) => queries.answer(query),
      counts: (audiences) => audiences.map((audience) => this.audiences.countOf(audience)),
      names: (query) => this.channelList.known(query),
      saveValues: (userId) => latest.saver.flush(userId),
    });
    this.barrier = new PublicationBarrier(context, this.#publisher);
    const queries = new MemberQueries(context, this.audiences, this.#listRequests);
    this.memberLists = new MemberLists(context, this.audiences, queries, this.#feeds, account("lists"));
    this.channelList = new ChannelList(context, this.audiences, this.#listRequests);
    this.handles = new Handles({
      logger,
      explain: context.explain,
      options,
      scheduler,
      audiences: this.audiences,
      publisher: this.#publisher,
      count: this.#count,
      histories,
      latest,
      ownerRequests: this.ownerRequests,
      bans: context.bans,
      memberLists: this.memberLists,
      messageListeners,
      readers: this.readers,
      presenceListeners: new PresenceListeners(logger),
      presenceOf: (name) => this.memberships.demandPresence(name),
    });
  }

  start(): void {
    this.audiences.start();
    this.histories.start();
    this.latest.start();
    this.#context.joined().then(() => {
      this.audiences.joined();
      this.readers.joined();
    }, () => {});
  }

  /**
   * Stops waiting for replies from other nodes. After this call, attempts to publish reject with
   * `not-running`. Idempotent.
   */
  stop(): void {
    this.#publisher.stop();
    this.ownerRequests.stop();
    this.latest.saver.stop();
    this.readers.stop();
    this.#listRequests.stop();
    this.barrier.stop();
  }

  /** Cancels all timers. Must be called after all sessions with other nodes have ended. */
  end(): void {
    this.#missedFrames.stop();
    this.#feeds.stop();
    this.audiences.stop();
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
    return [...outbox ? this.audiences.audiencesOf(outbox) : []].filter(isChannel).map((
      each,
    ) => each.slice(1));
  }

  // --- For servers ---

  /** Resolves with the ids of the connections that get what is sent to a user. */
  async receiversOf(userId: string): Promise<string[]> {
    const connections = await this.memberLists.ofUser(userId);
    return connections.filter(({ info }) => info !== ADDRESSED).map(({ connectionId }) => connectionId);
  }

  /** Throws `unsupported` unless the option `feature` of the channel lets clients use that feature. */
  demand(name: string, feature: "ephemeral" | "state"): void {
    if (this.audiences.optionsOf(name)[feature] === true) return;
    const rule = `set the option channels: { "…": { ${feature}: true } } of createCluster() for it`;
    throw new FlotillaError("unsupported", `cannot use ${feature} in channel ${shown(name)}: ${rule}`);
  }

  /** Checks a client's new state. Throws `unsupported`, `too-large` or `invalid-option`. */
  stateChange(name: string, { json, ageMs }: StateChange): MemberChange {
    this.demand(name, "state");
    return { state: stateOf(json), updatedAt: Math.max(this.#context.clock.wallTime() - ageMs, 1) };
  }

  /** See `Outbox.addressedOnly`. Does nothing unless this node has the connection. */
  addressedOnly(connectionId: string): void {
    this.#context.directory.localConnection(connectionId)?.outbox.addressedOnly();
  }

  /** What it costs to send a client the `join` and `leave` events of channel `name`. A first watcher reads all members. */
  watchSteps(name: string): number {
    return (this.audiences.presenceOf(name)?.watchCost() ?? 0) * WATCHED_MEMBER_STEPS;
  }

  /** What it costs the nodes to tell the members of channel `name` that a client has joined and left. */
  presenceSteps(name: string): number {
    return (this.audiences.presenceOf(name)?.count() ?? 0) * PRESENCE_STEPS;
  }

  /** Whether this node has the memory for a message of `bytes` that could also wait. May evict slow clients. */
  makeRoom(bytes: number): boolean {
    return this.#context.memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES, false);
  }

  hasPresence(name: string): boolean {
    return this.audiences.optionsOf(name).presence === true;
  }

  /** Returns a connection of this node as a member of channel `name`, if it is one. */
  memberOf(name: string, outbox: Outbox): Pick<StoredMember, "connectionId" | "userId" | "info"> | undefined {
    return this.audiences.subscriptionOf(channelAudience(name), outbox);
  }

  /** Whether a connection of this node is subscribed to channel `name`. */
  isSubscribed(connectionId: string, name: string): boolean {
    return this.audiences.includes(channelAudience(name), connectionId);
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
      if ([...this.audiences.audiencesOf(outbox)].some(isExposed)) yield outbox;
    }
  }
}
