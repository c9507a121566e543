import { backup } from "../store/backup/backup.ts";
import type { BackupContext } from "../store/backup/context.ts";
import { restore } from "../store/backup/restore.ts";
import { listHistories } from "../delivery/channel/history/listing.ts";
import { doneOf } from "../delivery/bans/bans.ts";
import type { ConnectionDetails, ConnectionProvider, ConnectionSink } from "../delivery/connection/sink.ts";
import type { ConsumerHandler } from "../store/consumer/contract.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { FlotillaError, notRunning, shown } from "../lib/errors.ts";
import type { Unsubscribe } from "../lib/events.ts";
import { silentLogger } from "../lib/logger.ts";
import { balances } from "../lib/load/ledger.ts";
import {
  type RaftPart,
  type Recovered,
  type ReplicatedMap,
  WAIT_NAMES,
  type WaitOptions,
} from "../raft/contract.ts";
import type { Published } from "../delivery/router/contract.ts";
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
import { BROADCAST, DELIVER, DETAILS, EVENTS, LIST, REQUEST, STREAM, WEIGHTS } from "./option_names.ts";
import { checkName, checkNames, rejectionOfNames } from "../lib/option_rules.ts";
import { relayedWarning, type Warning } from "../lib/warning.ts";
import { NO_RAFT } from "./overview.ts";
import { explainOutage } from "./explain.ts";
import { type ClusterParts, type Node, wireNode } from "./node.ts";
import type { RankWeights } from "./rank_targets.ts";

/**
 * One node of the cluster, as its application sees it. Created by `createCluster()`. A node that was shut
 * down cannot be started again.
 */
export class ClusterManager implements Cluster, AsyncDisposable {
  readonly nodeId: string;
  /** @internal For Flotilla's own servers and add-ons. */
  readonly node: Node;

  constructor(parts: ClusterParts) {
    this.nodeId = parts.links.nodeId;
    this.node = wireNode(parts, () => this.isDiscovering);
    if (this.node.logger !== silentLogger) this.#reportUndelivered();
  }

  get running(): boolean {
    return this.node.lifecycle.isRunning;
  }

  /** Whether this node is still connecting to the nodes that were running when it started. */
  protected get isDiscovering(): boolean {
    const { links, store, statuses } = this.node;
    return links.isDiscovering || store.state?.isDiscovering === true ||
      (links.findsPeersByBroadcast && !statuses.hasMetAll);
  }

  get ready(): boolean {
    return this.node.lifecycle.isReady;
  }

  get warnings(): readonly string[] {
    const { links } = this.node;
    const warnings: (Warning | undefined)[] = [
      this.node.cutOff.warning,
      relayedWarning(links.refusal ?? links.outage),
      relayedWarning(links.detour),
      ...this.node.store.warnings(),
      ...this.node.consumers.warnings,
      ...this.node.shortages.warnings,
      ...this.node.addonWarnings.flatMap((warningsOf) => warningsOf()),
    ];
    return this.running ? [...new Set(warnings)].filter((warning) => warning !== undefined) : [];
  }

  /**
   * Starts the transport, links and timers. Does not wait for other nodes: see `ready`. Rejects with
   * `not-running` if the node was started or shut down before. If anything fails to start, shuts the node down
   * and rejects with the error.
   */
  async start(): Promise<void> {
    await this.node.lifecycle.start();
  }

  /**
   * Moves the clients to the other nodes, transfers leadership, and stops this node. Repeated calls share one
   * shutdown, which keeps the deadline of the first call. To stop waiting for the clients to move, call again
   * with `force`, or abort a `signal` that you passed to this method.
   */
  async shutdown(options: DrainOptions = {}): Promise<DrainReport> {
    return await this.node.lifecycle.shutdown(options);
  }

  /**
   * Moves the clients to the other nodes and accepts no new clients until `undrain()`. The node keeps
   * running. Rejects with `invalid-option` if an option is invalid, and with `not-running` if the node is not
   * running.
   */
  async drain(options: DrainOptions = {}): Promise<DrainReport> {
    return await this.node.lifecycle.drain(options);
  }

  /**
   * Resumes accepting clients after `drain()`. Cancels any drain in progress; the remaining clients stay
   * connected. Throws `not-running` if the node is not running or is shutting down.
   */
  undrain(): void {
    this.node.lifecycle.undrain();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.shutdown();
  }

