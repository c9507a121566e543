/** The parts of one node, and the one function that connects them. */
import { Bans } from "../delivery/bans/bans.ts";
import { BanList } from "../delivery/bans/ban_list.ts";
import { BanTimes } from "../delivery/bans/ban_times.ts";
import { PortService } from "../peers/rpc/service.ts";
import { Channels } from "../delivery/channel/channels.ts";
import { describeChannels } from "../delivery/channel/contract.ts";
import { QuietRetention } from "../delivery/channel/history/retention.ts";
import type { Outboxes } from "../delivery/connection/outboxes.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { ROUTER_DEFAULTS } from "../delivery/router/contract.ts";
import { NodeRequests } from "../peers/rpc/node_requests.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import { ClusterStreams } from "../delivery/stream/streams.ts";
import type { Clock } from "../lib/clock.ts";
import { Emitter } from "../lib/events.ts";
import { Fence } from "../lib/fence.ts";
import { Callbacks } from "../lib/load/callbacks.ts";
import { openAccount } from "../lib/load/ledger.ts";
import { Crashes } from "./crashes.ts";
import { Shortages } from "../lib/load/shortages.ts";
import type { Tally } from "../lib/load/tally.ts";
import type { Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import type { Warning } from "../lib/warning.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import { GREETING_PORT, MOVES_PORT, NODE_REQUESTS_PORT, STATUS_PORT } from "../peers/link/ports.ts";
import type { RaftPart } from "../raft/contract.ts";
import { Consumers } from "../store/consumer/consumers.ts";
import type { RedisUser, Store } from "../store/contract.ts";
import { Leases } from "../store/leases/leases.ts";
import { openStore } from "../store/open.ts";
import { Arrivals, type MoveRequests } from "./arrivals.ts";
import type { ClusterEvents } from "./contract.ts";
import { CutOff } from "./cut_off.ts";
import { Departures } from "./departures.ts";
import { Endpoint } from "./endpoint.ts";
import { explainOutage } from "./explain.ts";
import { Lifecycle } from "./lifecycle.ts";
import { LostHosts } from "./lost_hosts.ts";
import { NodeStatuses } from "./node_status.ts";
import { type ResolvedOptions, routerOptionsOf, streamOptionsOf, takesClients } from "./options.ts";
import { Overview } from "./overview.ts";
import { OwnConnections } from "./own_connections.ts";
import { Redirects } from "./redirects.ts";
import { Replies } from "./replies.ts";
import type { Redemption } from "./tickets.ts";
import { TypedEvents } from "./typed_events.ts";

/** The parts of a node, wired by `createCluster()` or by hand. */
export interface ClusterParts {
  readonly links: ClusterLinks;
  readonly directory: Directory;
  readonly router: ClusterRouter;
  readonly outboxes: Outboxes;
  /** This node's Raft component. Undefined if the node takes no part in Raft. */
  readonly raft?: RaftPart | undefined;
  /** The index of `engine`, which is given the node's Redis. Only `createCluster()` sets it. */
  readonly index?: RedisUser | undefined;
  readonly options: ResolvedOptions;
}

/** All that one node consists of. Servers and add-ons use it; applications see only `Cluster`. */
export interface Node {
  readonly options: ResolvedOptions;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly tally: Tally;
  readonly crashes: Crashes;
  readonly shortages: Shortages;
  readonly events: Emitter<ClusterEvents>;
  /** Each returns what an add-on has to say in `/healthz`. */
  readonly addonWarnings: (() => readonly (Warning | undefined)[])[];

  readonly links: ClusterLinks;
  /** The requests of the application and of add-ons to other nodes. */
  readonly rpc: NodeRequests;
  /** What this node and its peers say of themselves, such as their URLs. */
  readonly statuses: NodeStatuses;
  readonly overview: Overview;
  readonly cutOff: CutOff;
  /** Where this node listens. */
  readonly endpoint: Endpoint;

  readonly store: Store;
  readonly logs: Store["logs"];
  readonly consumers: Consumers;
  /** Which nodes the store takes to be alive, and which of them holds a lease. */
  readonly leases: Leases;

  readonly directory: Directory;
  readonly outboxes: Outboxes;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly bans: Bans;
  readonly connections: OwnConnections;
  /** A node has one cache of replies, because a client may repeat a request on another port or path. */
  readonly replies: Replies;
  /** Takes over the SDK clients that move here from other nodes. */
  readonly arrivals: Arrivals;
  readonly typedEvents: TypedEvents;

  readonly lifecycle: Lifecycle;
}

/**
 * Creates the remaining parts. Each registers with the links when it is created, and hears of a new or lost peer in
 * that order. Until `isDiscovering` returns false, the node has not joined.
 */
export function wireNode(parts: ClusterParts, isDiscovering: () => boolean): Node {
  const { links, directory, router, outboxes, options } = parts;
  const { clock, random, logger } = options;
  const common = { links, directory, clock, random, logger };
  const routerOptions = { ...ROUTER_DEFAULTS, ...routerOptionsOf(options) };
  const events = new Emitter<ClusterEvents>(logger);
  const fence = new Fence();

  const streams = new ClusterStreams({
    ...common,
    memory: outboxes.streamMemory,
    options: streamOptionsOf(options),
  });
  const store: Store = openStore(parts, {
    fence,
    hasJoined: () => lifecycle.hasJoined,
    isRunning: () => lifecycle.isRunning,
  });
  const { logs, state: raft } = store;

  const statuses = new NodeStatuses(links, clock, takesClients(options));
  directory.countUnreached = () => statuses.unreached;
  const hosts = new LostHosts(links, clock, statuses);
  const banList = new BanList();
  const banTimes = new BanTimes(logs.store, clock, logger);
  const channels: Channels = new Channels({
    ...common,
    hosts,
    fence,
    logs,
    banList,
    banTimes,
    bans: () => bans,
    circles: directory.circles,
    memory: outboxes.memory,
    options: { ...options, ...routerOptions },
    explain: (thrown) => explainOutage({ links, store }, thrown),
    joined: (options) => lifecycle.joined("use channels", options),
    missingHost: (silentPeers) => statuses.missingHost(silentPeers),
    redact: (unwanted) => consumers.redaction.erase(unwanted),
  });
  const bans: Bans = new Bans({
    ...common,
    hosts,
    fence,
    banList,
    banTimes,
    channels,
    options: { ...options, ...routerOptions },
    closeAtOwner: (connectionId, { code, reason }) => router.closeConnection(connectionId, code, reason),
    joined: (options) => lifecycle.joined("use channels", options),
  });
  router.closeOutbox = (outbox, code, reason) => bans.effects.close(outbox, { code, reason });
  const crashes = new Crashes(clock);
  statuses.onHostLost = (nodeId) => {
    hosts.lost(nodeId);
    crashes.lost(nodeId);
  };
  statuses.onHost = (session) => {
    hosts.met(session.nodeId);
    crashes.met(session.nodeId);
    bans.exchange.met(session);
  };

  const leases = new Leases({
    ...options,
    isGuest: options.guest,
    timeoutMs: options.peerTimeoutMs,
    store: logs.store,
    views: logs.archive.backlogs,
    hasJoined: () => lifecycle.hasJoined,
  });
  const consumers: Consumers = wireConsumers(store, leases, channels, options, () => lifecycle);
  const { rules } = channels.histories;
  const retention = !rules.hasAny || !takesClients(options) ? undefined : new QuietRetention({
    ...common,
    logs,
    rules,
    isReady: () => lifecycle.isRunning && !directory.joining,
    hasAbsentMembers: () =>
      raft?.view().members.some(({ status, witness }) => status === "down" && !witness) === true,
  });
  const rpc: NodeRequests = new NodeRequests({
    ...common,
    port: NODE_REQUESTS_PORT,
    calls: new Callbacks(clock, openAccount("node-requests")),
    options: routerOptions,
    joined: (options) => lifecycle.joined("ask other nodes", options),
  });

  const overview = new Overview({ ...common, raft, statuses, forgetsCrashed: store.engine !== undefined });
  const redirects = new Redirects(clock, statuses, overview);
  const departures = new Departures({ ...common, channels, bans, streams, redirects });
  const cutOff = new CutOff({
    ...parts,
    routerOptions,
    store,
    statuses,
    turnAway: (...client) => lifecycle.turnAway(...client),
  });
  const connections = new OwnConnections({ ...parts, channels, bans, streams, departures, cutOff, events });
  const moves: MoveRequests = new PortService({
    ...common,
    port: MOVES_PORT,
    options: routerOptions,
    joined: (options) => lifecycle.joined("move a client", options),
  }, {
    redeem: (redemption: Redemption) => departures.redeem(redemption),
    release: (ticket: string) => departures.release(ticket),
  });
  const arrivals = new Arrivals({
    ...parts,
    channels,
    bans,
    connections,
    requests: moves,
    takesClients: () => lifecycle.acceptsClients,
  });

  const wired = {
    ...common,
    options,
    events,
    rpc,
    statuses,
    overview,
    cutOff,
    store,
    consumers,
    router,
    streams,
    channels,
    bans,
    connections,
  };
  const lifecycle: Lifecycle = new Lifecycle({
    ...wired,
    raft,
    redirects,
    departures,
    moves,
    retention,
    isDiscovering,
  });
  if (rules.hasLatest) lifecycle.beforeStop(() => channels.latest.saver.flush());

  const node: Node = {
    ...wired,
    tally: directory.tally,
    crashes,
    shortages: new Shortages(clock, logger),
    addonWarnings: [],
    endpoint: new Endpoint(statuses, options),
    logs,
    leases,
    outboxes,
    replies: new Replies(clock),
    arrivals,
    typedEvents: new TypedEvents(options, links),
    lifecycle,
  };
  introduce(node);
  return node;
}

function wireConsumers(
  { logs, time }: Store,
  leases: Leases,
  { audiences }: Channels,
  options: ResolvedOptions,
  lifecycle: () => Lifecycle,
): Consumers {
  return new Consumers({
    ...options,
    leases,
    time,
    joined: () => lifecycle().joined("use consumers"),
    isGuest: options.guest,
    store: logs.store,
    views: logs.archive.backlogs,
    appendBytesMax: logs.appendBytesMax,
    places: { all: () => audiences.places(), leaveDelayMs: (channel) => audiences.leaveDelayMs(channel) },
    listeners: audiences.consumers,
    memoryShare: () => logs.archive.fullness.maxmemory ?? 0,
    demandStore: (action) => logs.demandStore(action),
  });
}

/** Sets what the node tells its peers of itself, and what it tells its application of them. */
function introduce({ links, statuses, overview, store, events, options }: Node): void {
  // Guests and witnesses need the option only if they use channels.
  if (takesClients(options) || Object.keys(options.channels).length > 0) {
    links.greeting.settings.set("channels", describeChannels(options.channels));
  }
  statuses.own = { publicUrl: options.publicUrl ?? null, draining: !takesClients(options) };
  links.register(STATUS_PORT, statuses);
  // Registers last, to emit `nodeup` and `nodedown` after all other services have handled the change.
  links.register(GREETING_PORT, {
    up: ({ nodeId, incarnation }) => events.emit("nodeup", { nodeId, incarnation }),
    down: ({ nodeId, incarnation }, reason) => events.emit("nodedown", { nodeId, incarnation, reason }),
  });
  const raft = store.state;
  if (raft === undefined) return;
  raft.knowledge = overview;
  raft.events.on("leaderchange", (event) => events.emit("leaderchange", event));
  raft.events.on("statechange", (event) => events.emit("statechange", event));
  raft.events.on("storagechange", (event) => events.emit("storagechange", event));
}
