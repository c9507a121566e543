import { hex } from "../lib/bytes.ts";
import {
  type ChannelOptions,
  CHANNELS_DEFAULTS,
  checkChannelKeys,
  isChannelOptions,
  type UsersOptions,
} from "../delivery/channel/contract.ts";
import { CLIENT_MEMORY_DEFAULTS } from "../delivery/connection/client_memory.ts";
import { OUTBOX_DEFAULTS, type OutboxOptions } from "../delivery/connection/outbox.ts";
import { DIRECTORY_DEFAULTS, type DirectoryOptions } from "../delivery/directory/options.ts";
import { checkEngine, checkStoredData, engineDefaults } from "../store/options.ts";
import { BROKER_TLS_RULE, type BrokerTls, checkBrokerTls } from "../lib/net/broker_tls.ts";
import { type Clock, systemClock } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import { briefLogger } from "../lib/brief_logger.ts";
import { consoleLogger, type Logger } from "../lib/logger.ts";
import { given } from "../lib/given.ts";
import { isNodeId } from "../lib/ids.ts";
import { PUBLIC_URL_BYTES_MAX, TIMER_MS_MAX } from "../lib/limits.ts";
import {
  checkOptions,
  CLOCK_RULE,
  having,
  LOGGER_RULE,
  oneOf,
  type OptionRules,
  text,
  whole,
} from "../lib/option_rules.ts";
import { type Random, systemRandom } from "../lib/random.ts";
import { parseRedisUrl } from "../lib/net/redis/redis_url.ts";
import { isServerRuntime } from "../lib/runtime/runtime.ts";
import { type Secret, SECRET_RULE } from "../lib/secret.ts";
import { TLS_FILES_RULE, type TlsFiles } from "../lib/net/tls_files.ts";
import { utf8Length } from "../lib/codec/utf8_length.ts";
import { LINK_DEFAULTS, type LinkOptions } from "../peers/link/options.ts";
import type { LogsOptions } from "../store/log/contract.ts";
import { isObject, resolveLogsOptions, retentionOf } from "../store/log/options.ts";
import {
  LISTED_NODES_MAX,
  RAFT_NODE_DEFAULTS,
  type RaftNodeOptions,
  REDIS_WITNESS,
  ticksOf,
} from "../raft/options.ts";
import { ROUTER_DEFAULTS, type RouterOptions } from "../delivery/router/contract.ts";
import {
  CHUNK_BYTES_MAX,
  STREAM_DEFAULTS,
  type StreamsOptions,
  WINDOW_BYTES_FIRST,
} from "../delivery/stream/contract.ts";
import { type ClusterTransport, TRANSPORT_NAMES, type TransportName } from "../peers/transport.ts";