  // --- Messages and streams, to any connection of the cluster ---

  readonly deliver: Cluster["deliver"] = (connectionIds, data, options) =>
    rejectionOfNames("deliver", options, DELIVER) ?? this.node.router.deliver(connectionIds, data, options);
  readonly routeMessage: Cluster["routeMessage"] = (connectionId, data, options) =>
    rejectionOfNames("routeMessage", options, DELIVER) ??
      this.node.router.routeMessage(connectionId, data, options);
  readonly routeMessages: Cluster["routeMessages"] = (connectionIds, data, options) =>
    rejectionOfNames("routeMessages", options, DELIVER) ??
      this.node.router.routeMessages(connectionIds, data, options);
  readonly routeText: Cluster["routeText"] = (connectionId, text, options) =>
    rejectionOfNames("routeText", options, DELIVER) ??
      this.node.router.routeText(connectionId, text, options);
  readonly routeTexts: Cluster["routeTexts"] = (connectionIds, text, options) =>
    rejectionOfNames("routeTexts", options, DELIVER) ??
      this.node.router.routeTexts(connectionIds, text, options);
  readonly routeJson: Cluster["routeJson"] = (connectionId, value, options) =>
    rejectionOfNames("routeJson", options, DELIVER) ??
      this.node.router.routeJson(connectionId, value, options);
  readonly routeJsons: Cluster["routeJsons"] = (connectionIds, value, options) =>
    rejectionOfNames("routeJsons", options, DELIVER) ??
      this.node.router.routeJsons(connectionIds, value, options);
  readonly request: Cluster["request"] = (connectionId, data, options) =>
    rejectionOfNames("request", options, REQUEST) ??
      this.node.router.request(connectionId, data, options).catch(
        this.#explain,
      );
  readonly closeConnection: Cluster["closeConnection"] = (connectionId, code = CLOSE.normal, reason = "") =>
    this.node.bans.closeConnection(connectionId, { code, reason }).then(doneOf);

  async broadcast(data: string | Uint8Array, options: BroadcastOptions = {}): Promise<Published> {
    this.node.lifecycle.demandRunning("broadcast");
    const nodesOf = (): string[] => {
      const { nodeId } = options;
      const nodeIds = this.#upNodeIds;
      if (nodeId === undefined) return nodeIds;
      if (nodeIds.includes(nodeId)) return [nodeId];
      const why = `no node ${shown(nodeId)} is connected; leave out nodeId to reach all nodes`;
      throw new FlotillaError("not-found", `cannot broadcast: ${why}`);
    };
    return await this.node.channels.broadcast(data, nodesOf, checkNames("broadcast", options, BROADCAST));
  }

  // --- Channels and users ---

  readonly channel: Cluster["channel"] = (name) => this.node.channels.handles.channel(name);
  readonly user: Cluster["user"] = (userId) => {
    const user = this.node.channels.handles.user(userId);
    const ids = (): Promise<string[]> => this.node.channels.receiversOf(userId);
    return { ...user, stream: async (source, options) => this.deliverStreams(await ids(), source, options) };
  };

  // --- Logs ---

