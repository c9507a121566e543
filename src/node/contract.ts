/** The interface of a node for servers and applications. `ClusterManager` implements it. */
import type { RejectionKind } from "../lib/load/tally.ts";
import type { NodeRequestOptions } from "../peers/rpc/contract.ts";
import type { BackupOptions, BackupSummary, RestoreOptions } from "../store/backup/contract.ts";
import type {
  ConsumeOptions,
  Consumer,
  ConsumerEventType,
  ConsumerHandler,
  ConsumerInfo,
} from "../store/consumer/contract.ts";
import type { Channel, UserHandle } from "../delivery/channel/contract.ts";
import type { HistoriesQuery, HistorySummary } from "../delivery/channel/history/contract.ts";
import type { ConnectionDetails, ConnectionSink } from "../delivery/connection/sink.ts";
import type { ConnectionInfo, ConnectionPage, ListOptions } from "../delivery/directory/contract.ts";
import type { DownReason, LinkStats, PeerStatus } from "../peers/link/contract.ts";
import type { AccountName } from "../lib/load/ledger.ts";
import type { Log, LogsQuery } from "../store/log/contract.ts";
import type { RaftEvents, RaftView, Recovered, ReplicatedMap, WaitOptions } from "../raft/contract.ts";
import type { DeliverOptions, Published, PublishOptions } from "../delivery/router/contract.ts";
import type { NodeRequestHandler } from "../peers/rpc/node_requests.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Outcome } from "../lib/outcome.ts";
import type { StreamsInFlight } from "../delivery/stream/streams.ts";
import type {
  StreamDelivery,
  StreamOptions,
  StreamProgress,
  StreamResult,
} from "../delivery/stream/contract.ts";
import type { StreamData } from "../delivery/stream/cutter.ts";
import type { StreamSource } from "../delivery/stream/source.ts";
import type { OutgoingStream } from "../delivery/stream/outgoing.ts";
import type { FlotillaError } from "../lib/errors.ts";
import type { Unsubscribe } from "../lib/events.ts";
export type {
  ChannelMessage,
  MessageGap,
  MessageReader,
  MessagesOptions,
} from "../delivery/channel/reading/contract.ts";

export type {
  Channel,
  ChannelOptions,
  ChannelPublishOptions,
  ChannelsOptions,
  HistoryMessage,
  HistoryOptions,
  Member,
  MemberOptions,
  MessageInfo,
  UserConnections,
  UsersOptions,
} from "../delivery/channel/contract.ts";
export type * from "../store/backup/contract.ts";
export type * from "../store/consumer/contract.ts";
export type * from "../delivery/channel/history/contract.ts";
export type { ConnectionInfo, ConnectionPage, ListOptions };
export type {
  DeliverOptions,
  NodeRequestHandler,
  NodeRequestOptions,
  Published,
  PublishOptions,
  StreamData,
  StreamDelivery,
  StreamOptions,
  StreamProgress,
  StreamResult,
  StreamSource,
};

/** The events of one node. If a listener throws, the error is only logged. */
export interface ClusterEvents extends RaftEvents {
  /** Another node has connected to this one. */
  nodeup: { nodeId: string; incarnation: string };
  /**
   * Another node has left or cannot be reached. This node has already removed the other node's connections
   * from its directory. When this node itself stops, it emits the event for each peer, with the reason `stopping`.
   */
  nodedown: { nodeId: string; incarnation: string; reason: DownReason };
  /** A connection of this node was registered. `moved` is true if another node has handed it over. */
  connectionopen: { connectionId: string; endpoint: string; moved?: boolean };
  /** A connection of this node was unregistered. `moved` is true if it lives on at another node. */
  connectionclose: { connectionId: string; moved?: boolean };
  /**
   * A message that this node has sent did not arrive at a connection, or may not have arrived. `outcome` says
   * why. `nodeId` is the node that owns, or last owned, the connection, or null if that node is unknown. Not
   * emitted for streams and broadcasts.
   */
  undelivered: { connectionId: string; outcome: Outcome; nodeId: string | null };
  /**
   * This node is being drained or is shutting down, and has redirected a batch of its clients to other nodes.
   */
  drain: DrainProgress;
  /** This node shuts down because it cannot work, for example because another node has the same nodeId. */
  fatal: FlotillaError;
}