/** The options of `createCluster()`. All have defaults. */
export interface ClusterOptions {
  /**
   * The URL of a Redis that keeps the logs, histories, shared state and leases, so that nodes need no disk, no lasting
   * name and no majority. It also carries the packets between nodes, unless `nodes` or `transportType` is set. Written
   * as in `redisConnectionString`, but not over HTTP. Default: none, and the nodes keep all data themselves.
   * An explicit `undefined` throws if the node would then be alone and without a store, except with `allowInMemory`.
   */
  readonly engine?: string | undefined;
  /**
   * Identifies this node in the cluster. 1 to 128 bytes, no control characters. Two running nodes must not share an id.
   * Default: the id of the node that has left its data in `dataDir`, or else a random one. Set it if other nodes list
   * the id, and for a witness.
   */
  readonly nodeId?: string | undefined;
  /**
   * The host name or address at which other nodes reach this node. Default `127.0.0.1`. With this default,
   * only nodes on the same machine can connect.
   */
  readonly nodeAddress?: string | undefined;
  /**
   * The port that other nodes dial to reach this node, for example a proxy's port. Default 0: the port on
   * which `serve()` accepts nodes (`clusterPort` if set, otherwise the client port). A `nodePort` that equals
   * the client port is treated as 0.
   */
  readonly nodePort?: number | undefined;
  /**
   * Where other nodes reach this node, if not at `ws://nodeAddress:nodePort`: for example `wss://host:port`
   * behind a proxy that terminates TLS. This node sends the URL to the other nodes.
   */
  readonly nodeUrl?: string | undefined;
  /**
   * This node's TLS certificate for connections between nodes. The node presents the certificate when it
   * dials a `wss://` address and when it accepts a connection on its `clusterPort` (see `serve`). If `caFile`
   * is set, the node accepts only certificates signed by the authority in that file (mutual TLS). Default:
   * none.
   */
  readonly nodeTls?: TlsFiles | undefined;
  /**
   * How nodes exchange messages: directly over WebSockets (`ws`), over a broker (`redis` or `rabbitmq`), over
   * RabbitMQ with Redis for discovery (`hybrid`), or over your own transport. With a broker, the option
   * `secret` or `dev` is required. Default `ws`; `redis` with `engine` and without `nodes`.
   */
  readonly transportType?: TransportName | ClusterTransport | undefined;
  /**
   * The URL of Redis for the transports `redis` and `hybrid`:
   * - `redis://user:password@host:port/database` for one server, or for a Redis Cluster, of which it may list
   *   several servers: `host:port,host:port`.
   * - `redis+sentinel://user:password@host:port,host:port/masterName/database`, with the hosts of the sentinels.
   * - `rediss://` and `rediss+sentinel://` for the same with TLS.
   * - `https://:TOKEN@host` for Redis over HTTP. Plain `http://` is allowed only if Redis runs on this machine.
   *   Either all nodes use HTTP or none does.
   *
   * Default: the URL in `engine`.
   */
  readonly redisConnectionString?: string | undefined;
  /**
   * Certificates and checks for TLS to Redis, for the `engine`, the transport, the `witness` and the `logs`. Default: the server must have
   * a certificate for its host name, from a CA that the runtime trusts.
   */
  readonly redisTls?: BrokerTls | undefined;
  /**
   * How many replicas of Redis must have a write before it is acknowledged, with `engine` or a `logs.store` in Redis.
   * Applies to logs, histories and the shared state, with its leases and its leader. With too few replicas, writes
   * reject with `timeout`; 0 never waits. Default: a write waits for one replica if the master has one. If none answers
   * within a second, it goes on without, unless the master may have been replaced.
   */
  readonly redisReplicas?: number | undefined;
  /**
   * Takes over the data that a cluster with the same `clusterName` and another secret has in Redis, once its nodes have
   * stopped. For a lost secret; remove the option afterwards. Default false: such a node uses no data, and is not ready.
   */
  readonly adoptStore?: boolean | undefined;
  /**
   * The URL of RabbitMQ for `rabbitmq` and `hybrid`: `amqp://` or
   * `amqps://user:password@host:port/virtualHost`, or the `ws://` or `wss://` URL of a relay to RabbitMQ
   * (with `?vhost=` for a virtual host). Default none.
   */
  readonly rabbitMQConnectionString?: string | undefined;
  /** Like `redisTls`, for an `amqps://` URL. */
  readonly rabbitMQTls?: BrokerTls | undefined;
  /** The URL path on which nodes connect to each other. Default `/cluster`. */
  readonly channelName?: string | undefined;
  /**
   * The other nodes, each as `ws://host:port/nodeId`, `ws://host:port` or `nodeId@host:port`. Default none.
   * With a broker, the nodes find each other without addresses, so each entry is just a nodeId. The listed
   * nodes must be connected before the first leader is elected.
   */
  readonly nodes?: readonly string[] | undefined;
  /** Only nodes with the same cluster name connect to each other. Default `flotilla`. */
  readonly clusterName?: string | undefined;
  /**
   * Random text of at least 16 characters that only the nodes of the cluster know. To change it while the
   * cluster runs, give a list of two: the node uses the first one and accepts both. Without a secret, a node
   * serves clients but refuses other nodes, unless it has the option `dev`.
   */
  readonly secret?: Secret | undefined;
  /**
   * Where clients reach this node: an origin such as `wss://host`, followed by the path prefix if a proxy
   * removes one. Default: the URL that other nodes dial to
   * reach this node. If `serve()` has a separate `clusterPort`, the default is `nodeAddress` with the client
   * port.
   *
   * A leaving node redirects its clients only to nodes that have this URL. If you serve `flotillaRoutes()`
   * yourself, set the option. With `listen()`, it has no default. With `Deno.serve` and `Bun.serve`, the default
   * applies only after the first request to these routes.
   *
   * Pass null if no clients may be redirected to this node, for example because it serves only Socket.IO.
   */
  readonly publicUrl?: string | null | undefined;
  /**
   * For development on one machine. Trusts everybody who reaches the port: clients can choose their id with
   * `?id=`, the HTTP API needs no token, and nodes need no secret. The node only listens on loopback
   * addresses and refuses requests that carry proxy headers. Never set this option behind a reverse proxy: if
   * the proxy adds no headers, all its clients are trusted. Default false.
   */
  readonly dev?: boolean | undefined;
  /**
   * Whether packets between nodes are encrypted. Default `auto`: packets are encrypted, except over TLS and
   * loopback.
   */
  readonly seal?: LinkOptions["seal"] | undefined;
  /**
   * Milliseconds between two health checks, which find connections whose socket has closed. Default 5,000.
   */
  readonly healthCheckIntervalMs?: number | undefined;
  /**
   * Milliseconds of silence after which another node is pinged; through a broker, a little later. Default 1,000; 1,600
   * with Redis over HTTP.
   */
  readonly pingIntervalMs?: number | undefined;
  /**
   * Milliseconds of silence after which another node counts as down; at least 3 * `pingIntervalMs`. Default
   * 5,000. If this node is itself blocked for more than `pingIntervalMs`, most of that time does not count.
   */
  readonly peerTimeoutMs?: number | undefined;
  /**
   * The delivery timeout for each message, in milliseconds, unless the call sets its own. Default
   * 5,000.
   */
  readonly deliveryTimeoutMs?: number | undefined;
  /**
   * The maximum size of a message to or from a client, in bytes. Default 16 MiB. Messages from clients
   * are also limited by `limits.messageBytes` of `serve()`, which is 1 MiB by default.
   */
  readonly messageBytesMax?: number | undefined;
  /** The size of the chunks of a stream: 1 byte to 1 MiB. Each call can set another size. Default 64 KiB. */
  readonly chunkSize?: number | undefined;
  /** The maximum number of bytes in flight per stream; at least 128 KiB. Default 1 MiB. */
  readonly streamWindowBytes?: number | undefined;
  /** The maximum number of bytes that this node buffers across all streams to one client. Default 32 MiB. */
  readonly connectionStreamBytesMax?: number | undefined;
  /**
   * The maximum number of outgoing bytes buffered across all of this node's clients, including socket
   * buffers. Half of the limit is for messages, and half for streams. When the limit is reached, the node
   * closes the connections and streams of the slowest clients. If no client is slow, the node refuses new
   * clients, messages and streams. Default: a quarter of the memory that the process may use, at most 1 GiB.
   */
  readonly clientBytesMax?: number | undefined;
  /**
   * The maximum number of message bytes queued for one client, not counting one burst. Default 1 MiB. A burst begins
   * when the queue reaches this limit. It takes further messages for one second, or until 16 MiB are queued.
   */
  readonly outboxBytesMax?: number | undefined;
  /**
   * What happens to a new message when a client reads too slowly and `outboxBytesMax` is reached. `close`:
   * the client's socket is closed. `drop`: the message is not sent, and its outcome is `backpressure`.
   * `wait`: the message waits until the client has read enough, or until its deadline. Publications and
   * broadcasts never wait for one client: with `drop` and `wait`, the slow client misses the message, and its
   * node is counted in `Published.unknown`. With `wait`, a fast client can also miss a publication, while a
   * burst of direct messages fills its queue. The option does not concern an SDK client's publications in channels:
   * those of its busiest channel give way, and it gets `subscribed`. Default `close`.
   */
  readonly slowConsumer?: OutboxOptions["slowConsumer"] | undefined;
  /**
   * What happens to a message for an unknown connection. `ask`: this node asks the other nodes about the
   * connection. `fail`: the outcome is `not-found` at once, or with `engine` as soon as Redis has answered. `add()` and `remove()` of a channel always ask.
   * Default `ask`.
   */
  readonly unknownConnection?: DirectoryOptions["unknownConnection"] | undefined;
  /**
   * How far the clocks of two nodes may differ, in milliseconds. Up to this limit, a newer connection
   * replaces an older one with the same id, provided that its node had learned of the older one. Otherwise,
   * for example if both were opened during a partition, the nodes' clocks decide which one is newer. So keep
   * the clocks synchronized, or a client that changes nodes quickly may be replaced by its own closed
   * connection (close code 4409). Default 86,400,000 (a day).
   */
  readonly clockSkewMaxMs?: number | undefined;
  /**
   * Whether this node moves some of its clients away when another node starts or calls `undrain()`. This node
   * moves clients only while its client count is significantly above the cluster's average. It moves at most
   * 100 clients a second, and each client at most once per rebalancing. A moved SDK client has 30 seconds to send
   * the rest of its messages. Default false.
   */
  readonly rebalance?: boolean | undefined;
  /**
   * The options of channels, by pattern: in `room:*`, the asterisk stands for any text. If several patterns
   * match the name of a channel, the first one applies. Must be the same on all nodes. Default: no channel
   * has options.
   */
  readonly channels?: Readonly<Record<string, ChannelOptions>> | undefined;
  /**
   * With `{ history: { ageMs: 86_400_000 } }`, each user has an inbox: `user().publish()` reaches the user's SDK clients now,
   * or when they return. Must be the same on all nodes. Default: no inboxes.
   */
  readonly users?: UsersOptions | undefined;
  /**
   * The maximum number of channel subscriptions per connection. Default 1,000.
   *
   * Do not let an SDK client subscribe to more than 10,000 channels. After a reconnect, it asks for all of them at
   * once, and may exceed its limit of pending requests. The remaining channels then emit `removed` with `backpressure`.
   */
  readonly connectionChannelsMax?: number | undefined;
  /**
   * While this node has this many channel subscriptions, each client can subscribe to only 16 channels. This
   * keeps clients from filling the node's memory. `add()` and the channels from `authenticate` are never refused
   * because of this limit. A subscription counts once for each 256 characters of its `info`. Disconnected members count
   * once there are more of them than this limit.
   * Default: one for each 32 KB of the memory that the process may use, at most 200,000.
   */
  readonly nodeSubscriptionsMax?: number | undefined;
  /**
   * Where logs and the history of channels are kept, how large they may be, and whether clients may use logs: `store`,
   * `bytesMax`, `appendBytesMax` and `clients`. Default: the nodes keep them, and clients cannot use logs.
   */
  readonly logs?: LogsOptions | undefined;
  /**
   * Whether this node takes part in leader elections and holds the replicated state. Default true; false with
   * `engine`, where Redis then has the shared state.
   */
  readonly raft?: boolean | undefined;
  /**
   * Whether this node is a guest, which connects to the cluster temporarily to send messages to clients. It
   * has no clients of its own and takes no part in Raft. Default: true only on runtimes that cannot open a
   * port, such as Cloudflare Workers.
   */
  readonly guest?: boolean | undefined;
  /**
   * The folder in which SQLite stores the replicated state and the logs. It has one cluster: a node that cannot join
   * one that runs there waits for the folder. Default: none.
   */
  readonly dataDir?: string | undefined;
  /**
   * Lets a node keep data that are lost when the last node stops. Otherwise, histories, inboxes, latest values,
   * consumers, documents, actors and writes to logs need `dataDir`, `engine` or `logs.store`, and writes to the shared
   * state need `dataDir`, or `engine` without `raft`. Has no effect on data that have a store. Default false; always
   * true with `dev`, and in `flotilla/testing`.
   */
  readonly allowInMemory?: boolean | undefined;
  /**
   * How many nodes must be connected before the first leader is elected, not counting a witness. Default:
   * this node and all nodes in `nodes`.
   */
  readonly bootstrapExpect?: number | undefined;
  /**
   * The minimum time that a node without a leader waits before it starts an election, in milliseconds. The
   * actual wait is random: up to twice this value, or up to three times this value if exactly two nodes can
   * become leader. Default 500.
   */
  readonly electionTimeoutMs?: number | undefined;
  /**
   * Milliseconds between two heartbeats of the leader; at most a third of `electionTimeoutMs`. Default 100.
   * With Redis over HTTP, both are 15 times as long while there is a leader, unless you set one of them.
   * Setting one also keeps an idle cluster from slowing down to one heartbeat a second.
   */
  readonly heartbeatMs?: number | undefined;
  /**
   * Milliseconds a proposed change to the replicated state may take before the call rejects with `timeout`.
   * Default 5,000.
   */
  readonly proposalTimeoutMs?: number | undefined;
  /**
   * How long the cluster waits for a node that is down, in milliseconds, before a witness takes its vote or new
   * features are enabled without it. Another node takes its vote at once. Default 60,000.
   */
  readonly voterReplaceAfterMs?: number | undefined;
  /**
   * When the shared state has had no majority for this many milliseconds, the node calls `recover()` by itself. In a
   * network partition, both sides may then accept writes, and those of one side are lost afterwards. Default: never.
   */
  readonly recoverAfterMs?: number | undefined;
  /**
   * Gives a cluster of two nodes a third vote. The value is the nodeId of a third node, or the URL of a Redis
   * (as in `redisConnectionString`, but not over HTTP). Set the same value on all nodes. A node that is the
   * witness takes no clients, has no replicated state and never becomes the leader. Default none.
   */
  readonly witness?: string | undefined;
  /**
   * Receives this node's log messages. Default: warnings and errors go to the console. With `silentLogger`,
   * nothing is logged.
   */
  readonly logger?: Logger | undefined;
  /** The clock and the timers that this node uses, for tests. Default: the runtime's clock. */
  readonly clock?: Clock | undefined;
  /** Lets tests replace this node's random number generator. Default: the runtime's generator. */
  readonly random?: Random | undefined;
}