  readonly log: Cluster["log"] = (name) => this.node.logs.log(name);
  readonly logs: Cluster["logs"] = (query) => this.node.logs.list(query);
  readonly histories: Cluster["histories"] = (query) =>
    listHistories(this.node.logs.archive, this.node.clock, query);
  readonly backup: Cluster["backup"] = (options) => backup(this.#forBackups, options);
  readonly restore: Cluster["restore"] = async (source, options) => {
    const summary = await restore(this.#forBackups, source, options);
    // In Redis, a restore changes the generations, which is a gap already.
    if (options?.only !== "state" && this.node.logs.boundaries === undefined) {
      await this.node.consumers.tellGap();
    }
    return summary;
  };

  readonly consume: Cluster["consume"] = (name, options, handler) =>
    this.node.consumers.consume(name, options, handler as ConsumerHandler);
  readonly consumers: Cluster["consumers"] = () => this.node.consumers.list();
  readonly removeConsumer: Cluster["removeConsumer"] = (name) => this.node.consumers.remove(name);
  readonly skipEvent: Cluster["skipEvent"] = (consumer, id) => this.node.consumers.skip(consumer, id);
  readonly retryConsumer: Cluster["retryConsumer"] = (consumer) => this.node.consumers.retry(consumer);

  get #forBackups(): BackupContext {
    const { clock, random, logger } = this.node.options;
    return {
      logs: this.node.logs,
      clock,
      random,
      logger,
      joined: (action) => this.node.lifecycle.joined(action),
    };
  }

  // --- Requests between nodes ---

  readonly onNodeRequest: Cluster["onNodeRequest"] = (topic, handler) => this.node.rpc.handle(topic, handler);
  readonly requestNode: Cluster["requestNode"] = (nodeId, topic, data, options) =>
    rejectionOfNames("requestNode", options, REQUEST) ??
      this.node.rpc.request(nodeId, topic, data, options).catch(
        this.#explain,
      );
  readonly requestNodes: Cluster["requestNodes"] = (topic, data, options) =>
    rejectionOfNames("requestNodes", options, REQUEST) ?? this.node.rpc.requestAll(
      () => this.#upNodeIds,
      topic,
      data,
      options,
    );

  readonly #explain = (thrown: unknown): never => explainOutage(this.node, thrown);

  /** This node, and all nodes that are connected to it. */
  get #upNodeIds(): string[] {
    return [this.nodeId, ...[...this.node.links.sessions()].map(({ nodeId }) => nodeId)];
  }

  readonly routeStream: Cluster["routeStream"] = (connectionId, readable, options) =>
    rejectionOfNames("routeStream", options, STREAM) ??
      this.node.streams.routeStream(connectionId, readable, options);
  readonly routeStreams: Cluster["routeStreams"] = (connectionIds, readable, options) =>
    rejectionOfNames("routeStreams", options, STREAM) ??
      this.node.streams.routeStreams(connectionIds, readable, options);
  readonly deliverStream: Cluster["deliverStream"] = (connectionId, readable, options) =>
    rejectionOfNames("deliverStream", options, STREAM) ??
      this.node.streams.deliverStream(connectionId, readable, options);
  readonly deliverStreams: Cluster["deliverStreams"] = (connectionIds, readable, options) =>
    rejectionOfNames("deliverStreams", options, STREAM) ??
      this.node.streams.deliverStreams(connectionIds, readable, options);
  readonly openStream: Cluster["openStream"] = (connectionId, options) =>
    this.node.streams.openStream(connectionId, checkNames("openStream", options, STREAM));

  // --- Connections of this node ---

  /** Sets the provider from which `registerConnection()` gets the socket if the caller passes none. */
  setConnectionProvider(provider: ConnectionProvider): void {
    this.node.connections.provider = provider;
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
    if (this.node.lifecycle.hasStopped) throw notRunning(`register ${shown(connectionId)}`, false);
    this.node.connections.register(connectionId, checkNames("registerConnection", details, DETAILS), sink);
  }

  /**
   * Unregisters a local connection without closing its socket. If `sink` is given and is no longer the
   * connection's socket, the connection stays registered.
   */
  unregisterConnection(connectionId: string, sink?: ConnectionSink): void {
    const { connections } = this.node;
    if (sink === undefined) connections.unregister(connectionId);
    else connections.release(connections.of(connectionId, sink));
  }

  // --- Information about the cluster ---

  getConnectionNodeId(connectionId: string): string | undefined {
    return this.node.router.getConnectionNodeId(connectionId);
  }

  async getConnection(connectionId: string): Promise<ConnectionInfo | undefined> {
    this.node.lifecycle.demandRunning(`look up ${shown(connectionId)}`);
    const timeoutMs = this.node.options.deliveryTimeoutMs;
    const description = await this.node.directory.describe(connectionId, { timeoutMs });
    // A shutdown ends the lookup without a result, even if the connection exists.
    if (description === undefined) this.node.lifecycle.demandRunning(`look up ${shown(connectionId)}`);
    return description && { connectionId, nodeId: description.nodeId, ...description.details };
  }

  async listConnections(options: ListOptions): Promise<ConnectionPage> {
    await this.node.lifecycle.joined("list connections");
    const page = await this.node.directory.list(checkNames("listConnections", options, LIST));
    // After a shutdown, the page lacks the connections of the peers that had not answered yet.
    this.node.lifecycle.demandRunning("list connections");
    return page;
  }

