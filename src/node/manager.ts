import { backup } from "../store/backup/backup.ts";
import type { BackupContext } from "../store/backup/context.ts";
import { restore } from "../store/backup/restore.ts";
import { ChannelRequests } from "../delivery/channel/channel_requests.ts";
import { Channels } from "../delivery/channel/channels.ts";
import { describeChannels } from "../delivery/channel/contract.ts";
import { listHistories } from "../delivery/channel/history/listing.ts";
import { doneOf } from "../delivery/channel/orders/bans.ts";
import { QuietRetention } from "../delivery/channel/history/retention.ts";
import type { Outboxes } from "../delivery/connection/outboxes.ts";
import type { ConnectionDetails, ConnectionProvider, ConnectionSink } from "../delivery/connection/sink.ts";
import type { Consumers } from "../store/consumer/consumers.ts";
import type { ConsumerHandler } from "../store/consumer/contract.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { every, type Timer } from "../lib/clock.ts";
import { Tally } from "../lib/load/tally.ts";
import { CLOSE, NOWHERE } from "../lib/net/close_codes.ts";
import { describeThrown, FlotillaError, notRunning, shown } from "../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../lib/events.ts";
import { Fence } from "../lib/fence.ts";
import { silentLogger } from "../lib/logger.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import { Shortages } from "../lib/load/shortages.ts";
import { GREETING_PORT, MOVES_PORT, NODE_REQUESTS_PORT, STATUS_PORT } from "../peers/link/ports.ts";
import { Callbacks } from "../lib/load/callbacks.ts";
import { balances, openAccount } from "../lib/load/ledger.ts";
import {
  type RaftPart,
  type Recovered,
  type ReplicatedMap,
  WAIT_NAMES,
  type WaitOptions,
} from "../raft/contract.ts";
import { type DeliverOptions, type Published, ROUTER_DEFAULTS } from "../delivery/router/contract.ts";
import { NodeRequests } from "../delivery/router/node_requests.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import type { Store } from "../store/contract.ts";
import { openStore, type StoreParts } from "../store/open.ts";
import { ClusterStreams } from "../delivery/stream/streams.ts";
import { Admittance } from "./admittance.ts";
import { Arrivals, type MoveRequests } from "./arrivals.ts";
import { BackDoor } from "./back_door.ts";
import type {
  BroadcastOptions,
  Cluster,
  ClusterEvents,
  ClusterStats,
  ClusterView,
  ConnectionInfo,
  ConnectionPage,
  DrainOptions,
  DrainReport,
  ListOptions,
} from "./contract.ts";
import { Departures } from "./departures.ts";
import { Drain, type DrainParts } from "./drain.ts";
import { type DrainSettings, resolveDrainOptions } from "./drain_options.ts";
import { Joining } from "./joining.ts";
import { nodeConsumers } from "./node_consumers.ts";
import { BROADCAST, DELIVER, DETAILS, EVENTS, LIST, REQUEST, STREAM, WEIGHTS } from "./option_names.ts";
import { type Names, warnOfUnknown, warnOfUnknownEvent } from "../lib/unknown_names.ts";
import { relayedWarning, type Warning } from "../lib/warning.ts";
import { LostHosts } from "./lost_hosts.ts";
import { NodeStatuses } from "./node_status.ts";
import { type ResolvedOptions, routerOptionsOf, streamOptionsOf } from "./options.ts";
import { NO_RAFT, Overview } from "./overview.ts";
import { OwnConnections } from "./own_connections.ts";
import type { RankWeights } from "./rank_targets.ts";
import { Rebalance } from "./rebalance.ts";
import { Redirects } from "./redirects.ts";
import type { Redemption } from "./tickets.ts";

/** The parts of a node, wired by `createCluster()` or by hand. */
export interface ClusterParts {
  readonly links: ClusterLinks;
  readonly directory: Directory;
  readonly router: ClusterRouter;
  readonly outboxes: Outboxes;
  /** This node's Raft component. Undefined if the node takes no part in Raft. */
  readonly raft?: RaftPart | undefined;
  /** The store of the logs, if it is in a Redis that other parts use too. Default: the one that the options name. */
  readonly redis?: StoreParts["redis"];
  readonly options: ResolvedOptions;
}

