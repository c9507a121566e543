/**
 * Flotilla makes several WebSocket servers work as one. Give any node a message for a connection, and the
 * message reaches the client, whichever node has the client's socket. Runs on Deno, Bun and Node.
 *
 * This module has what applications need. Other modules of the package, with their npm names:
 * `src/client/mod.ts` (`flotilla/client`) is the client alone, for browsers; `transports/mod.ts`
 * (`flotilla/transports`) has the transports between nodes; `src/parts.ts` (`flotilla/parts`) has the parts
 * of a node, to wire them by hand; `src/addons/socket_io/mod.ts` (`flotilla/socket.io`) connects Socket.IO servers;
 * `src/testing.ts` (`flotilla/testing`) runs clusters in memory. `flotilla/events`, `flotilla/jwt`,
 * `flotilla/backend`, `flotilla/centrifuge`, `flotilla/react`, `flotilla/ai` and `flotilla/ai/react` are the `mod.ts` of the folders in
 * `src` with these names.
 *
 * @example Start a node and send a message
 * ```ts
 * import { createCluster, serve } from "./mod.ts";
 *
 * const cluster = createCluster({ nodeId: "a", nodes: ["ws://127.0.0.1:8081"], dev: true });
 * await serve(cluster, { port: 8080 });
 * await cluster.start();
 * await cluster.routeText("alice", "hello, wherever you are");
 * ```
 * @module
 */
export { createCluster } from "./src/create_reloadable.ts";
export type { ClusterOptions } from "./src/node/options.ts";
export type { ServableCluster } from "./src/create.ts";
export type * from "./src/node/contract.ts";
export type { RankWeights } from "./src/node/rank_targets.ts";
export type {
  DownReason,
  DropReason,
  LinkStats,
  PeerStatus,
  RefusalReason,
} from "./src/peers/link/contract.ts";
export type * from "./src/store/log/contract.ts";
export { CompactedError } from "./src/lib/compacted.ts";
export { arrived, type Outcome } from "./src/lib/outcome.ts";
export { chunker } from "./src/delivery/stream/cutter.ts";
export { OutgoingStream } from "./src/delivery/stream/outgoing.ts";
export type { StreamsInFlight } from "./src/delivery/stream/streams.ts";
export type {
  CompareResult,
  Lease,
  LeaseOptions,
  NodeKnowledge,
  RaftEvents,
  RaftMemberView,
  RaftPart,
  RaftRole,
  RaftView,
  ReadOptions,
  Recovered,
  ReplicatedMap,
  StateChange,
  StateValue,
  WaitOptions,
  WatchOptions,
} from "./src/raft/contract.ts";
export type { ClusterTransport, TransportName } from "./src/peers/transport.ts";

export { DefaultConnectionProvider } from "./src/delivery/connection/provider.ts";
export type * from "./src/delivery/connection/sink.ts";
export { type NodeModule, runOn } from "./src/server/run_on.ts";
export { flotillaRoutes, type HostedOptions } from "./src/server/routes.ts";
export { attach, type Attachment, type AttachOptions, type HttpServer } from "./src/server/attach.ts";
export { acceptor, type AcceptorOptions, type Handshake } from "./src/server/acceptor.ts";
export { type BunSocketHandlers, bunSockets, type BunWebSocket } from "./src/server/sockets/bun_sockets.ts";
export type { ServerWebSocket } from "./src/server/sockets/standard_sockets.ts";
export type { ServedProtocol } from "./src/server/protocols.ts";
export { type NodeListener, serve, type ServeOptions } from "./src/server/serve.ts";
export type { HttpContext } from "./src/server/upgrade.ts";
export { listen } from "./src/server/sockets/listen.ts";
export type {
  Listener,
  ListenOptions,
  OpenSocket,
  RemoteAddress,
  RequestContext,
  ServerBindings,
  ServerEnv,
  UpgradeOptions,
} from "./src/server/sockets/contract.ts";
export type { ServerLimits } from "./src/server/sockets/limits.ts";
export type {
  ApiRight,
  AuthenticateContext,
  ChannelAccess,
  ClientPublication,
  Identity,
  PublishVerdict,
  RouteOptions,
} from "./src/server/gateway/options.ts";

export type { Deletion } from "./src/protocol/values.ts";
export { connect, createClient } from "./src/client/connect.ts";
export type {
  ClientChannel,
  ClientClose,
  ClientEvents,
  ClientListenOptions,
  ClientLog,
  ClientLogEntry,
  ClientPublishOptions,
  ClientReadOptions,
  ConnectOptions,
  FlotillaClient,
  IncomingProgress,
  IncomingStream,
  NewConnection,
  OffsetStorage,
  RequestOptions,
  SubscribeOptions,
  Subscription,
  SubscriptionOptions,
  Token,
  WebSocketConstructor,
} from "./src/client/contract.ts";

export { CLOSE } from "./src/lib/net/close_codes.ts";
export { type ErrorCode, type ErrorReason, FlotillaError } from "./src/lib/errors.ts";
export type { Clock, Timer } from "./src/lib/clock.ts";
export type { Unsubscribe } from "./src/lib/events.ts";
export { type LogFields, type Logger, silentLogger } from "./src/lib/logger.ts";
export type { Random } from "./src/lib/random.ts";
export type { BrokerTls } from "./src/lib/net/broker_tls.ts";
export type { StandardWebSocket } from "./src/lib/net/standard_socket.ts";
export type { TlsFiles } from "./src/lib/net/tls_files.ts";
export type { Socket, SocketEvents } from "./src/lib/net/socket.ts";

export { VERSION } from "./src/lib/version.ts";
