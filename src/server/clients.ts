import {
  announcementOf,
  checkErrorLength,
  decodeCapabilities,
  decodeFromClient,
  encodeHello,
  encodeMessage,
  encodePong,
  encodeReply,
  isLong,
  KIND,
  LONG_BYTES,
  replyOf,
  type RequestFrame,
  sdkMessageBytesMax,
  SUBPROTOCOL,
  TOPIC,
} from "../client_protocol.ts";
import type { Bytes } from "../lib/bytes.ts";
import { ABNORMAL, CLOSE } from "../lib/close_codes.ts";
import { describeThrown, FlotillaError, reasonOf, shown } from "../lib/errors.ts";
import { distinctNames } from "../lib/name_map.ts";
import type { Socket, SocketEvents } from "../lib/socket.ts";
import { isLonger } from "../lib/utf8_length.ts";
import type { ConnectionSink, RemovedBy } from "../connection/sink.ts";
import { Scheduler } from "../load/scheduler.ts";
import { hostAndPort } from "./address.ts";
import {
  type Admission,
  identify,
  type IdentityCopy,
  NO_MEMORY,
  originAllowed,
  remedyForOrigin,
} from "./admission.ts";
import { asChannelError, ClientChannels, JOIN_STEPS } from "./client_channels.ts";
import type { OpenSocket, RemoteAddress, UpgradeOptions } from "./contract.ts";
import { errorResponse } from "./errors.ts";
import { Expiry } from "./expiry.ts";
import type { RouteOptions, ServedCluster } from "./serving.ts";
import { RETRY_AFTER } from "./sockets/connection_limiter.ts";
import { decoded } from "./sockets/plain_path.ts";
import { tooLongReason } from "./sockets/server_socket.ts";
import { Turns } from "./turns.ts";
import {
  firstOffer,
  type HttpContext,
  NO_EVENTS,
  requestContext,
  upgrade,
  wantsWebSocket,
} from "./upgrade.ts";

/** All clients without tags share this empty object, to save memory. */
const NO_TAGS: Readonly<Record<string, string>> = Object.freeze({});
/** This node sends this frame to tell an SDK client that the node is alive. */
const HEARTBEAT = encodePong();

/**
 * Returns the handler of the WebSocket endpoint for clients.
 *
 * Browsers do not reveal why an upgrade was refused. So to refuse a client, the handler completes the upgrade
 * and then closes the socket. The close code is 4001 for an unauthorized client or a wrong `?id=`, 1001 if
 * this node is leaving, and 1011 if `authenticate` failed.
 *
 * Two kinds of clients are refused without an upgrade:
 * - Web pages whose origin is not allowed get the status 403.
 * - Clients that exceed the server's limits get the status 429 or 503, because an HTTP error is cheaper than
 *   an upgrade.
 */
export function clientRoute(
  cluster: ServedCluster,
  options: RouteOptions,
): (c: HttpContext) => Promise<Response> {
  const { serving } = cluster;
  return async (c) => {
    const context = requestContext(c);
    const loopbackOnly = context?.loopbackOnly ?? false;
    const { headers } = c.req.raw;
    const own = {
      // Computed lazily: collecting the URLs of all nodes takes time, and few requests need them.
      get urls() {
        return pagesOfNodes(cluster);
      },
      loopbackAllowed: serving.dev,
      anyHostAllowed: options.authenticate !== undefined || !loopbackOnly,
    };
    if (!originAllowed(headers, options.origins ?? [], own)) {
      cluster.serving.countRejection("origin");
      const origin = headers.get("origin") ?? "", remedy = remedyForOrigin(origin);
      serving.logger.warn(`refused a web page: to admit it, ${remedy}`, { origin: shown(origin) });
      return errorResponse(403, "unauthorized", `a page from ${shown(origin)} may not connect: ${remedy}`);
    }
    // Skips `authenticate` if the request is not a handshake or this server cannot accept WebSockets.
    // `upgrade()` reports the error.
    if (context === undefined || !wantsWebSocket(c)) {
      return upgrade(c, () => NO_EVENTS, { messageBytesMax: 0 });
    }
    const refusal = serving.makeRoomForClient() ? context.refusal() : outOfMemory();
    if (refusal !== undefined) {
      cluster.serving.countRejection("too-many");
      return refusal;
    }
    const protocol = firstOffer(c.req.header("sec-websocket-protocol"));
    const isSdk = protocol === SUBPROTOCOL;
    const messageBytesMax = Math.min(context.messageBytes, serving.messageBytesMax);
    const identifyIn = (request: Request): Promise<Admission> =>
      identify(request, context.remote, serving, options.authenticate);
    const closeCount = serving.channels.recentCloses.count;
    const admission = await identifyIn(c.req.raw);
    // A stalled `authenticate` may answer thousands of clients together, and they enter their identity's channels at once.
    const subscriptions = admission.admitted ? Object.keys(admission.identity.channels ?? {}).length : 0;
    // All handshakes have one owner, so that a crowd of them cannot delay a renewal until the credentials expire.
    const scheduler = Scheduler.of(serving.clock);
    if (subscriptions > 0) await scheduler.admit("request", serving, subscriptions * JOIN_STEPS);
    const identifyAgain = (request: Request): Promise<Admission> =>
      identifyIn(request).finally(() => scheduler.admit("request", request, JOIN_STEPS));
    const arrival = { url: c.req.url, headers, isSdk, remote: context.remote, messageBytesMax, closeCount };
    return upgrade(c, opener(cluster, options, admission, arrival, identifyAgain), {
      ...socketOptions(arrival),
      protocol,
    });
  };
}