/** The progress of a drain, in which a node moves its clients to other nodes. */
export interface DrainProgress {
  /** The number of clients still connected to this node. */
  readonly left: number;
  /** The number of clients that have reconnected to other nodes so far. */
  readonly moved: number;
  /** The number of clients that this node redirected in the latest batch. */
  readonly batch: number;
  /** How long this node waited for the latest batch of clients to reconnect, in milliseconds. */
  readonly ms: number;
}

/** A batch of clients that a leaving node redirected to other nodes. */
export interface DrainBatch {
  readonly size: number;
  /** How many clients of this batch had reconnected to other nodes before the next batch was redirected. */
  readonly arrived: number;
  readonly ms: number;
}

/** The outcome of moving a node's clients during a drain or shutdown. */
export interface DrainReport {
  /**
   * The number of SDK clients that moved without a disconnect, and of other clients that reconnected to other nodes. If
   * those get a new id, their number is estimated from the connection counts of those nodes.
   */
  readonly moved: number;
  /** The number of clients that were closed without a redirect, because no other node could take them. */
  readonly refused: number;
  /** The number of SDK clients that had to be disconnected, and of other clients that did not reconnect in time. */
  readonly timedOut: number;
  /**
   * How many clients were sent to each node, and how many arrived there. The keys are nodeIds. If nodes share
   * a public URL, a client may arrive on a different node than the one to which it was sent.
   */
  readonly targets: Readonly<Record<string, { readonly sent: number; readonly arrived: number }>>;
  readonly batches: readonly DrainBatch[];
  readonly ms: number;
}

/** The options of `drain()` and `shutdown()`. */
export interface DrainOptions {
  /** Whether to redirect all clients at once, without waiting for anything. Default false. */
  readonly force?: boolean | undefined;
  /**
   * The time limit for moving clients and finishing streams, in milliseconds. Default 30,000. With 0, all
   * clients are redirected together, as with `force`, but only after `noticeMs`.
   */
  readonly deadlineMs?: number | undefined;
  /**
   * How long the node answers `/readyz` with 503 before it moves its clients, in milliseconds. Default 0. Set it to
   * the time that a load balancer needs to notice, or the balancer may send the clients back to this node. The node
   * still accepts clients in that time, and `deadlineMs` starts after it. A call during a running drain does not
   * start another notice.
   */
  readonly noticeMs?: number | undefined;
  /** Aborting this signal redirects the remaining clients at once, as `force` does. */
  readonly signal?: AbortSignal | undefined;
}

/** One node's entry in the `/api/cluster` response. Describes either the responding node or a peer. */
export interface NodeView {
  readonly nodeId: string;
  readonly status: PeerStatus;
  /** The smoothed round-trip time in milliseconds. 0 for this node; null if it is unknown. */
  readonly latencyMs: number | null;
  /** The quality of the link to the node, from 0 to 100. 100 for this node. */
  readonly quality: number;
  /** The number of connections that the node has, as far as this node knows. */
  readonly connections: number;
  /** Where clients reach the node: `ws://host:port`. Null if it is unknown, or if the node has `publicUrl: null`. */
  readonly publicUrl: string | null;
  /**
   * True if the node accepts no clients. This applies to drained nodes, leaving nodes, witnesses and guests.
   * Already true during `DrainOptions.noticeMs`.
   */
  readonly draining: boolean;
}

/**
 * The cluster as this node sees it; `GET /api/cluster` returns this. `role`, `leaderId`, `term` and
 * `commitIndex` are null while this node takes no part in Raft.
 */