  /**
   * Pings a node and resolves with the round-trip time in milliseconds; 0 for this node. Rejects with
   * `node-lost` or `timeout`.
   */
  async measureLatency(nodeId: string): Promise<number> {
    return nodeId === this.nodeId ? 0 : await this.node.links.measureLatency(nodeId);
  }

  /**
   * Returns the quality of the link to a node, from 0 (unreachable or unknown) to 100. Returns 100 for this
   * node.
   */
  getNetworkQuality(nodeId: string): number {
    return nodeId === this.nodeId ? 100 : this.node.links.peer(nodeId)?.quality ?? 0;
  }

  /**
   * Returns the nodeId of the node that should get the next client, possibly this node. Returns undefined
   * while no node can take clients. The result may be a node with `publicUrl: null`. See `rankTargets()`.
   */
  getOptimalNode(weights?: Partial<RankWeights>): string | undefined {
    return this.node.overview.optimalNode(checkNames("getOptimalNode", weights, WEIGHTS));
  }

  /** The number of connections of each node, by nodeId. Includes nodes that are down, with 0. */
  get connectionCounts(): Readonly<Record<string, number>> {
    return Object.fromEntries(
      this.node.overview.nodes().map(({ nodeId, connections }) => [nodeId, connections]),
    );
  }

  // --- Raft: see RaftNode ---

  get state(): ReplicatedMap {
    return this.#raft.map;
  }

  get isLeader(): boolean {
    return this.node.store.state?.isLeader ?? false;
  }

  get leaderId(): string | null {
    return this.node.store.state?.leaderId ?? null;
  }

  get term(): number {
    return this.node.store.state?.term ?? 0;
  }

  async transferLeadership(nodeId?: string, options?: WaitOptions): Promise<void> {
    await this.#raft.transferLeadership(nodeId, checkNames("transferLeadership", options, WAIT_NAMES));
  }

  async removeNode(nodeId: string, options?: WaitOptions): Promise<void> {
    await this.#raft.removeNode(nodeId, checkNames("removeNode", options, WAIT_NAMES));
  }

  async recover(options?: WaitOptions): Promise<Recovered> {
    return await this.#raft.recover(checkNames("recover", options, WAIT_NAMES));
  }

  view(): ClusterView {
    return this.node.overview.view();
  }

  stats(): ClusterStats {
    const { links, directory, router, outboxes, tally } = this.node;
    const { slowConsumers, ...out } = outboxes.counters;
    return {
      connections: this.connectionCounts,
      routed: { ...router.routed },
      publications: tally.publications,
      ...out,
      streams: this.node.streams.inFlight,
      links: links.stats(),
      index: directory.circles?.stats() ?? null,
      memory: balances(),
      repairs: this.node.connections.repairs + directory.stats().repairs +
        this.node.channels.audiences.repairs,
      rejected: {
        ...tally.rejected,
        replaced: this.node.connections.replacements,
        "slow-consumer": slowConsumers,
      },
    };
  }

  on<Name extends keyof ClusterEvents>(
    name: Name,
    listener: (event: ClusterEvents[Name]) => void,
  ): Unsubscribe {
    checkName("cluster.on", "event", String(name), EVENTS);
    if (name === "undelivered") this.#reportUndelivered();
    return this.node.events.on(name, listener);
  }

  /**
   * Makes the router report undelivered messages. To save the cost of reports that nobody reads, this method
   * is called only if the application has a logger or an `undelivered` listener.
   */
  #reportUndelivered(): void {
    const { router, options: { logger } } = this.node;
    router.onUndelivered = (connectionId, outcome, nodeId) => {
      const event = { connectionId, outcome, nodeId };
      logger.debug("a message was not delivered", event);
      this.node.events.emit("undelivered", event);
    };
  }

  /**
   * The URL at which clients reach this node. Set it if the URL is only known after the node has begun to
   * listen. The other nodes are informed.
   */
  set publicUrl(url: string | null) {
    this.node.statuses.announceUrl(url);
  }

  get publicUrl(): string | null {
    return this.node.statuses.own.publicUrl;
  }

  get #raft(): RaftPart {
    const raft = this.node.store.state;
    if (raft === undefined) {
      throw new FlotillaError(
        "unsupported",
        `cannot use Raft on node ${shown(this.nodeId)}: ${NO_RAFT.reason}`,
      );
    }
    return raft;
  }
}