/**
 * Returns the options for the socket of a client. An SDK client gets a higher message limit, to allow for the
 * SDK's framing overhead.
 */
export function socketOptions({ isSdk, messageBytesMax }: Arrival): UpgradeOptions {
  if (!isSdk) return { messageBytesMax };
  return { messageBytesMax: sdkMessageBytesMax(messageBytesMax), heartbeat: HEARTBEAT };
}

/** The application's handlers for client messages and requests. */
export type ClientHandlers = Pick<RouteOptions, "onMessage" | "onRequest" | "concurrency" | "authorize">;

/**
 * Returns the function that admits a client when its socket has opened. `identifyAgain` authenticates an SDK
 * client's renewed credentials. If `identifyAgain` is omitted, the client has to reconnect when its
 * credentials expire.
 */
export function opener(
  cluster: ServedCluster,
  options: ClientHandlers,
  admission: Admission,
  arrival: Arrival,
  identifyAgain?: (request: Request) => Promise<Admission>,
): OpenSocket {
  const open: OpenSocket = (socket) => admit(cluster, options, admission, socket, arrival);
  if (!admission.admitted || (admission.identity.expiresAt ?? Infinity) === Infinity) return open;
  const authorization = {
    identity: admission.identity,
    url: arrival.url,
    headers: new Headers(arrival.headers),
    identify: arrival.isSdk ? identifyAgain : undefined,
  };
  return (socket) => {
    const events = open(socket);
    const client = events instanceof ClientEvents ? events.client : undefined;
    const expiry = new Expiry(events, socket, {
      ...authorization,
      renewed: (identity, removed) => client?.renewed(identity, removed),
    }, cluster.serving);
    if (client !== undefined) client.expiry = expiry;
    return expiry;
  };
}

function outOfMemory(): Response {
  return errorResponse(503, "backpressure", `cannot connect: ${NO_MEMORY}`, { "retry-after": RETRY_AFTER });
}

/**
 * Returns the HTTP origins of all running nodes. A web page that was loaded from one node may later be redirected
 * to another node's WebSocket. The origin of a stopped node is not trusted, because a stranger may get its address.
 */
function pagesOfNodes(cluster: ServedCluster): string[] {
  return cluster.view().nodes.flatMap(({ publicUrl }) =>
    publicUrl === null ? [] : [publicUrl.replace(/^ws/, "http")]
  );
}

/** The details of a client's handshake. */
export interface Arrival {
  readonly url: string;
  readonly headers: Headers;
  /** Whether the client speaks the protocol in `client_protocol.ts`. */
  readonly isSdk: boolean;
  /** The client's address. Undefined if it is unknown. */
  readonly remote: Pick<RemoteAddress, "address" | "port"> | undefined;
  /** The longest message that the client may send, in bytes. */
  readonly messageBytesMax: number;
  /** The value of `RecentCloses.count` when the handshake began. */
  readonly closeCount: number;
}

/**
 * Registers the client of a new socket with the cluster, or closes the socket if the client may not connect.
 */