type Optional =
  | "engine"
  | "secret"
  | "nodeUrl"
  | "nodeTls"
  | "redisTls"
  | "redisReplicas"
  | "rabbitMQTls"
  | "publicUrl"
  | "dataDir"
  | "bootstrapExpect"
  | "recoverAfterMs"
  | "witness"
  | BrokerUrl;
type BrokerUrl = "redisConnectionString" | "rabbitMQConnectionString";

/** All options, checked and with defaults applied. */
export type ResolvedOptions =
  & {
    readonly [Name in Exclude<keyof ClusterOptions, Optional>]-?: Exclude<
      ClusterOptions[Name],
      undefined
    >;
  }
  & { readonly [Name in Optional]: ClusterOptions[Name] };

const DEFAULTS: Omit<ResolvedOptions, "nodeId"> = {
  engine: undefined,
  nodeAddress: "127.0.0.1",
  nodePort: 0,
  nodeUrl: undefined,
  nodeTls: undefined,
  transportType: "ws",
  redisConnectionString: undefined,
  rabbitMQConnectionString: undefined,
  redisTls: undefined,
  redisReplicas: undefined,
  adoptStore: false,
  rabbitMQTls: undefined,
  channelName: "/cluster",
  nodes: [],
  clusterName: "flotilla",
  secret: undefined,
  publicUrl: undefined,
  dev: false,
  seal: LINK_DEFAULTS.seal,
  healthCheckIntervalMs: 5_000,
  pingIntervalMs: LINK_DEFAULTS.pingIntervalMs,
  peerTimeoutMs: LINK_DEFAULTS.peerTimeoutMs,
  deliveryTimeoutMs: ROUTER_DEFAULTS.deliveryTimeoutMs,
  messageBytesMax: ROUTER_DEFAULTS.messageBytesMax,
  ...STREAM_DEFAULTS,
  ...CLIENT_MEMORY_DEFAULTS,
  outboxBytesMax: OUTBOX_DEFAULTS.outboxBytesMax,
  slowConsumer: OUTBOX_DEFAULTS.slowConsumer,
  unknownConnection: DIRECTORY_DEFAULTS.unknownConnection,
  clockSkewMaxMs: DIRECTORY_DEFAULTS.clockSkewMaxMs,
  rebalance: false,
  ...CHANNELS_DEFAULTS,
  logs: {},
  raft: true,
  guest: !isServerRuntime(),
  dataDir: undefined,
  allowInMemory: false,
  ...RAFT_NODE_DEFAULTS,
  witness: undefined,
  logger: consoleLogger,
  // A Worker's timers end with their request. So each node there gets its own clock, and with it its own scheduler.
  get clock(): Clock {
    return isServerRuntime() ? systemClock : { ...systemClock };
  },
  random: systemRandom,
};