export interface ClusterView {
  readonly nodeId: string;
  /** Identifies this run of the node: 16 hexadecimal digits. */
  readonly incarnation: string;
  /** Set if Redis has the shared state. `commitIndex` is then null, and `raft` has no members. */
  readonly engine?: true;
  readonly role: RaftView["role"];
  readonly leaderId: string | null;
  readonly term: number | null;
  readonly commitIndex: number | null;
  /**
   * The state of Raft. `status` is `on` while this node knows a leader. If it knows no leader, `reason` says
   * why.
   */
  readonly raft: Pick<RaftView, "status" | "reason" | "storageFault" | "members">;
  /**
   * All nodes that this node knows: first itself, then every node to which it has been connected since it
   * started.
   */
  readonly nodes: readonly NodeView[];
  readonly connections: { readonly local: number; readonly total: number };
}

/** Counters since the start of this node, unless noted otherwise; `GET /api/stats` returns this. */
export interface ClusterStats {
  /** How many bytes wait in this process, by account. The process may have several nodes. */
  readonly memory: Readonly<Record<AccountName, number>>;
  /** The current number of connections of each node, by nodeId. */
  readonly connections: Readonly<Record<string, number>>;
  /**
   * The number of messages that this node was asked to deliver, by outcome. A message to ten connections
   * counts as ten.
   */
  readonly routed: Readonly<Record<Outcome, number>>;
  /** The number of publications to channels, users and everybody that were made on this node. */
  readonly publications: number;
  /** How many messages and bytes this node has handed to the sockets of its clients. */
  readonly messagesOut: number;
  readonly bytesOut: number;
  /** The number of bytes currently queued for this node's clients. */
  readonly queuedBytes: number;
  /** The streams that are open right now. */
  readonly streams: StreamsInFlight;
  readonly links: Readonly<LinkStats>;
  /** This node's part of the index in Redis. Null without the option `engine`. */
  readonly index: IndexStats | null;
  /** The number of directory errors and stale connections that this node has found and corrected. */
  readonly repairs: number;
  /** How many requests and sockets this node has refused or closed, by reason. */
  readonly rejected: Readonly<Record<RejectionKind, number>>;
}

export interface IndexStats {
  /** How many connections, users and channels this node has entered, and to how many of them it only sends. */
  readonly names: number;
  readonly followed: number;
  /** Whether Redis has them all. While it has not, the other nodes take this one to care about every name. */
  readonly isFilled: boolean;
}

export type { RejectionKind };

export interface BroadcastOptions extends PublishOptions {
  /** Restricts the broadcast to the connections of the given node. Default: all nodes. */
  readonly nodeId?: string;
}

/** All connections of one user, on all nodes. */
export interface User extends UserHandle {
  /**
   * Sends a stream to the connections that the user has now, like `Cluster.deliverStreams()`. The result is empty if there
   * are none, and the source is then cancelled. Streams are not kept in an inbox. Also rejects like `connections()`.
   */
  stream(source: StreamSource, options?: StreamOptions): Promise<Map<string, StreamResult>>;
}

