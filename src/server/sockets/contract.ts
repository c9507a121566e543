/**
 * The server: HTTP and WebSocket on one port, on every runtime.
 *
 * The flow of a request: `listen()` → the adapter of the runtime (`sockets/bun.ts`, `sockets/node.ts`) →
 * `exchange()` → the request handler. The request handler of a node is `flotillaRoutes()` (`routes.ts`),
 * which has the routes of clients (`clients.ts`), of other nodes (`nodes.ts`) and of the HTTP API (`api/`).
 *
 * The flow of a socket: a route answers with `upgrade()` → the adapter opens the socket → `OpenSockets` pings
 * the socket, and closes it when the server stops → `ServerSocket` passes the socket's events to the route's
 * `SocketEvents`.
 *
 * There are three more entry points, for servers that the application has started: `attach()` for
 * `node:http`, `hosting()` for `Deno.serve` and `Bun.serve`, and `acceptor()` for sockets that are open
 * already. They join the flows above at `exchange()` or `OpenSockets`.
 *
 * The limits for clients (`limits.ts`): `ConnectionLimiter` refuses clients, `Pace` throttles those that send
 * too fast, and `UnfinishedMessages` closes those that do not finish their messages.
 */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import type { TlsFiles } from "../../lib/net/tls_files.ts";
import type { HttpFraming } from "../../protocol/http.ts";
import type { Proxies, RemoteAddress } from "./client_address.ts";
import type { ResolvedLimits, ServerLimits } from "./limits.ts";

export type { RemoteAddress };

/**
 * Called when a socket has opened. Returns the socket's event handlers. If this function throws, the socket
 * closes with 1011.
 */
export type OpenSocket = (socket: Socket) => SocketEvents;

/** `waiting`: the body has arrived, but the client must not send more yet. `gone`: the socket has closed. */
export type PostOutcome = "taken" | "waiting" | "gone";

/** The next bytes for a client, which may be none. `gone`: the socket has closed, or no longer has these bytes. */
export type PollOutcome = Bytes | "gone";

/** Passes the POSTs of one client to its socket. */
export interface PostTaker {
  /** Takes a body, unless its `sequence` has arrived before. A missing number closes the socket. 0 is for unnumbered POSTs. */
  post(body: Bytes, sequence: number): PostOutcome | Promise<PostOutcome>;
  /** Answers with what follows the first `receivedBytes` bytes. Waits a while if there is nothing. */
  poll(receivedBytes: number): PollOutcome | Promise<PollOutcome>;
}