function admit(
  cluster: ServedCluster,
  options: ClientHandlers,
  admission: Admission,
  socket: Socket,
  arrival: Arrival,
): SocketEvents {
  if (!admission.admitted) {
    cluster.serving.countRejection(admission.kind);
    socket.close(admission.code, admission.reason);
    return NO_EVENTS;
  }
  const { url, isSdk, remote, messageBytesMax } = arrival;
  // SDK clients subscribe to channels by sending requests. Other clients list their channels in the URL.
  const names = isSdk ? [] : channelsIn(url);
  if (names === undefined) {
    cluster.serving.countRejection("bad-request");
    socket.close(CLOSE.unauthorized, "cannot use a channel: its name must be percent-encoded UTF-8");
    return NO_EVENTS;
  }
  const endpoint = new URL(url).pathname;
  const { connectionId, ownId, identity } = admission;
  // A redirect must keep the `channel` parameters, so a URL that has some needs no further check.
  const requestUrl = isSdk ? undefined : names.length > 0 ? url : urlToRepeat(url, ownId);
  const { userId = null, tags = NO_TAGS, channels } = identity;
  const { recentCloses } = cluster.serving.channels;
  const close = userId === null ? undefined : recentCloses.since(arrival.closeCount, userId);
  if (close !== undefined) {
    cluster.serving.countRejection("unauthorized");
    socket.close(close.code, close.reason);
    return NO_EVENTS;
  }
  // An SDK client adds its id to the redirect URL itself. For other clients, this node adds the id.
  const idToKeep = ownId && !isSdk ? connectionId : null;
  const goodbye = cluster.serving.turnAway(endpoint, idToKeep, requestUrl);
  if (goodbye !== null) {
    socket.close(CLOSE.leaving, goodbye);
    return NO_EVENTS;
  }
  // The `hello` frame must reach the client first, so it is sent before the client is registered.
  if (isSdk) socket.send(encodeHello(connectionId, cluster.nodeId, messageBytesMax));
  cluster.serving.replies.clientConnected();
  const client = new Client(cluster, options, connectionId, socket, identity, { ...arrival, requestUrl });
  cluster.registerConnection(connectionId, {
    endpoint,
    remoteAddress: remote === undefined ? null : hostAndPort(remote.address, remote.port),
    connectedAt: cluster.serving.clock.wallTime(),
    userId,
    ownId,
    tags,
  }, client);
  if (names.length > 0 || channels !== undefined) client.enter(names);
  return new ClientEvents(client);
}

/**
 * Passes the events of a socket to its client. This is a class because closures would need more memory for
 * each client.
 */
class ClientEvents implements SocketEvents {
  readonly client: Client;

  constructor(client: Client) {
    this.client = client;
  }

  message(data: string | Uint8Array<ArrayBuffer>): void {
    return this.client.received(data) as void;
  }

  drain(): void {
    this.client.onDrain?.();
  }

  close(code: number): void {
    this.client.ended(code);
  }
}

/** A registered client. Passes incoming messages to `onMessage`, and outgoing messages to the socket. */
class Client implements ConnectionSink {
  onDrain: (() => void) | undefined = undefined;
  messagesIn = 0;
  isUploading = false;
  capabilities: readonly string[] | undefined = undefined;
  /** Undefined if the client's credentials do not expire. */
  expiry: Expiry | undefined = undefined;
  readonly envelope: ((message: Bytes) => Bytes) | undefined;
  readonly requestUrl: string | undefined;
  readonly #cluster: ServedCluster;
  readonly #options: ClientHandlers;
  readonly #connectionId: string;
  readonly #socket: Socket;
  readonly #messageBytesMax: number;
  /** When the socket opened, in `Clock.now()` milliseconds. */
  readonly #connectedAt: number;
  /** The queue of the client's messages. Undefined until the client sends a message, to save memory. */
  #turns: Turns | undefined;
  #identity: IdentityCopy;
  /** Handles the client's channel operations. Created on first use, to save memory. */
  #ownChannels: ClientChannels | undefined;
  /** Resolves when the socket has closed. Created on first use, to save memory. */
  #end: PromiseWithResolvers<void> | undefined;