/** One node of a cluster, through which all connections of the cluster can be reached. */
export interface Cluster {
  /** The id of this node: the option `nodeId`, or else the one that `dataDir` remembers, or a random one. */
  readonly nodeId: string;
  /** True from the call of `start()` until `shutdown()` has moved the clients. */
  readonly running: boolean;
  /**
   * Whether this node accepts clients and has finished its initial sync. The sync takes at most 5 s and tells
   * this node which connections the other nodes have. Meanwhile, messages to unknown connections wait instead
   * of failing with `not-found`. `GET /readyz` exposes this value to load balancers. Already false during
   * `DrainOptions.noticeMs`. Also false while a starting node is refused by its broker or by all nodes that answer.
   */
  readonly ready: boolean;
  /**
   * The problems that need an operator, each with its remedy, such as a lost majority. `/healthz` shows them to
   * everybody, so they contain no names or addresses.
   */
  readonly warnings: readonly string[];
  /** Starts this node. Does not wait for other nodes: see `ready`. */
  start(): Promise<void>;
  /**
   * Stops this node gracefully. First redirects the clients to other nodes in batches (close code 1001), and
   * waits for open streams, client requests and running `onMessage` handlers to finish. Does not wait for
   * `onNodeRequest` handlers, or for pending calls such as `publish()` and `requestNode()`. Idempotent: every
   * call returns the same report. If a `drain()` is in progress, the earlier of the two deadlines applies to
   * both. Rejects with `invalid-option` if an option is invalid.
   */
  shutdown(options?: DrainOptions): Promise<DrainReport>;
  /**
   * Moves the clients to the other nodes, and redirects new clients until `undrain()` is called. The node
   * keeps running. A client that is receiving a stream is moved when the stream ends, or after `deadlineMs`.
   * Resolves when all clients have been moved. Rejects with `invalid-option` if an option is invalid, and
   * with `not-running` if the node is not running.
   */
  drain(options?: DrainOptions): Promise<DrainReport>;
  /**
   * Resumes accepting clients after `drain()`. Cancels any drain in progress. Throws `not-running` if the
   * node is not running or is shutting down.
   */
  undrain(): void;
  /**
   * Adds a connection to the cluster. `sink` is its socket. Without `sink`, the connection provider must have
   * the socket. An earlier connection with the same id, on any node, is closed with 4409. Throws
   * `invalid-option`, `not-found` or `not-running`.
   *
   * @example
   * ```ts
   * cluster.registerConnection("alice", { endpoint: "/chat" }, provider.add("alice", webSocket));
   * ```
   */
  registerConnection(connectionId: string, details: Partial<ConnectionDetails>, sink?: ConnectionSink): void;
  /**
   * Removes a connection of this node from the cluster without closing its socket. If `sink` is given and is
   * no longer the connection's socket, the connection stays in the cluster.
   */
  unregisterConnection(connectionId: string, sink?: ConnectionSink): void;
  /**
   * Sends one message to each of the connections. Resolves with the outcome for each connectionId. See
   * `ClusterRouter.deliver()`.
   */
  deliver(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    options?: DeliverOptions,
  ): Promise<Map<string, Outcome>>;
  /**
   * Sends one message. Resolves with true if it was delivered, and with false if delivery failed or is
   * unconfirmed.
   */
  routeMessage(connectionId: string, data: string | Uint8Array, options?: DeliverOptions): Promise<boolean>;
  /** Sends one message to each of the connections, like `routeMessage()`. */
  routeMessages(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    options?: DeliverOptions,
  ): Promise<Map<string, boolean>>;
  /**
   * Sends a request to an SDK client on any node and resolves with what its `onRequest` handler returns.
   * `timeoutMs` is `deliveryTimeoutMs` by default. See `ClusterRouter.request()` for the errors.
   */
  request(
    connectionId: string,
    data: string | Uint8Array,
    options?: Pick<DeliverOptions, "timeoutMs" | "signal">,
  ): Promise<string | Bytes>;
  /** Sends a text message, like `routeMessage()`. */
  routeText(connectionId: string, text: string, options?: DeliverOptions): Promise<boolean>;
  /** Sends a text message to each of the connections, like `routeText()`. */
  routeTexts(
    connectionIds: readonly string[],
    text: string,
    options?: DeliverOptions,
  ): Promise<Map<string, boolean>>;
  /** Sends `value` as JSON in a text message, like `routeText()`. */
  routeJson(connectionId: string, value: unknown, options?: DeliverOptions): Promise<boolean>;
  /** Sends `value` as JSON to each of the connections, like `routeJson()`. */
  routeJsons(
    connectionIds: readonly string[],
    value: unknown,
    options?: DeliverOptions,
  ): Promise<Map<string, boolean>>;
  /**
   * Sends one message to all connections of the cluster, or of one node. Resolves as soon as the nodes have
   * passed the message to their sockets, without waiting for slow clients. While the memory budget for client
   * queues (`clientBytesMax`) is exhausted, the nodes wait until there is room. Rejects with
   * `invalid-option`, `too-large`, `aborted`, `not-running`, or `not-found` if `nodeId` names no connected
   * node. On a node that has just started, the call first waits for peer discovery and may reject with
   * `timeout`: see `requestNodes()`.
   */
  broadcast(data: string | Uint8Array, options?: BroadcastOptions): Promise<Published>;
  /**
   * Returns the channel with this name. Channels need not be created. Throws `invalid-option` unless the name is
   * 1 to 255 bytes of well-formed text, other than `.` and `..`.
   *
   * @example
   * ```ts
   * const room = cluster.channel("room:42");
   * await room.add("alice", { info: { name: "Alice" } });
   * await room.publish("hello, all in this room"); // { connections: 12, unknown: 0 }
   * ```
   */
  channel(name: string): Channel;
  /**
   * Returns an object that addresses all connections of one user. `userId` is the id that `authenticate`
   * returned.
   */
  user(userId: string): User;
  /**
   * Returns the log with this name, such as `answers/123`, whether it exists or not. Throws `invalid-option` if the name
   * is invalid.
   */
  log(name: string): Log;
  /** Resolves with the names of the logs, in order. */
  logs(query?: LogsQuery): Promise<string[]>;
  /** Resolves with the histories and inboxes that have messages. */
  histories(query?: HistoriesQuery): Promise<HistorySummary[]>;
  /**
   * Calls `handler` with what happens in the cluster, in batches. Make the same call on every node; one of them handles
   * each event. Delivery is at least once, and in order for each channel and each user. Can be called before `start()`.
   * Throws `invalid-option`, or `conflict` if this node has a consumer of this name.
   */
  consume<Type extends ConsumerEventType>(
    name: string,
    options: ConsumeOptions<Type>,
    handler: ConsumerHandler<Type>,
  ): Consumer;
  /** Resolves with the consumers that are registered in the store, by name. */
  consumers(): Promise<ConsumerInfo[]>;
  /**
   * Deletes a consumer and its backlog from the store. Resolves with false if there was none. A node that still runs
   * the consumer registers it again, and the consumer gets a `gap`.
   */
  removeConsumer(name: string): Promise<boolean>;
  /**
   * Skips the event that a consumer has as its `failingEvent`, and ends the pause. The handler gets a `gap` in its place.
   * Rejects with `not-found` for any other id, and with `conflict` if the event is a `gap`.
   */
  skipEvent(consumer: string, id: string): Promise<void>;
  /** Ends the pause after a failure of a consumer, on whichever node it runs. Rejects with `not-found`. */
  retryConsumer(consumer: string): Promise<void>;
  /**
   * Returns a backup of the logs, histories, inboxes and the shared state, each as of one moment. The cluster goes on
   * serving, and the backup advances as the stream is read. The stream fails with the errors of the store.
   */
  backup(options?: BackupOptions): ReadableStream<Uint8Array>;
  /**
   * Restores a backup into a cluster without data. Meanwhile, other calls on logs and histories, and writes to the
   * state, reject with `unavailable`. Rejects with `conflict` if the cluster has data, with `malformed` if the backup is
   * damaged, and with `store-full` if it does not fit; nothing is restored then. After any other error, such as `aborted`,
   * the cluster may hold those calls back until a restore is repeated. Does not cancel a `ReadableStream`.
   */
  restore(
    source: ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>,
    options?: RestoreOptions,
  ): Promise<BackupSummary>;
  /**
   * Registers the handler for `requestNode()` calls with this name, from any node including this one.
   * `handler` gets the data and the nodeId of the calling node, and returns text, bytes or a promise of them.
   * Returns a function that removes the handler. Can be called at any time. Throws `invalid-option` if the
   * name already has a handler.
   *
   * A node that has got `unsupported` for this name learns of the new handler after a short delay, usually a few
   * milliseconds. Until then, its requests still fail with `unsupported`.
   *
   * If a turn of the event loop has used up its time, the node queues further requests for later turns,
   * including its own. A queued request is dropped if it times out, or if the calling node leaves or is declared down.
   * Each calling node may fill up to half of the account `node-requests` (docs/limits.md). Further requests fail with
   * `backpressure`. A request counts as its length plus 1 KiB. The oldest request runs first, so if requests keep
   * arriving faster than the handlers can answer, nearly all of them time out. A request that a handler sends
   * to its own node before its first `await` is always queued.
   *
   * The node cannot spread the work after an `await`, or the copying of long replies. If these are costly, callers
   * must limit their requests in flight. Otherwise, a burst can block this node until it is declared down.
   *
   * @example
   * ```ts
   * cluster.onNodeRequest("uptime", () => String(process.uptime()));
   * const seconds = await cluster.requestNode("server-2", "uptime", "");
   * ```
   */
  onNodeRequest(name: string, handler: NodeRequestHandler): Unsubscribe;
  /**
   * Sends a request to one node and resolves with its reply. `timeoutMs` is `deliveryTimeoutMs` by default.
   * Rejects with `node-lost`, `timeout`, `aborted`, `backpressure`, `too-large`, `handler-failed`,
   * `not-running`, or `unsupported` if the node has no handler for this name. If this node has just started
   * and is not connected to the target yet, the call first waits for peer discovery: see `requestNodes()`.
   *
   * While the link to the target is busy, the node queues up to 8 MiB of requests for it. Replies have a
   * separate limit of the same size. At most 10,000 requests can wait for one node. Beyond these limits, a call
   * rejects with `backpressure`. Between two nodes, a request or reply must be a little shorter than 32 MiB,
   * unless `messageBytesMax` is higher. Otherwise, it is `too-large`.
   *
   * The request is handled at most once. After `backpressure` or `too-large`, the handler may have run, because
   * these limits also apply to its reply. The same is true after `node-lost`, `timeout`, `aborted` and
   * `not-running`.
   */
  requestNode(
    nodeId: string,
    name: string,
    data: string | Uint8Array,
    options?: NodeRequestOptions,
  ): Promise<string | Bytes>;
  /**
   * Sends a request to this node and all connected peers. Resolves with the reply or the error of each node,
   * by nodeId. Rejects with `invalid-option` or `not-running`. Each node gets these requests in the order of
   * the calls, but a request from a later `requestNode()` may arrive first.
   *
   * Right after startup, the call waits until this node has discovered its peers (see `ready`). If
   * `timeoutMs` or `signal` ends this wait, the call sends nothing, and rejects with `timeout` or `aborted`.
   * Without `timeoutMs`, the default deadline counts from the end of the wait.
   */
  requestNodes(
    name: string,
    data: string | Uint8Array,
    options?: NodeRequestOptions,
  ): Promise<Map<string, string | Bytes | FlotillaError>>;
  /**
   * Streams the data from `source` to one connection. Resolves with true if all the data arrived.
   *
   * Rejects with `too-large` if the client must receive the stream as a single message and the stream does
   * not fit into one. To avoid this error, use `delivery: "chunks"`. See `ClusterStreams.deliverStream()`.
   */
  routeStream(
    connectionId: string,
    source: StreamSource,
    options?: StreamOptions,
  ): Promise<boolean>;
  /**
   * Sends everything that `source` yields to each of the connections, like `routeStream()`. Reads `source`
   * only once.
   */
  routeStreams(
    connectionIds: readonly string[],
    source: StreamSource,
    options?: StreamOptions,
  ): Promise<Map<string, boolean>>;
  /** Like `routeStream()`, but resolves with the outcome and the number of bytes that arrived. */
  deliverStream(
    connectionId: string,
    source: StreamSource,
    options?: StreamOptions,
  ): Promise<StreamResult>;
  /** Like `deliverStream()`, but sends the stream to each of the connections. */
  deliverStreams(
    connectionIds: readonly string[],
    source: StreamSource,
    options?: StreamOptions,
  ): Promise<Map<string, StreamResult>>;
  /** Opens a stream to one connection and returns its writable end. */
  openStream(connectionId: string, options?: StreamOptions): OutgoingStream;
  /**
   * Returns the id of the node that owns the connection, according to this node's directory. Returns
   * undefined if the connection is unknown. With `engine`, a node only knows its own connections and those to which it has
   * just sent; `getConnection()` finds any.
   */
  getConnectionNodeId(connectionId: string): string | undefined;
  /**
   * Fetches a connection's details from the node that owns it. Resolves with undefined if no node owns the
   * connection. Rejects with `node-lost`, `timeout` or `not-running`.
   */
  getConnection(connectionId: string): Promise<ConnectionInfo | undefined>;
  /**
   * Resolves with a page of the cluster's connections and their details. To get the next page, pass `next`
   * as the option `after`. Rejects with `invalid-option`, `timeout` or `not-running`.
   *
   * With a filter, each node may have to examine all its connections. In a burst of calls, the later ones wait, so
   * that the nodes stay responsive, and may time out.
   *
   * @example
   * ```ts
   * const { connections, next } = await cluster.listConnections({ limit: 100, tags: { role: "admin" } });
   * ```
   */
  listConnections(options: ListOptions): Promise<ConnectionPage>;
  /**
   * Closes a connection on any node. `code` is 1000 by default. Resolves with false if no node that was reached
   * owns the connection. A node that is cut off closes it once it is reached, also if the call has rejected with
   * `timeout` or `node-lost`.
   */
  closeConnection(connectionId: string, code?: number, reason?: string): Promise<boolean>;
  /**
   * A small key-value map that is the same on all nodes. Throws `unsupported` on a node with neither Raft nor
   * `engine`, and on a witness.
   */
  readonly state: ReplicatedMap;
  /** Whether this node is the leader, as far as it knows. */
  readonly isLeader: boolean;
  /** The nodeId of the leader; null while this node knows no leader. */
  readonly leaderId: string | null;
  /** The latest term that this node knows, or 0. With `engine`, it is the fencing token of the leader's lease. */
  readonly term: number;
  /**
   * Makes `nodeId` the leader. If `nodeId` is omitted, chooses the most suitable node. Rejects with
   * `not-found` or `timeout`.
   */
  transferLeadership(nodeId?: string, options?: WaitOptions): Promise<void>;
  /**
   * Removes a node from the Raft members. The node can join again when it is restarted. Rejects with
   * `not-found` or `timeout`.
   *
   * If elections fail because the witness does not vote, you can remove the witness. The running nodes then
   * elect a leader without it. First make sure that no unreachable node has newer log entries, because those
   * entries would be lost.
   */
  removeNode(nodeId: string, options?: WaitOptions): Promise<void>;
  /**
   * Forms the cluster anew after the shared state has lost its majority for good. The connected nodes continue from
   * the best copy that one of them has, and former members that return give up theirs. Call it on any node, but only
   * if the missing nodes have stopped: if they still run elsewhere, their later writes are lost.
   *
   * Changes nothing if the cluster has a majority. The default timeout is 30 seconds. Rejects with `not-found` if no
   * connected node has a copy, and with `timeout`.
   */
  recover(options?: WaitOptions): Promise<Recovered>;
  /** The cluster as this node sees it. */
  view(): ClusterView;
  /** Returns the counters of this node. */
  stats(): ClusterStats;
  /** Calls `listener` for each event of that name. The returned function removes the listener. */
  on<Name extends keyof ClusterEvents>(
    name: Name,
    listener: (event: ClusterEvents[Name]) => void,
  ): Unsubscribe;
}