/**
 * One node of the cluster, as its application sees it. Created by `createCluster()`. A node that was shut
 * down cannot be started again.
 */
export class ClusterManager implements Cluster, AsyncDisposable {
  readonly nodeId: string;
  readonly #parts: ClusterParts;
  readonly #streams: ClusterStreams;
  readonly #store: Store;
  readonly #channels: Channels;
  readonly #consumers: Consumers;
  readonly #retention: QuietRetention | undefined;
  readonly #nodeRequests: NodeRequests;
  readonly #moveRequests: MoveRequests;
  readonly #statuses: NodeStatuses;
  readonly #overview: Overview;
  readonly #connections: OwnConnections;
  readonly #backDoor: BackDoor;
  readonly #events: Emitter<ClusterEvents>;
  readonly #drainParts: DrainParts;
  /** The drain in progress, or an idle instance ready for the next drain. */
  #drain: Drain;
  readonly #rebalance: Rebalance | undefined;
  #state: "new" | "running" | "leaving" | "stopped" = "new";
  #health: Timer | undefined;
  readonly #joining: Joining;
  readonly #admittance: Admittance;
  #stopping: Promise<DrainReport> | undefined;

  constructor(parts: ClusterParts) {
    const { links, directory, outboxes, options } = parts;
    const { clock, random, logger } = options, common = { links, directory, clock, random, logger };
    this.#parts = parts;
    this.nodeId = links.nodeId;
    const streams = this.#streams = new ClusterStreams({
      ...common,
      memory: outboxes.streamMemory,
      options: streamOptionsOf(options),
    });
    const routerOptions = { ...ROUTER_DEFAULTS, ...routerOptionsOf(options) };
    const fence = new Fence();
    const node = { fence, hasJoined: () => this.#joining.isDone, isRunning: () => this.running };
    const { logs, state: raft, engine } = this.#store = openStore(parts, node);
    const statuses = this.#statuses = new NodeStatuses(links, !this.#takesNoClients);
    const hosts = new LostHosts(links, clock, statuses);
    statuses.onHostLost = (nodeId) => hosts.lost(nodeId);
    statuses.onHost = (session) => {
      hosts.met(session.nodeId);
      channels.orders.met(session);
    };
    const channels: Channels = this.#channels = new Channels({
      ...common,
      hosts,
      fence,
      explain: this.#explain,
      closeAtOwner: (connectionId, { code, reason }) =>
        parts.router.closeConnection(connectionId, code, reason),
      circles: directory.circles,
      logs,
      memory: outboxes.memory,
      options: { ...options, ...routerOptions },
      joined: (options) => this.#joined("use channels", options),
      missingHost: (silentPeers) => this.#statuses.missingHost(silentPeers),
      redact: (unwanted) => this.#consumers.redaction.erase(unwanted),
    });
    parts.router.closeOutbox = (outbox, code, reason) =>
      channels.orders.effects.close(outbox, { code, reason });
    this.#consumers = nodeConsumers(logs, this.#channels, options, {
      hasJoined: node.hasJoined,
      joined: () => this.#joined("use consumers"),
    });
    const { rules } = this.#channels.histories;
    this.#retention = !rules.hasAny || this.#takesNoClients ? undefined : new QuietRetention({
      ...common,
      logs,
      rules,
      isReady: () => this.running && !directory.joining,
      hasAbsentMembers: () =>
        raft?.view().members.some(({ status, witness }) => status === "down" && !witness) === true,
    });
    this.#nodeRequests = new NodeRequests({
      ...common,
      port: NODE_REQUESTS_PORT,
      calls: new Callbacks(clock, openAccount("node-requests")),
      options: routerOptions,
      joined: (options) => this.#joined("ask other nodes", options),
    });
    this.#events = new Emitter(logger);
    this.#overview = new Overview({ ...common, raft, statuses, forgetsCrashed: engine !== undefined });
    const redirects = new Redirects(clock, statuses, this.#overview);
    const departures = new Departures({ ...common, channels, streams, redirects });
    this.#connections = new OwnConnections({ ...parts, channels, departures, events: this.#events });
    this.#moveRequests = new ChannelRequests({
      ...common,
      port: MOVES_PORT,
      options: routerOptions,
      joined: (options) => this.#joined("move a client", options),
    }, {
      redeem: (redemption: Redemption) => departures.redeem(redemption),
      release: (ticket: string) => departures.release(ticket),
    });
    this.#joining = new Joining(
      {
        isDiscovering: () => this.isDiscovering,
        refusal: (action) => this.running ? undefined : notRunning(action, this.#state === "new"),
      },
      directory,
      this.#channels,
      clock,
    );
    this.#admittance = new Admittance(links, clock);
    // Guests and witnesses need the option only if they use channels.
    if (!this.#takesNoClients || Object.keys(options.channels).length > 0) {
      links.greeting.settings.set("channels", describeChannels(options.channels));
    }
    const drainParts = this.#drainParts = {
      ...common,
      unhandled: { messages: 0 },
      handOvers: [],
      flushes: rules.hasLatest ? [() => channels.latest.saver.flush()] : [],
      raft,
      channels,
      streams,
      statuses,
      overview: this.#overview,
      redirects,
      departures,
      events: this.#events,
    };
    this.#drain = new Drain(this.#drainParts);
    this.#backDoor = new BackDoor(this, {
      ...drainParts,
      ...parts,
      logs,
      consumers: this.#consumers,
      nodeRequests: this.#nodeRequests,
      statuses: this.#statuses,
      shortages: new Shortages(clock, logger),
      hasStopped: () => this.#state === "stopped",
      arrivals: new Arrivals({
        ...parts,
        channels,
        connections: this.#connections,
        requests: this.#moveRequests,
        takesClients: () => this.running && !this.#turnsClientsAway,
      }),
      turnAway: (endpoint, ownId, requestUrl) => this.#turnAway(endpoint, ownId, requestUrl),
    });
    if (options.rebalance) this.#rebalance = new Rebalance(drainParts);
    this.#statuses.own = { publicUrl: options.publicUrl ?? null, draining: this.#takesNoClients };
    links.register(STATUS_PORT, this.#statuses);
    // Registers last, to emit `nodeup` and `nodedown` after all other services have handled the change.
    links.register(GREETING_PORT, {
      up: ({ nodeId, incarnation }) => this.#events.emit("nodeup", { nodeId, incarnation }),
      down: ({ nodeId, incarnation }, reason) =>
        this.#events.emit("nodedown", { nodeId, incarnation, reason }),
    });
    if (raft !== undefined) raft.knowledge = this.#overview;
    raft?.events.on("leaderchange", (event) => this.#events.emit("leaderchange", event));
    raft?.events.on("statechange", (event) => this.#events.emit("statechange", event));
    raft?.events.on("storagechange", (event) => this.#events.emit("storagechange", event));
    if (logger !== silentLogger) this.#reportUndelivered();
    links.onFatal = (error) => {
      this.#events.emit("fatal", error);
      this.shutdown({ force: true }).catch((thrown) =>
        logger.error("the shutdown failed", describeThrown(thrown))
      );
    };
  }

  get running(): boolean {
    return this.#state === "running" || this.#state === "leaving";
  }

  /** Whether this node is still connecting to the nodes that were running when it started. */
  protected get isDiscovering(): boolean {
    const { links } = this.#parts;
    return links.isDiscovering || this.#store.state?.isDiscovering === true ||
      (links.findsPeersByBroadcast && !this.hasMetAll);
  }

  /** See `NodeStatuses.hasMetHost`. */
  protected get hasMetHost(): boolean {
    return this.#statuses.hasMetHost;
  }

  /** See `NodeStatuses.hasMetAll`. */
  protected get hasMetAll(): boolean {
    return this.#statuses.hasMetAll;
  }

  /** See `Store.engine`. */
  protected get engine(): Store["engine"] {
    return this.#store.engine;
  }

  get ready(): boolean {
    return this.running && !this.#statuses.own.draining && !this.#parts.directory.joining &&
      !this.#admittance.check() && this.#store.isReady();
  }

  get warnings(): readonly string[] {
    const { links } = this.#parts;
    const warnings: (Warning | undefined)[] = [
      relayedWarning(links.refusal ?? links.outage),
      ...this.#store.warnings(),
      ...this.#consumers.warnings,
      ...this.#backDoor.shortages.warnings,
    ];
    return this.running ? [...new Set(warnings)].filter((warning) => warning !== undefined) : [];
  }

  /**
   * Starts the transport, links and timers. Does not wait for other nodes: see `ready`. Rejects with
   * `not-running` if the node was started or shut down before. If anything fails to start, shuts the node down
   * and rejects with the error.
   */
  async start(): Promise<void> {
    if (this.#state !== "new") {
      throw new FlotillaError("not-running", "cannot start this node: it was started or shut down before");
    }
    this.#state = "running";
    const { links, directory, options } = this.#parts;
    directory.start();
    directory.joining = true;
    this.#admittance.start();
    this.#channels.start();
    this.#health = every(options.clock, options.healthCheckIntervalMs, () => {
      this.#admittance.check();
      this.#connections.checkHealth();
    });
    this.#rebalance?.start();
    this.#retention?.start();
    try {
      await this.#store.start();
      if (options.witness !== this.nodeId) this.#consumers.start();
      directory.circles?.start();
      await links.start();
      this.#joining.start();
      if (
        this.#channels.histories.rules.hasAny || this.#channels.histories.rules.hasLatest ||
        options.logs.store !== undefined
      ) {
        this.#store.probe();
      }
    } catch (thrown) {
      await this.shutdown({ force: true });
      throw thrown;
    }
  }

  /**
   * Moves the clients to the other nodes, transfers leadership, and stops this node. Repeated calls share one
   * shutdown, which keeps the deadline of the first call. To stop waiting for the clients to move, call again
   * with `force`, or abort a `signal` that you passed to this method.
   */
  async shutdown(options: DrainOptions = {}): Promise<DrainReport> {
    return await this.#leave(
      "shut down",
      options,
      (settings) => this.#stopping ??= this.#shutdown(settings),
    );
  }

  /**
   * Moves the clients to the other nodes and accepts no new clients until `undrain()`. The node keeps
   * running. Rejects with `invalid-option` if an option is invalid, and with `not-running` if the node is not
   * running.
   */
  async drain(options: DrainOptions = {}): Promise<DrainReport> {
    this.#checkRunning("drain this node");
    return await this.#leave(
      "drain this node",
      options,
      (settings) => this.#drain.run(settings, false),
    );
  }

  /**
   * Resumes accepting clients after `drain()`. Cancels any drain in progress; the remaining clients stay
   * connected. Throws `not-running` if the node is not running or is shutting down.
   */
  undrain(): void {
    this.#checkRunning("end a drain");
    if (this.#stopping !== undefined) {
      throw new FlotillaError("not-running", "cannot end a drain: this node is shutting down");
    }
    this.#drain.cancel();
    this.#drain = new Drain(this.#drainParts);
    this.#statuses.own = { ...this.#statuses.own, draining: this.#takesNoClients };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  // --- Messages and streams, to any connection of the cluster ---

  readonly deliver: Cluster["deliver"] = (connectionIds, data, options) =>
    this.#parts.router.deliver(connectionIds, data, this.#known("deliver", options, DELIVER));
  readonly routeMessage: Cluster["routeMessage"] = (connectionId, data, options) =>
    this.#parts.router.routeMessage(connectionId, data, this.#known("routeMessage", options, DELIVER));
  readonly routeMessages: Cluster["routeMessages"] = (connectionIds, data, options) =>
    this.#parts.router.routeMessages(connectionIds, data, this.#known("routeMessages", options, DELIVER));
  readonly routeText: Cluster["routeText"] = (connectionId, text, options) =>
    this.#parts.router.routeText(connectionId, text, this.#known("routeText", options, DELIVER));
  readonly routeTexts: Cluster["routeTexts"] = (connectionIds, text, options) =>
    this.#parts.router.routeTexts(connectionIds, text, this.#known("routeTexts", options, DELIVER));
  readonly routeJson: Cluster["routeJson"] = (connectionId, value, options) =>
    this.#parts.router.routeJson(connectionId, value, this.#known("routeJson", options, DELIVER));
  readonly routeJsons: Cluster["routeJsons"] = (connectionIds, value, options) =>
    this.#parts.router.routeJsons(connectionIds, value, this.#known("routeJsons", options, DELIVER));
  readonly request: Cluster["request"] = (connectionId, data, options) =>
    this.#parts.router.request(connectionId, data, this.#known("request", options, REQUEST)).catch(
      this.#explain,
    );
  readonly closeConnection: Cluster["closeConnection"] = (connectionId, code = CLOSE.normal, reason = "") =>
    this.#channels.bans.closeConnection(connectionId, { code, reason }).then(doneOf);

  async broadcast(data: string | Uint8Array, options: BroadcastOptions = {}): Promise<Published> {
    this.#checkRunning("broadcast");
    const nodesOf = (): string[] => {
      const { nodeId } = options;
      const nodeIds = this.#upNodeIds;
      if (nodeId === undefined) return nodeIds;
      if (nodeIds.includes(nodeId)) return [nodeId];
      const why = `no node ${shown(nodeId)} is connected; leave out nodeId to reach all nodes`;
      throw new FlotillaError("not-found", `cannot broadcast: ${why}`);
    };
    return await this.#channels.broadcast(data, nodesOf, this.#known("broadcast", options, BROADCAST));
  }

  // --- Channels and users ---

  readonly channel: Cluster["channel"] = (name) => this.#channels.handles.channel(name);
  readonly user: Cluster["user"] = (userId) => {
    const user = this.#channels.handles.user(userId);
    const ids = (): Promise<string[]> => this.#channels.receiversOf(userId);
    return { ...user, stream: async (source, options) => this.deliverStreams(await ids(), source, options) };
  };

  // --- Logs ---

  readonly log: Cluster["log"] = (name) => this.#store.logs.log(name);
  readonly logs: Cluster["logs"] = (query) => this.#store.logs.list(query);
  readonly histories: Cluster["histories"] = (query) =>
    listHistories(this.#store.logs.archive, this.#parts.options.clock, query);
  readonly backup: Cluster["backup"] = (options) => backup(this.#forBackups, options);
  readonly restore: Cluster["restore"] = async (source, options) => {
    const summary = await restore(this.#forBackups, source, options);
    // In Redis, a restore changes the generations, which is a gap already.
    if (options?.only !== "state" && this.#store.logs.boundaries === undefined) {
      await this.#consumers.tellGap();
    }
    return summary;
  };

  readonly consume: Cluster["consume"] = (name, options, handler) =>
    this.#consumers.consume(name, options, handler as ConsumerHandler);
  readonly consumers: Cluster["consumers"] = () => this.#consumers.list();
  readonly removeConsumer: Cluster["removeConsumer"] = (name) => this.#consumers.remove(name);
  readonly skipEvent: Cluster["skipEvent"] = (consumer, id) => this.#consumers.skip(consumer, id);
  readonly retryConsumer: Cluster["retryConsumer"] = (consumer) => this.#consumers.retry(consumer);

  get #forBackups(): BackupContext {
    const { clock, random, logger } = this.#parts.options;
    return { logs: this.#store.logs, clock, random, logger, joined: (action) => this.#joined(action) };
  }

  // --- Requests between nodes ---

  readonly onNodeRequest: Cluster["onNodeRequest"] = (topic, handler) =>
    this.#nodeRequests.handle(topic, handler);
  readonly requestNode: Cluster["requestNode"] = (nodeId, topic, data, options) =>
    this.#nodeRequests.request(nodeId, topic, data, this.#known("requestNode", options, REQUEST)).catch(
      this.#explain,
    );
  readonly requestNodes: Cluster["requestNodes"] = (topic, data, options) =>
    this.#nodeRequests.requestAll(
      () => this.#upNodeIds,
      topic,
      data,
      this.#known("requestNodes", options, REQUEST),
    );

  #known<Options>(call: string, options: Options, names: Names<NonNullable<Options>>): Options {
    return warnOfUnknown(this.#parts.options.logger, call, options, names);
  }

  /** Throws `thrown`. If an outage of the broker or the store may be its cause, its message then says so. */
  readonly #explain = (thrown: unknown): never => {
    const outage = this.#parts.links.outage ?? this.#store.outage();
    const mayFollow = thrown instanceof FlotillaError &&
      ["timeout", "node-lost", "not-found"].includes(thrown.code);
    if (mayFollow && outage !== undefined && !/Redis|RabbitMQ/.test(thrown.message)) {
      thrown.message += `; ${outage}`;
    }
    throw thrown;
  };

  #joined(action: string, options?: DeliverOptions): Promise<number | undefined> {
    return this.#joining.wait(action, options);
  }

  /** This node, and all nodes that are connected to it. */
  get #upNodeIds(): string[] {
    return [this.nodeId, ...[...this.#parts.links.sessions()].map(({ nodeId }) => nodeId)];
  }

  readonly routeStream: Cluster["routeStream"] = (connectionId, readable, options) =>
    this.#streams.routeStream(connectionId, readable, this.#known("routeStream", options, STREAM));
  readonly routeStreams: Cluster["routeStreams"] = (connectionIds, readable, options) =>
    this.#streams.routeStreams(connectionIds, readable, this.#known("routeStreams", options, STREAM));
  readonly deliverStream: Cluster["deliverStream"] = (connectionId, readable, options) =>
    this.#streams.deliverStream(connectionId, readable, this.#known("deliverStream", options, STREAM));
  readonly deliverStreams: Cluster["deliverStreams"] = (connectionIds, readable, options) =>
    this.#streams.deliverStreams(connectionIds, readable, this.#known("deliverStreams", options, STREAM));
  readonly openStream: Cluster["openStream"] = (connectionId, options) =>
    this.#streams.openStream(connectionId, this.#known("openStream", options, STREAM));

  // --- Connections of this node ---

  /** Sets the provider from which `registerConnection()` gets the socket if the caller passes none. */
  setConnectionProvider(provider: ConnectionProvider): void {
    this.#connections.provider = provider;
  }

  /**
   * Registers a local connection with the cluster. Its socket is `sink`, or by default the one that the
   * connection provider returns for `connectionId`. Throws `not-found` if there is no socket,
   * `invalid-option` if the id, the details or the socket are invalid, and `not-running` after `shutdown()`.
   */
  registerConnection(
    connectionId: string,
    details: Partial<ConnectionDetails> = {},
    sink?: ConnectionSink,
  ): void {
    if (this.#state === "stopped") throw notRunning(`register ${shown(connectionId)}`, false);
    this.#connections.register(connectionId, this.#known("registerConnection", details, DETAILS), sink);
  }

  /**
   * Unregisters a local connection without closing its socket. If `sink` is given and is no longer the
   * connection's socket, the connection stays registered.
   */
  unregisterConnection(connectionId: string, sink?: ConnectionSink): void {
    this.#connections.unregister(connectionId, sink);
  }

  // --- Information about the cluster ---

  getConnectionNodeId(connectionId: string): string | undefined {
    return this.#parts.router.getConnectionNodeId(connectionId);
  }

  async getConnection(connectionId: string): Promise<ConnectionInfo | undefined> {
    this.#checkRunning(`look up ${shown(connectionId)}`);
    const timeoutMs = this.#parts.options.deliveryTimeoutMs;
    const description = await this.#parts.directory.describe(connectionId, { timeoutMs });
    // A shutdown ends the lookup without a result, even if the connection exists.
    if (description === undefined) this.#checkRunning(`look up ${shown(connectionId)}`);
    return description && { connectionId, nodeId: description.nodeId, ...description.details };
  }

  async listConnections(options: ListOptions): Promise<ConnectionPage> {
    await this.#joined("list connections");
    const page = await this.#parts.directory.list(this.#known("listConnections", options, LIST));
    // After a shutdown, the page lacks the connections of the peers that had not answered yet.
    this.#checkRunning("list connections");
    return page;
  }

  /**
   * Pings a node and resolves with the round-trip time in milliseconds; 0 for this node. Rejects with
   * `node-lost` or `timeout`.
   */
  async measureLatency(nodeId: string): Promise<number> {
    return nodeId === this.nodeId ? 0 : await this.#parts.links.measureLatency(nodeId);
  }

  /**
   * Returns the quality of the link to a node, from 0 (unreachable or unknown) to 100. Returns 100 for this
   * node.
   */
  getNetworkQuality(nodeId: string): number {
    return nodeId === this.nodeId ? 100 : this.#parts.links.peer(nodeId)?.quality ?? 0;
  }

  /**
   * Returns the nodeId of the node that should get the next client, possibly this node. Returns undefined
   * while no node can take clients. The result may be a node with `publicUrl: null`. See `rankTargets()`.
   */
  getOptimalNode(weights?: Partial<RankWeights>): string | undefined {
    return this.#overview.optimalNode(this.#known("getOptimalNode", weights, WEIGHTS));
  }

  /** The number of connections of each node, by nodeId. Includes nodes that are down, with 0. */
  get connectionCounts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#overview.nodes().map(({ nodeId, connections }) => [nodeId, connections]));
  }

  // --- Raft: see RaftNode ---

  get state(): ReplicatedMap {
    return this.#raft.map;
  }

  get isLeader(): boolean {
    return this.#store.state?.isLeader ?? false;
  }

  get leaderId(): string | null {
    return this.#store.state?.leaderId ?? null;
  }

  get term(): number {
    return this.#store.state?.term ?? 0;
  }

  async transferLeadership(nodeId?: string, options?: WaitOptions): Promise<void> {
    await this.#raft.transferLeadership(nodeId, this.#known("transferLeadership", options, WAIT_NAMES));
  }

  async removeNode(nodeId: string, options?: WaitOptions): Promise<void> {
    await this.#raft.removeNode(nodeId, this.#known("removeNode", options, WAIT_NAMES));
  }

  async recover(options?: WaitOptions): Promise<Recovered> {
    return await this.#raft.recover(this.#known("recover", options, WAIT_NAMES));
  }

  view(): ClusterView {
    return this.#overview.view();
  }

  stats(): ClusterStats {
    const { links, directory, router, outboxes } = this.#parts;
    const { slowConsumers, ...out } = outboxes.counters;
    return {
      connections: this.connectionCounts,
      routed: { ...router.routed },
      publications: Tally.of(directory).publications,
      ...out,
      streams: this.#streams.inFlight,
      links: links.stats(),
      index: directory.circles?.stats() ?? null,
      memory: balances(),
      repairs: this.#connections.repairs + directory.stats().repairs + this.#channels.repairs,
      rejected: {
        ...this.#backDoor.rejected,
        replaced: this.#connections.replacements,
        "slow-consumer": slowConsumers,
      },
    };
  }

  on<Name extends keyof ClusterEvents>(
    name: Name,
    listener: (event: ClusterEvents[Name]) => void,
  ): Unsubscribe {
    warnOfUnknownEvent(this.#parts.options.logger, "cluster.on", name, EVENTS);
    if (name === "undelivered") this.#reportUndelivered();
    return this.#events.on(name, listener);
  }

  /**
   * Makes the router report undelivered messages. To save the cost of reports that nobody reads, this method
   * is called only if the application has a logger or an `undelivered` listener.
   */
  #reportUndelivered(): void {
    const { router, options: { logger } } = this.#parts;
    router.onUndelivered = (connectionId, outcome, nodeId) => {
      const event = { connectionId, outcome, nodeId };
      logger.debug("a message was not delivered", event);
      this.#events.emit("undelivered", event);
    };
  }

  /**
   * The URL at which clients reach this node. Set it if the URL is only known after the node has begun to
   * listen. The other nodes are informed.
   */
  set publicUrl(url: string | null) {
    this.#statuses.announceUrl(url);
  }

  get publicUrl(): string | null {
    return this.#statuses.own.publicUrl;
  }

  /** Whether this node is a guest or a witness. Neither accepts clients. */
  get #takesNoClients(): boolean {
    const { guest, witness } = this.#parts.options;
    return guest || witness === this.nodeId;
  }

  /** Throws `not-running` if the node is not running. `action` completes "cannot …" in the error. */
  #checkRunning(action: string): void {
    if (!this.running) throw notRunning(action, this.#state === "new");
  }

  /**
   * The shared part of `drain()` and `shutdown()`: checks the options and calls `leave`. With `force`, or
   * when the signal is aborted, redirects the remaining clients at once.
   */
  async #leave(
    action: string,
    options: DrainOptions,
    leave: (settings: DrainSettings) => Promise<DrainReport>,
  ): Promise<DrainReport> {
    const settings = resolveDrainOptions(action, options);
    const { force, signal } = settings;
    const drain = this.#drain;
    const hurry = (): void => drain.hurry();
    if (force || signal?.aborted === true) hurry();
    signal?.addEventListener("abort", hurry, { once: true });
    try {
      return await leave(settings);
    } finally {
      signal?.removeEventListener("abort", hurry);
    }
  }

  get #raft(): RaftPart {
    const raft = this.#store.state;
    if (raft === undefined) {
      throw new FlotillaError(
        "unsupported",
        `cannot use Raft on node ${shown(this.nodeId)}: ${NO_RAFT.reason}`,
      );
    }
    return raft;
  }

  async #shutdown(settings: DrainSettings): Promise<DrainReport> {
    const { links, directory, router } = this.#parts, raft = this.#store.state;
    if (this.#state === "running") this.#state = "leaving";
    if (!settings.force) raft?.beginToStop?.();
    const report = await this.#drain.run(settings, true);
    const hasFoundAll = (): boolean => !this.#channels.isFinding && directory.circles?.isSeeking !== true;
    if (!hasFoundAll()) await this.#drain.awaitCondition(hasFoundAll);
    if (!this.#consumers.leave()) await this.#drain.awaitCondition(() => this.#consumers.leave());
    if (!settings.force && !this.#consumers.leave()) await this.#consumers.hurry();
    this.#consumers.stop();
    if (!this.#store.leave()) await this.#drain.awaitCondition(() => this.#store.leave());
    this.#state = "stopped";
    this.#health?.cancel();
    this.#rebalance?.stop();
    this.#retention?.stop();
    if (!settings.force) await raft?.leave();
    router.stop();
    // Ends the pending lookups. If the router were still running, it would report their messages as `not-found`.
    this.#joining.stop();
    this.#channels.stop();
    this.#nodeRequests.stop();
    this.#moveRequests.stop();
    const parting = [directory.circles?.stop(), settings.force ? undefined : this.#store.handOver()];
    const logsStopped = parting.some(Boolean)
      ? Promise.all(parting).then(() => this.#store.stop())
      : this.#store.stop();
    await this.#drain.awaitSentMessages();
    await links.stop();
    raft?.stop();
    // The directory must stop after the links, because ending a peer session still updates the directory.
    directory.stop();
    this.#channels.end();
    for (const connection of [...directory.localConnections()]) this.#connections.forget(connection);
    await logsStopped;
    return report;
  }

  get #turnsClientsAway(): boolean {
    return this.#statuses.own.draining && !this.#drain.isGivingNotice;
  }

  /** See `Serving.turnAway`. */
  #turnAway(endpoint: string, ownId: string | null, requestUrl?: string): string | null {
    if (this.#turnsClientsAway) return this.#drain.turnAway(endpoint, ownId, requestUrl);
    if (this.running) return null;
    if (this.#state === "new") {
      const { logger } = this.#parts.options;
      logger.warn("refused a client, because this node was not started: call start() of the cluster");
    }
    return NOWHERE;
  }
}