/**
 * The frame overhead allowed on top of the message size, in bytes. Most of it is for the list of recipients.
 */
const FRAME_HEADROOM_BYTES = 1_048_576;
/**
 * The upper bound of `messageBytesMax`: a size that both link frames and every runtime's WebSocket support.
 */
const MESSAGE_BYTES_LIMIT = 1_073_741_824;

const BYTES_MAX = Number.MAX_SAFE_INTEGER;

const milliseconds = whole(1, TIMER_MS_MAX);

/** Options whose values never appear in errors. URLs may contain passwords. */
const SECRET_OPTIONS: readonly string[] = [
  "engine",
  "secret",
  "witness",
  "redisConnectionString",
  "rabbitMQConnectionString",
  "redisTls",
  "rabbitMQTls",
];

/** For each option, a check and a description of the valid values for error messages. */
const RULES: OptionRules<ClusterOptions> = {
  engine: [text, "a URL redis://host:port"],
  nodeId: [isNodeId, "1 to 128 bytes of text without control characters"],
  nodeAddress: [isHost, "a host name or address"],
  nodePort: [whole(0, 65_535), "a port from 0 to 65535"],
  nodeTls: TLS_FILES_RULE,
  nodeUrl: [isSocketOrigin, "an origin ws://host:port or wss://host:port"],
  transportType: [
    (value) => oneOf(...TRANSPORT_NAMES)(value) || having("start", "stop", "send")(value),
    `${TRANSPORT_NAMES.map((name) => `"${name}"`).join(", ")} or a ClusterTransport`,
  ],
  redisConnectionString: [text, "a URL"],
  rabbitMQConnectionString: [text, "a URL"],
  redisTls: BROKER_TLS_RULE,
  redisReplicas: [whole(0, 100), "a whole number from 0 to 100"],
  adoptStore: [oneOf(true, false), "true or false"],
  rabbitMQTls: BROKER_TLS_RULE,
  channelName: [(value) => typeof value === "string" && /^\/[\w\-./~]*$/.test(value), "a URL path"],
  nodes: [
    (value) =>
      Array.isArray(value) && value.length < LISTED_NODES_MAX &&
      value.every((entry) => typeof entry === "string"),
    `a list of fewer than ${LISTED_NODES_MAX} strings`,
  ],
  clusterName: [text, "a name"],
  secret: SECRET_RULE,
  publicUrl: [
    (value) => value === null || isSocketUrl(value),
    "a URL ws://host:port or wss://host:port, with a path prefix or without, or null",
  ],
  dev: [oneOf(true, false), "true or false"],
  seal: [oneOf("auto", "always", "never"), "auto, always or never"],
  healthCheckIntervalMs: [milliseconds, "milliseconds above 0"],
  pingIntervalMs: [milliseconds, "milliseconds above 0"],
  peerTimeoutMs: [milliseconds, "milliseconds above 0"],
  deliveryTimeoutMs: [milliseconds, "milliseconds above 0"],
  messageBytesMax: [whole(1, MESSAGE_BYTES_LIMIT), `bytes from 1 to ${MESSAGE_BYTES_LIMIT}`],
  chunkSize: [whole(1, CHUNK_BYTES_MAX), `bytes from 1 to ${CHUNK_BYTES_MAX}`],
  streamWindowBytes: [whole(WINDOW_BYTES_FIRST, BYTES_MAX), `bytes from ${WINDOW_BYTES_FIRST}`],
  connectionStreamBytesMax: [whole(WINDOW_BYTES_FIRST, BYTES_MAX), `bytes from ${WINDOW_BYTES_FIRST}`],
  clientBytesMax: [whole(WINDOW_BYTES_FIRST, BYTES_MAX), `bytes from ${WINDOW_BYTES_FIRST}`],
  outboxBytesMax: [whole(1, BYTES_MAX), "bytes above 0"],
  slowConsumer: [oneOf("close", "drop", "wait"), "close, drop or wait"],
  unknownConnection: [oneOf("ask", "fail"), "ask or fail"],
  clockSkewMaxMs: [whole(0, TIMER_MS_MAX), "milliseconds"],
  rebalance: [oneOf(true, false), "true or false"],
  channels: [
    isChannelOptions,
    'an object such as { "room:*": { presence: true, leaveDelayMs: 5_000, history: { entries: 100 } } }, with the further flags ephemeral, state, which needs presence, and latest, which excludes history',
  ],
  users: [
    (value) =>
      isObject(value) &&
      Object.entries(value).every(([name, given]) =>
        name === "history" ||
        (name === "leaveDelayMs" && (given === undefined || whole(0, TIMER_MS_MAX)(given)))
      ),
    "an object such as { history: { ageMs: 86_400_000 }, leaveDelayMs: 5_000 }",
  ],
  connectionChannelsMax: [whole(1, BYTES_MAX), "a number above 0"],
  nodeSubscriptionsMax: [whole(1, BYTES_MAX), "a number above 0"],
  logs: [isObject, 'an object such as { store: "redis://host:6379" }'],
  raft: [oneOf(true, false), "true or false"],
  guest: [oneOf(true, false), "true or false"],
  dataDir: [text, "a folder"],
  allowInMemory: [oneOf(true, false), "true or false"],
  bootstrapExpect: [whole(1, LISTED_NODES_MAX), `a number of nodes from 1 to ${LISTED_NODES_MAX}`],
  electionTimeoutMs: [milliseconds, "milliseconds above 0"],
  heartbeatMs: [milliseconds, "milliseconds above 0"],
  proposalTimeoutMs: [milliseconds, "milliseconds above 0"],
  voterReplaceAfterMs: [milliseconds, "milliseconds above 0"],
  recoverAfterMs: [milliseconds, "milliseconds above 0"],
  witness: [
    (value) =>
      typeof value === "string" &&
      (value.includes("//") || isNodeId(value)),
    "a nodeId or a URL redis://host:port",
  ],
  logger: LOGGER_RULE,
  clock: CLOCK_RULE,
  random: [having("float", "bytes"), "a source of randomness"],
};

