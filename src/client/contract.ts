// Projects for browsers often compile with the library es2022, which has no AsyncDisposable.
/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The SDK client: one connection to a cluster, with messages in both directions and streams from the cluster.
 * Runs in browsers, Deno, Bun and Node.
 *
 *   connect → Dialler.dial → openConnection → ServerConnection
 *
 * `connect()` returns a `Client`, which outlives its connections. A `ServerConnection` is one WebSocket. It
 * passes the messages of the node to the `Client`, and makes an `Incoming` for each stream.
 */
import type {
  Deletion,
  HistoryMessage,
  HistoryOptions,
  Member,
  MessageInfo,
  Published,
} from "../protocol/values.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import type { ErrorCode, FlotillaError } from "../lib/errors.ts";
import type { Unsubscribe } from "../lib/events.ts";
import { HEARTBEAT_TIMEOUT_MS_DEFAULT } from "../lib/net/heartbeat.ts";
import { consoleLogger, type Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import type { StandardWebSocket } from "../lib/net/standard_socket.ts";

export const CONNECT_DEFAULTS: Pick<
  ClientSettings,
  | "connectTimeoutMs"
  | "heartbeatTimeoutMs"
  | "reconnect"
  | "reconnectDelayMs"
  | "reconnectDelayMsMax"
  | "queueBytesMax"
  | "logger"
> = {
  connectTimeoutMs: 10_000,
  heartbeatTimeoutMs: HEARTBEAT_TIMEOUT_MS_DEFAULT,
  reconnect: true,
  reconnectDelayMs: 500,
  reconnectDelayMsMax: 30_000,
  queueBytesMax: 1_048_576,
  logger: consoleLogger,
};

/** A constructor of standard WebSockets, such as `globalThis.WebSocket`. */
export type WebSocketConstructor = new (
  url: string,
  protocols: string[],
) => StandardWebSocket & {
  readonly protocol: string;
};

/** What `overHttp` is. It returns the class with which one client makes its connections. */
export type Fallback = (settings: {
  readonly WebSocket: WebSocketConstructor | undefined;
  readonly clock: Clock;
  readonly connectTimeoutMs: number;
}) => WebSocketConstructor;

/** The part of the Web Storage API that the client uses. The methods may also return promises. */
export interface OffsetStorage {
  getItem(key: string): unknown;
  setItem(key: string, value: string): unknown;
}

/** A token, or a function that returns a fresh one. */
export type Token = string | (() => string | null | undefined | Promise<string | null | undefined>);

/** The options of `connect()`. */
export interface ConnectOptions {
  /** Aborting this signal ends the attempt to connect. It has no effect once the client is connected. */
  readonly signal?: AbortSignal | undefined;
  /** How long a node may take to accept the client, in milliseconds. Default 10,000. */
  readonly connectTimeoutMs?: number | undefined;
  /**
   * Called for each new connection. The first call happens before `connect()` resolves. Messages that this
   * function sends through `connection` arrive before all others, which is useful for rejoining a room. All
   * other messages wait until the returned promise resolves. If the function throws, or takes longer than
   * `connectTimeoutMs`, the attempt to connect fails.
   *
   * Incoming messages, streams and requests also wait until the promise resolves. So if this function awaits a
   * request, the server's `onRequest` must not wait for the client, for example by awaiting `routeStream()`.
   */
  readonly onConnect?: ((connection: NewConnection) => unknown) | undefined;
  /**
   * How long the node may be silent before the client drops the connection and opens a new one, in
   * milliseconds. The client pings the node before this timeout expires. At least 500; default 25,000.
   */
  readonly heartbeatTimeoutMs?: number | undefined;
  /**
   * The client's token, which `authenticate` sees as `?token=` and as a bearer header. A function is called before each
   * attempt to connect, before the token expires, and when a token or a subscription is refused. If it returns nothing,
   * the client connects without a token.
   */
  readonly token?: Token | undefined;
  /**
   * Where the `token` travels. The first `frame` stays out of the logs of proxies, and may have 64 KiB. A node that cannot
   * take it there is dialled again with the `url`. Default `frame`.
   */
  readonly tokenIn?: "frame" | "url" | undefined;
  /**
   * The `userId` that the server must recognize, or the client ends with the reason `user-changed`. Default: the user of
   * the first connection.
   */
  readonly userId?: string | number | null | undefined;
  /**
   * Returns query parameters for the URL, for example `{ token: await freshToken() }`. Called before every
   * attempt to connect, also after a redirect. If the function throws, the attempt fails. Also called shortly
   * before the credentials expire (`Identity.expiresAt`), to renew them while the connection stays open. If
   * the function omits a parameter during a renewal, the value from the connection's URL is used.
   */
  readonly query?:
    | (() => Readonly<Record<string, string>> | Promise<Readonly<Record<string, string>>>)
    | undefined;
  /** Whether to reconnect when the connection is lost. Default true. */
  readonly reconnect?: boolean | undefined;
  /**
   * The maximum delay before the first reconnect attempt, in milliseconds. The maximum doubles with every
   * attempt, until a connection has lasted 5 s. The actual delay is random between 0 and that maximum. There is
   * no delay after a redirect from a node that is shutting down, unless the client has just followed five
   * redirects without staying connected for 5 s. Default 500.
   */
  readonly reconnectDelayMs?: number | undefined;
  /** The cap on the reconnect delay, in milliseconds. Default 30,000. */
  readonly reconnectDelayMsMax?: number | undefined;
  /**
   * The maximum number of bytes to queue while the client is disconnected or changes its node. With 0, `send()` returns false
   * during that time. Default 1 MiB.
   */
  readonly queueBytesMax?: number | undefined;
  /**
   * The WebSocket class to use. Default: the runtime's WebSocket. On Deno and Node, the built-in WebSocket
   * keeps the process alive for many minutes if the server stops answering, even after `close()`. The
   * WebSocket of the npm package `ws` does not do this.
   */
  readonly WebSocket?: WebSocketConstructor | undefined;
  /**
   * How to connect if the WebSocket is refused or hangs: `overHttp` of `flotilla/client/http`. The nodes need the option
   * `httpClients`. Default: only WebSockets are used.
   */
  readonly fallback?: Fallback | undefined;
  /**
   * Where the client keeps its position in its user's inbox, for example `localStorage`. Default: nowhere, so each new client
   * gets all that the inbox keeps.
   */
  readonly storage?: OffsetStorage | undefined;
  /** Logs warnings and errors, for example errors that listeners throw. Default: the console. */
  readonly logger?: Logger | undefined;
  /** The clock and the timers that the client uses, for tests. Default: the runtime's clock. */
  readonly clock?: Clock | undefined;
  /** The source of randomness for reconnect jitter. Default: the runtime's random number generator. */
  readonly random?: Pick<Random, "float"> | undefined;
}

/**
 * The connection that is passed to `ConnectOptions.onConnect`. Messages sent through this connection go out
 * immediately, while messages sent through the `FlotillaClient` wait until `onConnect` has finished.
 */
export type NewConnection = Pick<FlotillaClient, "connectionId" | "nodeId" | "request"> & {
  /** Sends one message. Returns false, and does not send the message, if the connection has ended. */
  send(data: string | Uint8Array): boolean;
};

export interface RequestOptions {
  /** How long to wait for the reply, in milliseconds. Default 10,000, and 30,000 once connected to an actor. */
  readonly timeoutMs?: number | undefined;
  /** Aborting this signal ends the wait for the reply. */
  readonly signal?: AbortSignal | undefined;
}

export interface ClientPublishOptions extends RequestOptions {
  /**
   * Sends the message only to those who are connected now, for example that the user is typing. No history keeps it. It
   * needs the channel option `ephemeral`. Without a connection, it is dropped, and the result has `unknown: 1`.
   */
  readonly ephemeral?: boolean | undefined;
}

/** Describes why a client was disconnected or closed. */
export interface ClientClose {
  /** A WebSocket close code. 1006: the connection closed abnormally. 1002: the node violated the protocol. */
  readonly code: number;
  readonly reason: string;
  /** The URL of the node to which the client was redirected, if any. */
  readonly redirect?: string;
}

/** The events of a client. Add your listeners directly after `await connect(…)`, before any other `await`. */
export interface ClientEvents {
  /**
   * A message has arrived. A binary message may be a view of a larger buffer. If you read its `buffer`, start at
   * its `byteOffset`, which is a multiple of 8.
   */
  readonly message: string | Bytes;
  /**
   * A stream has begun. If this event has no listener, the client cancels the stream. A listener should
   * cancel any stream that it does not read.
   */
  readonly stream: IncomingStream;
  /** A client of `createClient()` has its first connection. */
  readonly connect: { readonly connectionId: string; readonly nodeId: string };
  /** The connection is lost. The client will reconnect. */
  readonly disconnect: ClientClose;
  /** The client will try to reconnect in `delayMs` milliseconds. `reason` says why there is no connection. */
  readonly reconnecting: { readonly attempt: number; readonly delayMs: number; readonly reason: string };
  /**
   * The client is connected again. The connectionId is new, unless `authenticate` or the URL (`?id=`)
   * supplies the same id again. `moved` is true if a leaving node has handed the client over. The client then has the
   * same connectionId and has missed nothing, and there was no `disconnect`.
   */
  readonly reconnect: { readonly connectionId: string; readonly nodeId: string; readonly moved?: boolean };
  /**
   * The client has got all that was waiting in its user's inbox, as `message` events. `recovered` is false if messages that
   * it has not seen are no longer kept. Only with the server's option `users: { history }`.
   */
  readonly inbox: { readonly recovered: boolean };
  /** A message in the user's inbox was deleted. Comes only while `message` has a listener. */
  readonly deleted: Deletion;
  /** The node has accepted new credentials, which may have other rights. */
  readonly renew: null;
  /**
   * The client has ended and will not reconnect. Always the last event. The code 4001 with the reason `user-changed`
   * means that its credentials have begun to name another user, who needs a new client.
   */
  readonly close: ClientClose;
}

/** One connection to a cluster. */
export interface FlotillaClient extends AsyncDisposable {
  /** Identifies this connection in the whole cluster. Empty until the client has connected, like `nodeId`. */
  readonly connectionId: string;
  /** The client's user, who never changes. Without the option `userId`, null until a node has named one. */
  readonly userId: string | null;
  /** The id of the node that the client is connected to. */
  readonly nodeId: string;
  /** Whether the client is connected now. */
  readonly connected: boolean;
  /** The number of bytes that were given to `send()` and have not left this process yet. */
  readonly bufferedBytes: number;
  /** The number of streams that have not arrived completely. */
  readonly openStreams: number;
  /** The option `logger`, to which hooks, stores and typed events write, too. */
  readonly logger: Logger;
  /** Resolves when the client has ended; never rejects. */
  readonly closed: Promise<ClientClose>;
  /**
   * Sends one message. While there is no connection, messages are queued in order for the next connection.
   * Returns false, and does not send the message, if too many bytes are queued or the client has ended.
   * Messages that are in flight when a connection breaks may be lost. The bytes are copied.
   *
   * @throws FlotillaError `invalid-option` if `data` is neither a string nor a Uint8Array, and `too-large` if it exceeds
   * the node's `limits.messageBytes`. Without a connection, that limit is not known: such a message is logged and dropped later.
   */
  send(data: string | Uint8Array): boolean;
  /**
   * Sends one message and resolves with `acknowledged` once the server's `onMessage` has handled it. On
   * failure, resolves with one of the error codes listed for `request()`.
   */
  send(
    data: string | Uint8Array,
    options: RequestOptions & { readonly acknowledge: true },
  ): Promise<"acknowledged" | ErrorCode>;
  /**
   * Sends a request and resolves with what the server's `onRequest` returns. While there is no connection,
   * the request waits in the same queue as messages.
   *
   * If the connection is lost before the reply arrives, the client repeats the request on its next connection
   * to the same node. The node handles each request only once. It remembers its replies for a minute, up to
   * 32 MiB for all clients together.
   *
   * Rejects with a FlotillaError:
   * - `node-lost`: the client has moved to another node or has ended, or the node has restarted or has forgotten
   *   the request. In each case, the request may have been handled. A request to an actor is repeated on any node.
   * - `timeout`, `aborted`: there was no reply in time. The request may have been handled.
   * - `handler-failed`: the server's handler threw an error, which only the server logs
   * - `too-large`: either the request exceeds the node's size limit, or the node handled the request but
   *   dropped a long reply because its queue for this client was full
   * - `unsupported`: the server has no `onRequest`
   * - `backpressure`: the request was not sent, because too much data is waiting
   * - `unauthorized`: a node has ended the client with 4001, as `user().close()` does. Its `reason` is `client-ended`.
   * - `closed`: the request was not sent, because the client has ended otherwise
   */
  request(data: string | Uint8Array, options?: RequestOptions): Promise<string | Bytes>;
  /**
   * Sets the function that answers `cluster.request()`. The function returns text, bytes or a promise of
   * them. Without such a function, these requests fail with `unsupported`.
   */
  onRequest(answer: (data: string | Bytes) => unknown): void;
  /**
   * Returns the channel with this name. The same name always returns the same object, which stays in memory
   * as long as the client does.
   *
   * @example
   * ```ts
   * const room = client.channel("room:42");
   * room.on("message", (data, { userId }) => show(userId, data));
   * await room.subscribe();
   * await room.publish("hi");
   * ```
   */
  channel(name: string): ClientChannel;
  /**
   * Subscribes to a channel for one part of the application. Any number of parts can do that, each with its own
   * listeners. The client stays in the channel until all of them have closed their subscription.
   *
   * @example
   * ```ts
   * const subscription = client.subscribe("room:42", { last: 50, onMessage: (data) => show(data) });
   * subscription.close();
   * ```
   * @throws FlotillaError `invalid-option`
   */
  subscribe(name: string, options?: SubscriptionOptions): Subscription;
  /**
   * Like `on("message")`, for one part of the application, which has its own position in the user's inbox. So it gets
   * its messages even if other parts have listened earlier.
   *
   * @example
   * ```ts
   * const stop = client.listen({ name: "invitations", onMessage: (data) => show(data) });
   * ```
   */
  listen(options: ClientListenOptions): Unsubscribe;
  /**
   * Returns the log with this name. The server must have the option `logs: { clients: true }`.
   *
   * @example
   * ```ts
   * for await (const { data } of client.log("answers/123").read()) show(data);
   * ```
   */
  log(name: string): ClientLog;
  /**
   * Replaces the connection at once, for example when the application knows that the network has changed. If
   * the client is waiting before its next attempt, it tries now. Does nothing if the client has ended.
   * Messages that the node has not read yet may be lost, unless they were sent with `acknowledge`.
   *
   * Also aborts an attempt that is in progress, and starts a new one. So if you call this method faster than a
   * connection can open, the client stays disconnected, and leaves its channels after `leaveDelayMs`.
   */
  reconnect(): void;
  /** A message from the user's inbox also has `info`, with its offset. */
  on(name: "message", listener: (data: ClientEvents["message"], info?: MessageInfo) => void): Unsubscribe;
  /**
   * Calls `listener` for each event, until the returned function is called. Errors thrown by listeners are
   * only logged.
   */
  on<Name extends keyof ClientEvents>(name: Name, listener: (event: ClientEvents[Name]) => void): Unsubscribe;
  /**
   * Closes the client permanently. Messages that are already in the socket's buffer are still sent. Streams
   * that have not arrived completely fail with `node-lost`. `code` may be 1000 (the default) or 3000 to 4999;
   * other codes become 4000. `reason` is cut to 123 bytes of UTF-8.
   *
   * Await `closed` before the process ends. If the node does not answer, that takes five to ten seconds, or
   * about a minute if the client has just sent much data. Messages that the node has not read by then may be
   * lost, for example if it throttles the client. To be sure, first await a message with `acknowledge`.
   */
  close(code?: number, reason?: string): void;
}

/** The options of `FlotillaClient.listen()`. */
export interface ClientListenOptions {
  /** The `storage` keeps the position under this name. Without a name, the listener gets all that the inbox keeps. */
  readonly name?: string | undefined;
  /** Called for each message to this user or connection. Those from the inbox have `info`, with their offset. */
  readonly onMessage: (data: string | Bytes, info?: MessageInfo) => void;
  /** Like the event `deleted`. */
  readonly onDeleted?: ((deletion: Deletion) => void) | undefined;
  /** Like the event `inbox`. */
  readonly onCaughtUp?: ((event: { readonly recovered: boolean }) => void) | undefined;
}

export interface ClientLogEntry {
  /** The position after this entry. Store it, and pass it as `after` to go on after a reload. */
  readonly offset: string;
  readonly data: string | Bytes;
  /** When the entry was appended, in milliseconds since the Unix epoch. */
  readonly time: number;
}

export interface ClientReadOptions {
  /** Continues after the entry with this offset. Default: from the oldest entry that is kept. */
  readonly after?: string | null | undefined;
  /** Whether to wait for further entries until the log is closed. Default true. */
  readonly live?: boolean | undefined;
}

/** A log of the cluster. Calls reject like `FlotillaClient.request()`, and with `unauthorized` if `authorize` refuses. */
export interface ClientLog {
  /** The name that was passed to `client.log()`. */
  readonly name: string;
  /**
   * Returns a stream of what is kept, and then of each new entry. It goes on after a reconnect, and closes with the log.
   * It fails with `producer-failed` after the last entry of a failed log, with `compacted` if entries are gone, and
   * with `not-found` if the log is not created within ten seconds. Cancelling it does not stop the producer. The action
   * is `read`.
   */
  read(options?: ClientReadOptions): ReadableStream<ClientLogEntry> & AsyncIterable<ClientLogEntry>;
  /** Resolves with the newest `count` entries before an offset, oldest first, and at most 1 MiB. The action is `read`. */
  last(
    count: number,
    options?: RequestOptions & { readonly before?: string | undefined },
  ): Promise<ClientLogEntry[]>;
  /** Appends an entry, and creates the log if necessary. The action is `append`. */
  append(data: string | Uint8Array, options?: RequestOptions): Promise<{ readonly offset: string }>;
  /** Asks the log's producer to stop. The action is `stop`. */
  stop(options?: RequestOptions): Promise<void>;
}

/** Where a subscription to a channel with `history` begins. Default, and without the right `history`: with the next message. */
export interface SubscribeOptions {
  /** After the message with this offset. */
  readonly after?: string | null | undefined;
  /** Without `after`: with this many earlier messages, up to 10,000. */
  readonly last?: number | undefined;
}

/** The options of `FlotillaClient.subscribe()`. The listeners are those of `ClientChannel.on()`. */
export interface SubscriptionOptions {
  /** If the channel has `history`: begins with this many earlier messages, up to 10,000 and 1 MiB. They need the right `history`. Default 0. */
  readonly last?: number | undefined;
  /** Called for each message. */
  readonly onMessage?: ((data: string | Bytes, info: MessageInfo) => void) | undefined;
  /** Called when a message of the history, or the value of a channel with `latest`, was deleted. */
  readonly onDeleted?: ((deletion: Deletion) => void) | undefined;
  /** Called when a member joins. Needs the channel option `presence` and the action `presence`, like `onLeave`. */
  readonly onJoin?: ((member: Member) => void) | undefined;
  /** Called when a member leaves. */
  readonly onLeave?: ((member: Member) => void) | undefined;
  /** Called when the `info` or `state` of a member changes. */
  readonly onUpdate?: ((member: Member) => void) | undefined;
  /** Called after the earlier messages, and again after each reconnect. `recovered` says that nothing was missed since the last call. */
  readonly onSubscribed?: ((event: { readonly recovered: boolean }) => void) | undefined;
  /** Called when the server refuses or ends the subscription, which is then closed. Default: logs a warning. */
  readonly onRemoved?: ((error: FlotillaError) => void) | undefined;
}

/** One hold on a channel. */
export interface Subscription extends Disposable {
  readonly channel: ClientChannel;
  /** Resolves at the first `onSubscribed`. Rejects if the subscription ends before that. */
  readonly ready: Promise<void>;
  /** Ends the calls of the listeners at once. Does nothing when called again. */
  close(): void;
}

/** A named channel. Clients and servers that subscribe to it get every message that is published in it. */
export interface ClientChannel {
  /** The name that was passed to `client.channel()`. */
  readonly name: string;
  /** Whether the channel has a history. False until the first subscription. */
  readonly hasHistory: boolean;
  /**
   * Subscribes, now and after each reconnect. Resolves once the subscription is active: the client receives
   * every later publication. Rejects with a FlotillaError, for example `unauthorized` if the client may not
   * subscribe. With a `token` function, a refused subscription is first tried again with a fresh token.
   *
   * Until `unsubscribe()` or the event `removed`, further calls return the same promise. So after a reconnect, they
   * resolve even if the client has not subscribed again yet. To wait for that, use the event `subscribed`.
   *
   * The server checks the subscription again after each reconnect, and when you add the first `join` or `leave`
   * listener. If `authorize` then throws or times out, or if the node is overloaded, the client does not emit
   * `removed`. It retries, with pauses that grow from about 3 seconds to about a minute. It misses publications
   * until a retry succeeds, and then emits `subscribed`.
   *
   * In a channel with `history`, the call resolves after the `message` events for the earlier messages that `options`
   * ask for. Only the call that begins the subscription uses them. It rejects with the store's error if that is out of
   * service for half a minute.
   */
  subscribe(options?: SubscribeOptions): Promise<void>;
  /** Ends the subscription, unless one from `FlotillaClient.subscribe()` is still open. */
  unsubscribe(): Promise<void>;
  /**
   * Sends a message to all subscribers, including this client if it has subscribed. The client need not be
   * subscribed. Rejects like `FlotillaClient.request()`, and also with `unauthorized` if the client may not
   * publish. To be sure that this client gets its own message, await `subscribe()` first.
   *
   * The channel's name and two more bytes count towards the node's size limit (`messageBytes`).
   *
   * Publications that are sent on one connection to one channel keep their order. After a reconnect, a
   * publication can overtake an earlier one that still waits for `authorize`. This includes a publication that the
   * SDK repeats because it was lost with the old connection. To prevent this, await each call.
   *
   * A publication that was rejected with `node-lost` or `timeout` may still arrive, even after newer ones.
   * The same is true if `unknown` was not 0 in its result, and the client has since moved to another node.
   *
   * In a channel with `history`, the client retries until `timeoutMs`, on any node. Each publication is kept once, in the
   * order of the calls.
   */
  publish(data: string | Uint8Array, options?: ClientPublishOptions): Promise<Published>;
  /**
   * Sets what the other members see as this member's `state`: a JSON value of at most 1 KiB. The client brings it along
   * whenever it subscribes, until `unsubscribe()`. So the call also resolves without a connection or a subscription.
   * Needs the channel option `state` and the action `publish`, and rejects with `unsupported` or `unauthorized` otherwise.
   */
  setState(state: unknown): Promise<void>;
  /**
   * Resolves with earlier messages, oldest first, and at most 1 MiB. Needs no subscription, but the action `history`.
   * Rejects with `unsupported` unless the channel has `history`.
   */
  history(options?: HistoryOptions & RequestOptions): Promise<HistoryMessage[]>;
  /**
   * Resolves with all subscribed connections. Rejects with `unauthorized` if the client may not see them, and
   * with `backpressure` if a node is too overloaded to answer. Also rejects like `FlotillaClient.request()`,
   * for example with `node-lost` if the client reconnects to another node before the list arrives.
   *
   * In a channel with `presence`, a disconnected user stays in the list for `leaveDelayMs`. In other channels,
   * the list omits the connections of nodes that do not answer in time.
   *
   * The list of a large channel may have megabytes. On a slow network, it needs a higher `timeoutMs`. If the
   * list exceeds 64 MB of JSON, the call rejects with `too-large`.
   */
  members(options?: RequestOptions): Promise<Member[]>;
  on(event: "message", listener: (data: string | Bytes, info: MessageInfo) => void): Unsubscribe;
  /** Calls `listener` when a message of the history or a latest value was deleted, also if the client was away then. */
  on(event: "deleted", listener: (deletion: Deletion) => void): Unsubscribe;
  /**
   * Calls `listener` when a member joins or leaves. A user with several connections joins only once, and
   * leaves only after the last connection has gone.
   *
   * To get these events, call `subscribe()`, even if a server has added the client to the channel. With a
   * `join` or `leave` listener, subscribing succeeds only if the channel has the option `presence` and
   * `authorize` allows the action `presence`. `authorize` must keep allowing it until the client unsubscribes,
   * even if the client removes its listeners.
   *
   * Add the listeners before you call `subscribe()`. If you add the first one later, the client must ask the server
   * for these events, and misses them until `authorize` has answered. Call `members()` again after adding it.
   */
  on(event: "join" | "leave", listener: (member: Member) => void): Unsubscribe;
  /**
   * Calls `listener` when the `info` or `state` of a member changes, and needs what `join` needs. A user with several
   * connections has those of the connection that was updated last.
   */
  on(event: "update", listener: (member: Member) => void): Unsubscribe;
  /**
   * Called when the client has subscribed, the first time and after each reconnect. Use it to load the
   * channel's history and members. To get this event, call `subscribe()`, even if a server has added the client to
   * the channel.
   *
   * Also called if a connected client may have missed events. This happens when two nodes lose contact, or
   * when a node drops publications, or `join` and `leave` events, because the client or the node cannot keep up.
   *
   * `recovered` is true if the client has missed nothing, because a leaving node has handed it over, or because the
   * channel has `history` and the client has got all messages since its last one. It is false for a new subscription without `after`.
   */
  on(event: "subscribed", listener: (event: { readonly recovered: boolean }) => void): Unsubscribe;
  /**
   * Called when the server ends or refuses the subscription, including after a reconnect. The client does not
   * subscribe again until `subscribe()` is called. Not called for the failures that the client retries: see
   * `subscribe()`.
   */
  on(event: "removed", listener: (error: FlotillaError) => void): Unsubscribe;
}

/** How much of a stream has been read. */
export interface IncomingProgress {
  /** The number of bytes that the application has read. The sender's progress shows the same number. */
  readonly bytes: number;
  /** The length of the whole stream in bytes; null if the sender did not give it. */
  readonly totalBytes: number | null;
  /** The average transfer rate over roughly the last second. */
  readonly bytesPerSecond: number;
}

/**
 * A stream of any length from the cluster. The sender waits for the reader, so the client never buffers more
 * than the node's `streamWindowBytes` (default 1 MiB). The node ends a stream that is not read for a long
 * time.
 */
export interface IncomingStream {
  /** The stream's id, unique within its connection. */
  readonly id: number;
  /** The JSON value that the sender attached; null if there is none. */
  readonly metadata: unknown;
  /** The length of the whole stream in bytes; null if the sender did not give it. */
  readonly totalBytes: number | null;
  /** Whether the sender declared the bytes as UTF-8 text. */
  readonly isText: boolean;
  /**
   * The data. Each chunk is a view of a larger buffer, and its `byteOffset` is a multiple of 8. The readable closes when the whole stream has arrived
   * and its length and checksum are correct. Otherwise it fails with a FlotillaError: `malformed` for a wrong
   * length or checksum, `node-lost` if the connection was lost first, or the error that the node sent.
   * Cancelling it stops the sender.
   */
  readonly readable: ReadableStream<Bytes>;
  readonly progress: IncomingProgress;
  /**
   * Calls `listener` after the application has read more bytes, and when the stream ends. One call may cover
   * several chunks.
   */
  onProgress(listener: (progress: IncomingProgress) => void): Unsubscribe;
  /**
   * Yields the current progress first, and then the new progress after each change. A slow consumer only gets
   * the latest progress.
   */
  watchProgress(): AsyncIterableIterator<IncomingProgress>;
  /** Reads the whole stream. Rejects with the error of `readable`. */
  bytes(): Promise<Bytes>;
  /**
   * Reads the whole stream as text. Rejects with the error of `readable`, or `malformed` if it is not UTF-8.
   */
  text(): Promise<string>;
  /**
   * Cancels the stream and tells the sender to stop. Pending and later reads fail with `aborted`. Idempotent.
   */
  cancel(reason?: string): void;
}

/** ConnectOptions with all defaults applied, without the signal. */
export interface ClientSettings {
  readonly connectTimeoutMs: number;
  readonly heartbeatTimeoutMs: number;
  readonly onConnect: ConnectOptions["onConnect"];
  /** Identifies this client in its requests. */
  readonly sender: Bytes;
  readonly query: ConnectOptions["query"];
  readonly token?: ConnectOptions["token"];
  readonly tokenIn?: ConnectOptions["tokenIn"];
  readonly userId?: ConnectOptions["userId"];
  readonly storage?: ConnectOptions["storage"];
  readonly reconnect: boolean;
  readonly reconnectDelayMs: number;
  readonly reconnectDelayMsMax: number;
  readonly queueBytesMax: number;
  readonly WebSocket: WebSocketConstructor;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: Pick<Random, "float">;
}