  constructor(
    cluster: ServedCluster,
    options: ClientHandlers,
    connectionId: string,
    socket: Socket,
    identity: IdentityCopy,
    { isSdk, requestUrl, messageBytesMax }: Arrival & Pick<ConnectionSink, "requestUrl">,
  ) {
    this.envelope = isSdk ? encodeMessage : undefined;
    this.requestUrl = requestUrl;
    this.#cluster = cluster;
    this.#options = options;
    this.#connectionId = connectionId;
    this.#socket = socket;
    this.#identity = identity;
    this.#messageBytesMax = messageBytesMax;
    this.#connectedAt = cluster.serving.clock.now();
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  get isPaused(): boolean {
    return this.#socket.isPaused === true;
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    const announcement = this.envelope === undefined ? undefined : announcementOf(data, LONG_BYTES);
    if (announcement !== undefined) this.#socket.send(announcement);
    return this.#socket.send(data);
  }

  close(code: number, reason: string): void {
    this.#socket.close(code, reason);
    // The backlog of a replaced client is still handled, but `remove()` and `user().close()` no longer find the
    // client. So it must not keep its cached rights.
    if (code === CLOSE.replaced && this.isPaused) this.#channels.ended();
    // If the process ended now, the client would lose its last messages and the close code. A leaving node
    // waits for SDK clients before it closes their sockets, so it waits again only for held-back messages.
    if (this.envelope !== undefined && !this.isPaused) return;
    this.#cluster.serving.handling((this.#end ??= Promise.withResolvers()).promise);
  }

  replyWaits(sent: Promise<void>): void {
    this.#socket.replyWaits?.(sent);
  }

  terminate(): void {
    this.#socket.terminate();
  }

  /** Handles one WebSocket message: an application message, or an SDK client's request or stream frame. */
  received(data: string | Bytes): unknown {
    if (this.envelope === undefined) return this.#message(data);
    // Counts the end of every upload, because `#accepts()` does not count a long reply.
    if (this.isUploading) this.messagesIn++;
    this.isUploading = typeof data !== "string" && isLong(data);
    if (this.isUploading) return;
    if (typeof data === "string" || data[0] === KIND.message) {
      const message = typeof data === "string" ? data : data.subarray(1);
      return this.#accepts(message) ? this.#message(message) : undefined;
    }
    try {
      if (data[0] === KIND.capabilities) return void (this.capabilities = decodeCapabilities(data));
      const frame = data[0] === KIND.request ? decodeFromClient(data) : undefined;
      if (frame?.kind === "request") return this.#accepts(frame.data) ? this.#request(frame) : undefined;
      checkErrorLength(data);
      this.#cluster.serving.clientFrame(this.#connectionId, this, data);
    } catch (thrown) {
      this.#cluster.serving.countRejection("bad-request");
      this.#socket.close(CLOSE.protocolError, reasonOf(thrown));
    }
  }

  /**
   * Passes messages to `onMessage` in order. Returns a promise if the message is queued or handled
   * asynchronously, so that the socket can apply backpressure. Stream frames bypass the queue.
   */
  #message(data: string | Uint8Array<ArrayBuffer>): unknown {
    const { onMessage } = this.#options;
    if (onMessage === undefined) return;
    try {
      const handled = this.#inTurn(() =>
        onMessage(this.#connectionId, data, this.#cluster, this.#identity.original)
      )
        ?.catch((thrown) => this.#failed(thrown));
      if (handled !== undefined) this.#cluster.serving.handling(handled);
      return handled;
    } catch (thrown) {
      this.#failed(thrown);
    }
  }

  /**
   * Calls `onMessage` for a message that the client has sent with `acknowledge`. If `onMessage` fails, this
   * method rejects, and the connection stays open. Without `acknowledge`, the same failure would close the
   * connection.
   */
  async #confirmed(data: string | Bytes): Promise<void> {
    const call = async (): Promise<unknown> =>
      await this.#options.onMessage?.(this.#connectionId, data, this.#cluster, this.#identity.original);
    let results: PromiseSettledResult<unknown>[] = [];
    await this.#inTurn(async () => {
      results = await Promise.allSettled([call()]);
    });
    const [result] = results;
    if (result === undefined) {
      throw new FlotillaError(
        "closed",
        "cannot handle a message: an earlier message from this client failed",
      );
    }
    if (result.status === "rejected") throw result.reason;
  }

  #inTurn(handle: () => unknown): Promise<void> | undefined {
    this.#turns ??= new Turns(this.#options.concurrency ?? 1);
    return this.#turns.take(handle);
  }

  /**
   * Increments `messagesIn` and checks the length of an SDK client's message. If the message is too long,
   * closes the socket and returns false. The socket itself accepts slightly longer messages, to leave room
   * for the SDK's framing.
   */
  #accepts(data: string | Bytes): boolean {
    this.messagesIn++;
    if (!isLonger(data, this.#messageBytesMax)) return true;
    this.#socket.close(CLOSE.tooLarge, tooLongReason(this.#messageBytesMax));
    return false;
  }

  #request(request: RequestFrame): Promise<void> {
    const isMemberList = request.topic === TOPIC.members;
    // Member lists are not cached: a client that repeats the request after a reconnect needs the current list.
    // Neither are the replies to `subscribe` and `unsubscribe`, because the SDK never repeats these requests.
    const frame = isMemberList || request.topic === TOPIC.subscribe || request.topic === TOPIC.unsubscribe
      ? replyFrame(request.number, this.#answer(request))
      : this.#cluster.serving.replies.to(request, this.#connectedAt, () => this.#answer(request));
    // A shutdown must wait for the handler even if the client disconnects before the reply.
    this.#cluster.serving.handling(frame);
    // The node spreads member lists over several turns, which must not count as slowness of the client.
    return this.#cluster.serving.reply(this.#connectionId, this, frame, isMemberList ? "delayed" : "burst");
  }

  #answer(request: RequestFrame): Promise<string | Uint8Array | FlotillaError> {
    const { topic, data } = request;
    const { onRequest } = this.#options;
    const id = this.#connectionId;
    if (topic >= TOPIC.subscribe && topic <= TOPIC.members) {
      return this.#channels.answer(request).catch(asChannelError);
    }
    const handler = topic === TOPIC.message
      ? () => this.#confirmed(data)
      : topic === TOPIC.application && onRequest !== undefined
      ? () => onRequest(id, data, this.#cluster, this.#identity.original)
      : undefined;
    return replyOf(handler, (thrown) => {
      const { serving } = this.#cluster;
      serving.countRejection("handler-failed");
      serving.logger.error("the handler of a request failed", {
        connectionId: id,
        ...describeThrown(thrown),
      });
    });
  }

  // --- Channels ---

  get #channels(): ClientChannels {
    const { serving } = this.#cluster;
    const { authorize } = this.#options;
    return this.#ownChannels ??= new ClientChannels(
      serving,
      authorize,
      this.#connectionId,
      this,
      this.#identity,
    );
  }

  /** Subscribes the client to the channels listed in its identity and its URL. */
  enter(inUrl: readonly string[]): void {
    this.#channels.subscribeInitially(Object.keys(this.#identity.channels ?? {}), inUrl);
  }

  removedFrom(channel: string, by: RemovedBy): boolean {
    if (by === "application") this.expiry?.removedFrom(channel);
    return this.#ownChannels?.removedFrom(channel, by) === true;
  }

  /** Updates the client's identity and channel rights after the client has renewed its credentials. */
  renewed(identity: IdentityCopy, removed: Iterable<string>): void {
    const channels = identity.channels === undefined ? this.#ownChannels : this.#channels;
    this.#identity = identity;
    void channels?.renewed(identity, removed);
  }

  ended(code: number): void {
    if (code === CLOSE.tooLarge) this.#cluster.serving.countRejection("too-large");
    if (code === CLOSE.unfinished) this.#cluster.serving.countRejection("unfinished");
    if (code === ABNORMAL) this.#cluster.serving.countRejection("vanished");
    (this.#end ??= Promise.withResolvers()).resolve();
    this.#ownChannels?.ended();
    const id = this.#connectionId;
    this.#cluster.serving.channels.paceClose(id, () => this.#cluster.unregisterConnection(id, this));
  }

  #failed(thrown: unknown): void {
    const { logger, countRejection } = this.#cluster.serving;
    countRejection("handler-failed");
    logger.error("closing a client: onMessage failed", {
      connectionId: this.#connectionId,
      ...describeThrown(thrown),
    });
    this.#socket.close(CLOSE.internal, "a handler failed");
  }
}