/**
 * Checks the options, applies the defaults and freezes the result.
 *
 * @throws FlotillaError `invalid-option`, which names the option, its value and the valid values.
 */
export function resolveOptions(options: ClusterOptions): ResolvedOptions {
  checkChannelKeys((options as Partial<ClusterOptions> | null)?.channels);
  checkOptions<ClusterOptions>(options, RULES, SECRET_OPTIONS);
  checkEngine(options);
  const all = { ...DEFAULTS, ...engineDefaults(options), ...given(options) } as ResolvedOptions;
  const isSimulated = typeof all.transportType === "object" && all.transportType.isSimulated === true;
  const resolved: ResolvedOptions = Object.freeze({
    ...all,
    logs: all.engine === undefined ? all.logs : { ...all.logs, store: all.engine },
    nodeId: options.nodeId ?? `node-${hex(all.random.bytes(5))}`,
    allowInMemory: all.allowInMemory || all.dev || isSimulated,
    logger: briefLogger(all.logger, all.clock),
  });
  const { pingIntervalMs, peerTimeoutMs, seal, dev, guest, transportType, nodes } = resolved;
  if (guest && transportType === "ws" && nodes.every((entry) => entry.trim() === "")) {
    throw new FlotillaError(
      "invalid-option",
      "this guest has no node to connect to: the nodes option is empty",
    );
  }
  if (peerTimeoutMs < pingIntervalMs * 3) {
    throw new FlotillaError(
      "invalid-option",
      `peerTimeoutMs ${peerTimeoutMs} must be at least three times pingIntervalMs ${pingIntervalMs}`,
    );
  }
  if (resolved.nodeId === REDIS_WITNESS) {
    throw new FlotillaError(
      "invalid-option",
      `nodeId must not be ${REDIS_WITNESS}, which is reserved for a witness in Redis`,
    );
  }
  ticksOf(resolved);
  resolveLogsOptions(resolved.logs, resolved.dataDir);
  for (const { history } of [resolved.users, ...Object.values(resolved.channels)]) {
    if (history !== undefined) retentionOf(history, "history");
  }
  checkRedisOptions(resolved);
  for (const option of ["redisReplicas", "adoptStore"] as const) {
    if (!resolved[option] || (resolved.logs.store ?? "embedded") !== "embedded") continue;
    throw new FlotillaError(
      "invalid-option",
      `${option} has no effect, because no data are kept in Redis: set engine or logs.store, or leave it out`,
    );
  }
  // Trimming would cut this node off from the running ones, or from its files.
  for (const option of ["secret", "clusterName", "nodeId", "dataDir"] as const) {
    if ([resolved[option] ?? []].flat().every((value) => value === value.trim())) continue;
    resolved.logger.warn("an option begins or ends with whitespace, which counts as part of its value", {
      option,
    });
  }
  if (seal === "never" && !dev) {
    throw new FlotillaError("invalid-option", 'seal must not be "never" without the option dev');
  }
  checkStoredData(options, resolved);
  return resolved;
}