/** Reads the bodies of POSTs in bounded memory. */
export interface BodyReader {
  /**
   * Counts a request until `handle` has finished. `handle` gets a function that reads the body, and a signal that fires
   * if the request must make room for newer ones. Reading rejects with `too-large`, `backpressure` or `malformed`.
   */
  during<Result>(
    request: Request,
    handle: (read: (bytesMax: number) => Promise<Bytes>, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result>;
}

/** Like `OpenSocket`, for a socket over HTTP. `inlet` takes the client's POSTs, if it can make any. */
export type OpenHttpSocket = (socket: Socket, inlet: PostTaker | undefined) => SocketEvents;

export interface UpgradeOptions {
  /**
   * The longest message that the client may send, in bytes. A longer one closes the socket with 1009. The
   * limit of the listener applies, too.
   */
  readonly messageBytesMax: number;
  /** Lifts the limit of the listener. On Bun, `maxPayloadLength` still applies. */
  readonly mayExceedListener?: boolean | undefined;
  /** The subprotocol to answer with. It must be one that the client offers. */
  readonly protocol?: string | undefined;
  /**
   * A message that tells an SDK client that the server is alive. The server sends it to clients whose pings it
   * cannot read in time: throttled clients, and clients whose pings may wait behind a slow upload.
   */
  readonly heartbeat?: Bytes | undefined;
  /** Recognizes a message that only announces a long one. The two count as one towards `limits.messagesPerSecond`. */
  readonly isAnnouncement?: ((data: string | Bytes) => boolean) | undefined;
  /** Cuts a message into the commands that it carries. Each is handled and counted like a message of its own. */
  readonly split?: ((data: string | Bytes) => readonly (string | Bytes)[]) | undefined;
  /** Returns what a close is called in the client's protocol, or undefined to drop the connection without a word. */
  readonly translateClose?:
    | ((code: number, reason: string) => readonly [number, string] | undefined)
    | undefined;
  /** Whether the remote end is a cluster node. Nodes are exempt from `ListenOptions.limits`. */
  readonly isNode?: boolean | undefined;
}

/** The context that the listener attaches to each request. */
export interface RequestContext {
  readonly remote: RemoteAddress;
  /** Returns the key of the limits for an address. Undefined if the address may be that of a proxy. */
  network(): string | undefined;
  /** Whether this process terminates TLS for the connection. */
  readonly usesTls: boolean;
  /** Whether the listener is bound to a loopback address, so that other machines cannot reach it directly. */
  readonly loopbackOnly: boolean;
  /** See `ServerLimits.messageBytes`. */
  readonly messageBytes: number;
  /**
   * Returns the response for a client that may not connect because of `ListenOptions.limits`, and undefined
   * for all other clients. `upgrade()` calls this too. A request handler that does much work before
   * `upgrade()` should call `refusal()` before that work.
   */
  refusal(): Response | undefined;
  /**
   * Returns a response that upgrades the connection to a WebSocket. The upgrade happens only if the request
   * handler returns that response or a copy of it. Headers that middleware adds are not sent.
   */
  upgrade(open: OpenSocket, options: UpgradeOptions): Response;
  /**
   * Like `upgrade()`, without a WebSocket: returns a response that carries the socket's messages. The socket opens only if
   * the request handler returns that response or a copy of it.
   */
  stream(open: OpenHttpSocket, options: UpgradeOptions, framing: HttpFraming): Response;
  /** Reads the POSTs of clients within `limits.unfinishedBytes`. */
  readonly bodies: BodyReader;
}

/** Hono's `env` for apps that `listen()` serves. */
export interface ServerEnv {
  readonly flotilla: RequestContext;
}

/**
 * The type parameter of `new Hono<ServerBindings>()`. All properties are optional, because the app may also
 * run in a server other than `listen()`.
 */
export interface ServerBindings {
  Bindings: Partial<ServerEnv>;
}

/** The options of `listen()`. */
export interface ListenOptions {
  /** The name or address to listen on. Default `127.0.0.1`. */
  readonly hostname?: string | undefined;
  /** The port to listen on. 0 chooses a free port. */
  readonly port: number;
  /** Handles the requests, for example `app.fetch` of a Hono app. */
  readonly fetch: (request: Request, env: ServerEnv) => Response | Promise<Response>;
  /**
   * Called for each WebSocket handshake, with its path and the header `Sec-WebSocket-Protocol`. Returns the
   * reason if the handshake must be refused with the status 403, and undefined to let `fetch` decide. This
   * costs much less than a refusal by `fetch`, because it needs no `Request`.
   */
  readonly refuse?: ((path: string, subprotocols: string | undefined) => string | undefined) | undefined;
  /** The clock and the timers that the server uses, for tests. Default: the runtime's clock. */
  readonly clock?: Clock | undefined;
  /** The logger to which the server writes. Default: warnings and errors go to the console. */
  readonly logger?: Logger | undefined;
  /** The limits for clients: how many may connect, and how much they may send. */
  readonly limits?: ServerLimits | undefined;
  /**
   * The addresses of the reverse proxies in front of this server, for example `["10.0.0.5"]`, or ranges like
   * `["10.0.0.0/8"]`. The server then takes the client's address from the header `X-Forwarded-For`, or if
   * there is none, from `Forwarded`. Each proxy must add to that header or replace it; a proxy that uses
   * `Forwarded` must remove `X-Forwarded-For`. Default: no proxy is trusted.
   *
   * If you do not know the addresses, give the number of entries that your proxies add to the header, for example 2
   * for a load balancer of Google Cloud. Clients must then be unable to reach the server past the proxies.
   */
  readonly trustProxy?: readonly string[] | number | undefined;
  /**
   * How long a client may be silent before its socket is closed, in milliseconds. A silent client is pinged
   * before that, and every WebSocket client answers pings by itself. This timeout also applies to partially
   * received messages: see `limits.unfinishedBytes`. At least 500; default 25,000.
   *
   * The ping may wait behind a slow download. So a client without the SDK that receives much data on a slow
   * network should send a message now and then. With `Deno.serve`, an SDK client may be silent 1.4 times as long.
   * On Bun, a client that stops reading during a download may be silent 1.7 times as long.
   *
   * A client that keeps getting messages above 256 KiB may count as alive until the buffers of the operating system
   * and of any proxy are full. That can take minutes. On Deno with TLS, bursts of 16 KiB in total have the
   * same effect.
   */
  readonly heartbeatTimeoutMs?: number | undefined;
  /**
   * Compresses messages for clients that offer `permessage-deflate`, as browsers do. Saves bandwidth, and costs
   * processor time. The limits for a client's messages apply after inflating. Default false.
   */
  readonly compress?: boolean | undefined;
  /** Serves `https:` and `wss:`. Default: no encryption. */
  readonly tls?: TlsFiles | undefined;
}

/** The `listen()` options that also apply when the application runs its own server. */
export type ClientOptions = Pick<ListenOptions, "heartbeatTimeoutMs" | "limits" | "trustProxy">;

/** ClientOptions with all defaults applied. */
export interface ClientSettings {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly heartbeatTimeoutMs: number;
  readonly limits: ResolvedLimits;
  readonly proxies: Proxies;
  readonly compress: boolean;
  /** The longest message that any socket accepts, in bytes. Each socket may have a lower limit. */
  readonly messageBytesMax: number;
}

/** The server settings that `exchange()` uses. */
export interface ExchangeSettings extends ClientSettings {
  readonly fetch: ListenOptions["fetch"];
  readonly refuse: ListenOptions["refuse"];
  /** Whether this process terminates TLS. */
  readonly usesTls: boolean;
  /** See `RequestContext`. */
  readonly loopbackOnly: boolean;
  /** Whether `fetch` has only a node's own routes. They do not need a `Request` that the runtime's `fetch()` accepts. */
  readonly hasOwnRoutes?: boolean;
}

/** ListenOptions with all defaults applied. */
export interface ListenSettings extends ExchangeSettings {
  /** The longest message of any route, such as that of documents, in bytes. */
  readonly longestBytesMax: number;
  readonly hostname: string;
  readonly port: number;
  readonly tls: TlsFiles | undefined;
}

/** The running server of an adapter. */
export interface AdapterServer {
  /** The bound port, assigned by the operating system if `ListenSettings.port` is 0. */
  readonly port: number;
  /** Closes the server as described in `Listener.close()`. Called only once. */
  close(): Promise<void>;
}

/** A running server. */
export interface Listener {
  readonly hostname: string;
  /** The bound port, assigned by the operating system if `ListenOptions.port` is 0. */
  readonly port: number;
  /** The URL for reaching the server from this machine: `http://host:port` or `https://host:port`. */
  readonly url: string;
  /**
   * Accepts no more connections and closes all sockets with 1001. Sockets and requests that have not ended
   * after a second are terminated. Idempotent.
   */
  close(): Promise<void>;
}