/** Encodes the reply once it is ready. A closure in `Client.#request()` would keep the whole request in memory. */
function replyFrame(number: number, answer: Promise<string | Uint8Array | FlotillaError>): Promise<Bytes> {
  return answer.then((data) => encodeReply(number, data));
}

/**
 * Returns `url` if it has query parameters that must be copied into a redirect URL, and undefined otherwise.
 * With `ownId`, the parameter `id` does not count, because every redirect URL contains it.
 */
function urlToRepeat(url: string, ownId: boolean): string | undefined {
  return [...new URL(url).searchParams.keys()].some((name) => name !== "id" || !ownId) ? url : undefined;
}

/**
 * Returns the channels that `url` names, or undefined if a name is not percent-encoded UTF-8. The URL parser
 * replaces invalid bytes with U+FFFD, which would turn `caf%E9` and `caf%E8` into the same channel.
 */
function channelsIn(url: string): string[] | undefined {
  const { search, searchParams } = new URL(url);
  // Checking each parameter is slow, so it is skipped if the whole query can be decoded.
  const isMalformed = decoded(search) === undefined && search.slice(1).split("&")
    .some((parameter) => new URLSearchParams(parameter).has("channel") && decoded(parameter) === undefined);
  return isMalformed ? undefined : distinctNames(searchParams.getAll("channel"));
}