/** Checks the URL of a witness in Redis, and that `redisTls` has an effect. The transport checks its own URL. */
function checkRedisOptions({ witness, redisTls, logs, redisConnectionString = "" }: ResolvedOptions): void {
  const witnessUsesTls = witness?.includes("//") === true && parseRedisUrl(witness, "witness").usesTls;
  checkBrokerTls(redisTls, "redisTls");
  const usesTls = [redisConnectionString, logs.store ?? ""].some((url) => /^\W*rediss/i.test(url));
  if (redisTls === undefined || witnessUsesTls || usesTls) return;
  throw new FlotillaError(
    "invalid-option",
    "redisTls has no effect, because neither redisConnectionString nor witness nor logs.store nor engine begins with rediss",
  );
}

/** Throws `invalid-option` for a public URL that peers would not accept. Null and undefined are valid. */
export function checkPublicUrl(publicUrl: string | null | undefined): void {
  checkOptions<ClusterOptions>({ publicUrl }, RULES);
}

/** Returns the options for `ClusterLinks`. */
export function linkOptionsOf(
  options: ResolvedOptions,
): Partial<LinkOptions> & Pick<LinkOptions, "clusterName"> {
  const { clusterName, secret, seal, pingIntervalMs, peerTimeoutMs, messageBytesMax } = options;
  return {
    clusterName,
    secret,
    seal,
    pingIntervalMs,
    peerTimeoutMs,
    frameBytesMax: Math.max(LINK_DEFAULTS.frameBytesMax, messageBytesMax + FRAME_HEADROOM_BYTES),
  };
}

/** Returns the options for `ClusterRouter`. */
export function routerOptionsOf(
  { deliveryTimeoutMs, messageBytesMax }: ResolvedOptions,
): Partial<RouterOptions> {
  return { deliveryTimeoutMs, messageBytesMax };
}

/** Returns the options for `ClusterStreams`. */
export function streamOptionsOf(options: ResolvedOptions): StreamsOptions {
  const { chunkSize, streamWindowBytes, connectionStreamBytesMax } = options;
  const { messageBytesMax, deliveryTimeoutMs } = options;
  const budgets = { streamWindowBytes, connectionStreamBytesMax };
  return { chunkSize, ...budgets, messageBytesMax, deliveryTimeoutMs };
}

/** Returns the options for `RaftNode`. */
export function raftOptionsOf(options: ResolvedOptions): RaftNodeOptions {
  const { electionTimeoutMs, heartbeatMs, proposalTimeoutMs } = options;
  const { voterReplaceAfterMs, recoverAfterMs, bootstrapExpect } = options;
  const members = { voterReplaceAfterMs, recoverAfterMs, bootstrapExpect };
  return { electionTimeoutMs, heartbeatMs, proposalTimeoutMs, ...members };
}

/** Returns `address` as it is written in a URL, where IPv6 addresses need brackets. */
export function hostInUrl(address: string): string {
  return address.includes(":") && !address.startsWith("[") ? `[${address}]` : address;
}

function isHost(value: unknown): boolean {
  return typeof value === "string" && !/[\s/?#@\\]|\]:/.test(value) &&
    URL.canParse(`ws://${hostInUrl(value)}`);
}

function isSocketOrigin(value: unknown): boolean {
  return isSocketUrl(value) && new URL(value).pathname === "/";
}

function isSocketUrl(value: unknown): value is string {
  // Rejects whitespace and control characters. URL parsers strip some of them, but peers receive the raw
  // string.
  if (typeof value !== "string" || /[\s\p{Cc}]/u.test(value) || !URL.canParse(value)) return false;
  if (utf8Length(value) > PUBLIC_URL_BYTES_MAX) return false;
  const { protocol, username, password } = new URL(value);
  return (protocol === "ws:" || protocol === "wss:") && username === "" && password === "" &&
    !/[?#]/.test(value);
}

/** Neither a guest nor a witness accepts clients. */
export function takesClients({ guest, witness, nodeId }: ResolvedOptions): boolean {
  return !guest && witness !== nodeId;
}
