/**
 * The adapter for Node and Deno: node:http, with @hono/node-server for requests and the ws package for
 * sockets. `attach()` also uses this adapter on Bun.
 */
import { Buffer } from "node:buffer";
import { createServer, type IncomingMessage, ServerResponse } from "node:http";
import { createServer as createTlsServer, Server as TlsServer } from "node:https";
import type { Socket as TcpSocket } from "node:net";
import process from "node:process";
import type { Duplex } from "node:stream";
import type { HttpBindings } from "@hono/node-server";
import type { WebSocket as WsSocket, WebSocketServer } from "ws";
import { type Bytes, compactBytes, ownBytes, utf8 } from "../../lib/bytes.ts";
import { CLOSE } from "../../lib/close_codes.ts";
import { Deque } from "../../lib/deque.ts";
import { loadNodeServer } from "../../lib/node_server.ts";
import { readCertificate } from "../../lib/tls_node.ts";
import { utf8Length } from "../../lib/utf8_length.ts";
import type { AdapterServer, ExchangeSettings, ListenSettings } from "../contract.ts";
import { errorBody } from "../errors.ts";
import { serverTls, watchCertificate } from "./certificate.ts";
import { exchange, notAHandshake, type TcpEnd, type WantedUpgrade } from "./exchange.ts";
import { Corks } from "./corks.ts";
import { ConnectionLimiter, connectionsInMemory } from "./connection_limiter.ts";
import { findRoom, type Room } from "./descriptors.ts";
import { acceptOn, closeIdleAbove } from "./node_accept.ts";
import { LISTENER_CLOSE_MS, OpenSockets } from "./open_sockets.ts";
import { pathOf } from "./plain_path.ts";
import { RequestBursts } from "./request_bursts.ts";
import type { RawSocket, ServerSocket } from "./server_socket.ts";
import { FrameMeter, UnfinishedMessages } from "./unfinished.ts";
import { Upload } from "./upload.ts";

/**
 * Whether the WebSocket's data pass through the TCP socket of `node:http`. Bun replaces the ws package with
 * native code that bypasses this socket. On Bun, frames written to it would be reordered or lost.
 */
const USES_TCP_SOCKET = !("Bun" in globalThis);
/** Each time this many more bytes of a long message arrive, the client's heartbeat timeout is reset. */
const PROGRESS_BYTES = 16_384;
/** The error code of the ws package for a message above its limit. */
const TOO_BIG = "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH";
/**
 * How often the server checks for request header timeouts, in ms. The actual interval is the smaller of this
 * value and `heartbeatTimeoutMs`. A request's headers must arrive within two intervals.
 */
const HEADERS_CHECK_MS_MAX = 30_000;
/**
 * How long an idle connection stays open. Load balancers reuse connections for up to 60 s, and answer 502
 * when the server closes a connection at the moment at which they reuse it. Node's default is 5 s.
 */
const KEEP_ALIVE_MS = 75_000;
/**
 * The maximum number of unanswered requests on one connection (HTTP pipelining). `node:http` starts all
 * requests that it has read, so one megabyte of short requests would block the event loop for seconds.
 */
const PIPELINED_MAX = 100;
/** The maximum number of headers in a request. On Deno, building `Headers` takes quadratic time. */
const HEADERS_MAX = 200;

/** Answers the requests and handshakes of a `node:http` server. */
export interface NodeHandlers {
  request(incoming: IncomingMessage, outgoing: ServerResponse): void;
  upgrade(incoming: IncomingMessage, stream: Duplex, head: Buffer): void;
  /** Closes all WebSockets: see `OpenSockets.closeAll()`. */
  closeSockets(): Promise<void>;
  /**
   * Ends the connections whose upgrade the handler has not answered yet. `server.closeAllConnections()` does not
   * close them.
   */
  endUndecided(): void;
}

export async function handlersOn(settings: ExchangeSettings, room: Room = findRoom()): Promise<NodeHandlers> {
  const { getRequestListener, WebSocketServer } = await loadNodeServer();
  const connectionsDefault = USES_TCP_SOCKET ? Infinity : connectionsInMemory(settings);
  const { connections = connectionsDefault, unfinishedBytes } = settings.limits;
  const limiter = new ConnectionLimiter(settings, Math.min(connections, room.clients));
  const sockets = new OpenSockets(settings, limiter);
  const corks = new Corks((end) => process.nextTick(end));
  const frames = new Frames();
  const unfinished = new UnfinishedMessages<ServerSocket>(
    unfinishedBytes,
    (socket) => socket.expel(CLOSE.unfinished, "unfinished messages take too much memory"),
  );
  const upgraders = new Map<number, WebSocketServer>();
  const protocols = new WeakMap<IncomingMessage, string>();
  const undecided = new Set<Duplex>();
  /** The number of unanswered requests on each connection. */
  const unanswered = new WeakMap<TcpSocket, number>();
  const bursts = USES_TCP_SOCKET ? undefined : new RequestBursts();

  /**
   * Returns the WebSocketServer with this message limit. Each WebSocketServer has a single limit, and the
   * routes use only a few different limits.
   */
  const upgrader = (messageBytesMax: number): WebSocketServer => {
    const known = upgraders.get(messageBytesMax);
    if (known !== undefined) return known;
    const made = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      perMessageDeflate: false,
      maxPayload: messageBytesMax,
      handleProtocols: (_offered, incoming) => protocols.get(incoming) ?? false,
    });
    upgraders.set(messageBytesMax, made);
    return made;
  };

  const request = getRequestListener(async (request, env) => {
    const { incoming, outgoing } = env as HttpBindings;
    const upload = request.body === null ? undefined : new Upload(request, request.body, settings.clock);
    outgoing.once("finish", () => void upload?.discard());
    const path = pathOf(incoming.url ?? "");
    const end = endOf(incoming.socket);
    await bursts?.pause();
    const answer = await exchange(settings, limiter, upload?.request ?? request, end, path);
    const response = answer.kind === "response" ? answer.response : notAHandshake();
    // Node treats a handshake without the header `Connection: upgrade` as an ordinary request, which cannot be
    // upgraded. `exchange()` has already counted the client as connected, so this call removes it from the
    // count.
    if (answer.kind === "upgrade") sockets.abandon(answer.upgrade);
    return outgoing.shouldKeepAlive || upload === undefined ? response : await upload.last(response);
  }, {
    overrideGlobalObjects: false,
    // With `autoCleanupIncoming`, @hono/node-server would close the connection if the client took more than
    // 0.5 s to send the rest of a request body.
    autoCleanupIncoming: false,
    // The host in `Request.url` for requests without a Host header (HTTP/1.0).
    hostname: "localhost",
  });

  return {
    request(incoming, outgoing) {
      const { socket } = incoming;
      const count = (unanswered.get(socket) ?? 0) + 1;
      unanswered.set(socket, count);
      if (count > PIPELINED_MAX) return void socket.destroy();
      outgoing.once("finish", () => unanswered.set(socket, (unanswered.get(socket) ?? 1) - 1));
      if (hasTooManyHeaders(incoming)) outgoing.writeHead(431, { connection: "close" }).end();
      else void request(incoming, outgoing);
    },
    upgrade(incoming, stream, head) {
      stream.on("error", destroyThis);
      const tcp = stream as TcpSocket;
      const path = pathOf(incoming.url ?? "");
      const refusal = settings.refuse?.(path, incoming.headers["sec-websocket-protocol"]);
      if (refusal !== undefined) return void tcp.end(refusalText(refusal)).destroySoon();
      if (hasTooManyHeaders(incoming)) {
        return void answerWith(new Response(null, { status: 431 }), incoming, tcp);
      }
      const handshake = requestOf(incoming);
      if (handshake === undefined) return void answerWith(notAHandshake(), incoming, tcp);
      undecided.add(stream);
      void exchange(settings, limiter, handshake, endOf(tcp), path).then((answer) => {
        undecided.delete(stream);
        if (answer.kind === "response") return answerWith(answer.response, incoming, tcp);
        const { messageBytesMax, protocol } = answer.upgrade;
        if (protocol !== undefined) protocols.set(incoming, protocol);
        let hasOpened = false;
        upgrader(messageBytesMax).handleUpgrade(incoming, stream, head, (webSocket) => {
          hasOpened = true;
          attach(webSocket, tcp, answer.upgrade, sockets, { corks, frames }, unfinished);
        });
        // The client may have gone in the meantime.
        if (!hasOpened) sockets.abandon(answer.upgrade);
      });
    },
    closeSockets: () => sockets.closeAll(),
    endUndecided() {
      for (const stream of undecided) stream.destroy();
    },
  };
}

export async function listenOnNode(settings: ListenSettings): Promise<AdapterServer> {
  const room = findRoom();
  const handlers = await handlersOn(settings, room);
  const headersCheckMs = Math.min(settings.heartbeatTimeoutMs, HEADERS_CHECK_MS_MAX);
  const options = {
    // `requestTimeout: 0` lets a body take any time. It also turns off the default timeout for headers, so
    // `headersTimeout` must be set explicitly.
    requestTimeout: 0,
    headersTimeout: 2 * headersCheckMs,
    connectionsCheckingInterval: headersCheckMs,
    keepAliveTimeout: KEEP_ALIVE_MS,
    shouldUpgradeCallback: wantsWebSocket,
  };
  const { tls } = settings;
  const certificate = tls && readCertificate(tls);
  const tlsServer = certificate &&
    createTlsServer({ ...options, ...serverTls(certificate) }, handlers.request);
  const server = tlsServer ?? createServer(options, handlers.request);
  if (room.connections < Infinity) {
    server.maxConnections = room.connections;
    closeIdleAbove(server, room.idleConnections);
  }
  server.on("upgrade", handlers.upgrade);

  const accepting = await acceptOn(server, settings);
  const renewal = tls && certificate &&
    watchCertificate(settings, tls, certificate, (next) => tlsServer?.setSecureContext(next));
  return {
    port: accepting.port,
    async close() {
      accepting.stop();
      renewal?.cancel();
      const stopped = new Promise<void>((resolve) => server.close(() => resolve()));
      await handlers.closeSockets();
      server.closeIdleConnections();
      const force = settings.clock.timer(LISTENER_CLOSE_MS, () => {
        server.closeAllConnections();
        handlers.endUndecided();
      });
      await stopped;
      force.cancel();
    },
  };
}

function hasTooManyHeaders({ rawHeaders }: IncomingMessage): boolean {
  return rawHeaders.length / 2 > HEADERS_MAX;
}

function endOf({ remoteAddress, remotePort }: TcpSocket): TcpEnd {
  return { address: remoteAddress, port: remotePort };
}

/**
 * An `error` listener that destroys the socket. It is not a closure in the upgrade handler, because a closure
 * would keep the request in memory for the lifetime of the socket.
 */
function destroyThis(this: Duplex): void {
  this.destroy();
}

/**
 * Whether the request asks for a WebSocket. Requests for other upgrades, such as h2c, are answered as
 * ordinary requests.
 */
function wantsWebSocket(incoming: IncomingMessage): boolean {
  return incoming.headers.upgrade?.toLowerCase() === "websocket";
}

/** Returns the handshake as a Request, or undefined if it is not a GET or has an invalid URL or header. */
function requestOf(incoming: IncomingMessage): Request | undefined {
  const headers = new Headers();
  try {
    for (let index = 0; index + 1 < incoming.rawHeaders.length; index += 2) {
      headers.append(incoming.rawHeaders[index] ?? "", incoming.rawHeaders[index + 1] ?? "");
    }
    if (incoming.method !== "GET") return undefined;
    return new Request(new URL(incoming.url ?? "/", `http://${incoming.headers.host ?? "localhost"}`).href, {
      headers,
    });
  } catch {
    return undefined;
  }
}

/**
 * Creates a `ServerResponse` for a declined upgrade request. The connection closes once the response is sent.
 */
function responseOn(stream: Duplex, incoming: IncomingMessage): ServerResponse {
  const outgoing = new ServerResponse(incoming);
  outgoing.shouldKeepAlive = false;
  outgoing.assignSocket(stream as TcpSocket);
  // Closes the connection without waiting until the client closes its end.
  outgoing.on("finish", () => stream.end(() => stream.destroy()));
  return outgoing;
}

export function isTlsServer(server: object): boolean {
  return server instanceof TlsServer;
}

/** Returns a raw HTTP 403 response to a handshake. This is much cheaper than a `ServerResponse`. */
function refusalText(reason: string): string {
  const body = JSON.stringify(errorBody("unauthorized", reason));
  const head = [
    "HTTP/1.1 403 Forbidden",
    "connection: close",
    "content-type: application/json",
    `content-length: ${utf8Length(body)}`,
  ];
  return `${head.join("\r\n")}\r\n\r\n${body}`;
}

/** Answers a handshake with an ordinary response and closes the connection. */
async function answerWith(response: Response, incoming: IncomingMessage, tcp: TcpSocket): Promise<void> {
  try {
    const body = new Uint8Array(await response.arrayBuffer());
    const outgoing = responseOn(tcp, incoming);
    response.headers.forEach((value, name) => outgoing.appendHeader(name, value));
    outgoing.writeHead(response.status).end(body);
  } catch {
    tcp.destroy();
  }
}

/**
 * Longer messages are sent in fragments of this many bytes (RFC 6455, 5.4). Each fragment is sent when the
 * kernel has taken the fragment before it. Without fragments, a slow client would have to read the whole
 * message before `bufferedBytes` drops or a ping gets through.
 */
const FRAGMENT_BYTES = 262_144;

/** Sends a long message in fragments. Messages that are sent in the meantime wait here for their turn. */
class Fragments {
  readonly #webSocket: WsSocket;
  readonly #drained: () => void;
  readonly #messages = new Deque<{ readonly bytes: Bytes; readonly binary: boolean }>();
  /** How many bytes of the first message in `#messages` have already been passed to the ws package. */
  #at = 0;
  /** The number of queued bytes that have not been passed to the ws package yet. */
  bytes = 0;
  /** Called when all messages have been written to the kernel. */
  onEnd: () => void = () => {};

  constructor(webSocket: WsSocket, drained: () => void) {
    this.#webSocket = webSocket;
    this.#drained = drained;
  }

  add(data: string | Bytes): void {
    const bytes = typeof data === "string" ? utf8(data) : compactBytes(data);
    this.#messages.pushBack({ bytes, binary: typeof data !== "string" });
    this.bytes += bytes.byteLength;
    if (this.#messages.size === 1) this.#next();
  }

  #next(): void {
    const first = this.#messages.front();
    if (first === undefined) return this.onEnd();
    const fragment = first.bytes.subarray(this.#at, this.#at + FRAGMENT_BYTES);
    this.#at += fragment.byteLength;
    this.bytes -= fragment.byteLength;
    const fin = this.#at === first.bytes.byteLength;
    this.#webSocket.send(fragment, { binary: first.binary, fin }, (error) => {
      // The ws package passes an error if the socket has closed.
      if (error) return;
      if (fin) {
        this.#messages.popFront();
        this.#at = 0;
      }
      this.#next();
      this.#drained();
    });
  }
}

/** Binary messages above this size bypass `Frames`, which would have to copy them. */
const FRAMED_BYTES_MAX = 16_384;

/**
 * Encodes messages as WebSocket frames. The ws package would do this again for each socket that gets the same
 * message, and would write the header and the payload separately.
 */
class Frames {
  #data: string | Bytes | undefined = undefined;
  #frame: Bytes | undefined = undefined;

  /** Returns the frame of a message. Returns undefined if the ws package should encode it. */
  of(data: string | Bytes): Bytes | undefined {
    if (data === this.#data) return this.#frame;
    if (typeof data !== "string" && data.byteLength > FRAMED_BYTES_MAX) return undefined;
    this.#data = data;
    return this.#frame = frameOf(data);
  }

  /**
   * Like `of()`, for a frame that may stay queued for a long time. Copies a short frame out of Node's buffer
   * pool, because a view into the pool would keep up to 64 KiB in memory.
   */
  compactOf(data: string | Bytes): Bytes | undefined {
    const frame = this.of(data);
    return frame === undefined ? undefined : this.#frame = compactBytes(frame);
  }

  /**
   * Clears the cached frame. Must be called before a socket is flushed: after the flush, the sender may
   * refill the same array, and the cache would return a stale frame for it.
   */
  forget(): void {
    this.#data = this.#frame = undefined;
  }
}

/** Encodes a message as one frame (RFC 6455, 5.2). Servers do not mask frames. */
function frameOf(data: string | Bytes): Bytes {
  const isText = typeof data === "string";
  const length = isText ? Buffer.byteLength(data) : data.byteLength;
  const at = length < 126 ? 2 : length < 65_536 ? 4 : 10;
  const frame = Buffer.allocUnsafe(at + length);
  frame[0] = isText ? 0x81 : 0x82;
  frame[1] = at === 2 ? length : at === 4 ? 126 : 127;
  if (at === 4) frame.writeUInt16BE(length, 2);
  if (at === 10) frame.writeBigUInt64BE(BigInt(length), 2);
  if (isText) frame.write(data, at);
  else frame.set(data, at);
  return frame;
}

/** The state shared by all sockets of one listener. */
interface Shared {
  readonly corks: Corks;
  readonly frames: Frames;
}

/** A socket of the ws package. */
class NodeSocket implements RawSocket {
  /**
   * Called when messages have been written to the kernel. Messages that were sent in the same turn are
   * reported together.
   */
  drained: () => void = () => {};
  readonly #webSocket: WsSocket;
  readonly #tcp: TcpSocket;
  readonly #shared: Shared;
  #corked = false;
  /** Whether the TCP socket's write buffer already contained data when the socket was last corked. */
  #hasBacklog = false;
  /** The number of messages that have not been written to the kernel yet, excluding `#fragments`. */
  #unwritten = 0;
  #draining = false;
  /**
   * The long message that is being sent in fragments, and the messages queued behind it. Undefined if no long
   * message is being sent.
   */
  #fragments: Fragments | undefined = undefined;

  constructor(webSocket: WsSocket, tcp: TcpSocket, shared: Shared) {
    this.#webSocket = webSocket;
    this.#tcp = tcp;
    this.#shared = shared;
  }

  get bufferedBytes(): number {
    return this.#webSocket.bufferedAmount + (this.#fragments?.bytes ?? 0);
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    // After a TCP reset, the ws package still reports an open socket for a while, and may still deliver
    // hundreds of messages. The answers to them are dropped here, because the ws package would create an
    // error with a stack for each answer.
    if (this.#tcp.destroyed || this.#webSocket.readyState !== this.#webSocket.OPEN) return false;
    if (this.#fragments !== undefined || data.length > FRAGMENT_BYTES) {
      this.#fragments ??= this.#newFragments();
      this.#fragments.add(data);
      return true;
    }
    this.#unwritten++;
    if (!USES_TCP_SOCKET) {
      this.#webSocket.send(data, this.#written);
      return true;
    }
    if (!this.#corked) {
      this.#corked = true;
      this.#hasBacklog = this.#tcp.writableLength > 0;
      this.#tcp.cork();
      this.#shared.corks.add(this);
    }
    const { frames } = this.#shared;
    const frame = this.#hasBacklog ? frames.compactOf(data) : frames.of(data);
    // Mixing `send()` and `write()` cannot reorder messages, because the ws package writes to `#tcp`
    // synchronously.
    if (frame === undefined) this.#webSocket.send(data, this.#written);
    else this.#tcp.write(frame, this.#written);
    return true;
  }

  close(code: number, reason: string): void {
    if (this.#fragments === undefined) this.#webSocket.close(code, reason);
    else this.#fragments.onEnd = () => this.#webSocket.close(code, reason);
  }

  terminate(): void {
    this.#webSocket.terminate();
  }

  ping(): boolean {
    this.#webSocket.ping();
    return true;
  }

  pause(): boolean {
    this.#webSocket.pause();
    return true;
  }

  resume(): void {
    this.#webSocket.resume();
  }

  uncork(): void {
    if (!this.#corked) return;
    this.#corked = false;
    this.#shared.frames.forget();
    this.#tcp.uncork();
  }

  #newFragments(): Fragments {
    const fragments = new Fragments(this.#webSocket, () => this.drained());
    fragments.onEnd = () => void (this.#fragments = undefined);
    return fragments;
  }

  /**
   * The write callback of each message. Calls `drained()` once for all messages that were written together.
   */
  #written = (): void => {
    this.#unwritten--;
    if (this.#draining) return;
    if (this.#unwritten === 0) return this.drained();
    this.#draining = true;
    queueMicrotask(() => {
      this.#draining = false;
      this.drained();
    });
  };
}

function attach(
  webSocket: WsSocket,
  tcp: TcpSocket,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  shared: Shared,
  unfinished: UnfinishedMessages<ServerSocket>,
): void {
  const raw = new NodeSocket(webSocket, tcp, shared);
  const socket = sockets.adopt(raw, wanted);
  raw.drained = () => {
    // A broken connection discards its buffer. Those bytes must not be reported as sent.
    if (!tcp.destroyed && !tcp.errored) socket.drained();
  };
  webSocket.on("message", (data: Buffer<ArrayBuffer>, isBinary: boolean) => {
    socket.received(isBinary ? ownBytes(data) : data.toString());
  });
  const meter = new FrameMeter();
  /** How many bytes of the unfinished message had arrived at the last call of `socket.heard()`. */
  let heardBytes = 0;
  if (!USES_TCP_SOCKET) {
    const count = (data: Buffer): void => socket.arrived(1, data.length);
    webSocket.on("message", count).on("ping", count).on("pong", count);
    webSocket.on("ping", () => socket.pinged());
  } else if (wanted.isNode !== true) {
    tcp.on("data", (bytes: Uint8Array) => {
      socket.arrived(meter.read(bytes), bytes.length);
      unfinished.update(socket, meter);
      const { unfinishedBytes } = meter;
      if (unfinishedBytes < heardBytes) heardBytes = 0;
      if (unfinishedBytes - heardBytes < PROGRESS_BYTES) return;
      heardBytes = unfinishedBytes;
      socket.heard();
    });
  }
  // While a message is only partly received, pings and pongs do not reset the heartbeat timeout. Otherwise a
  // client could stall in the middle of a message and stay connected forever.
  const heard = (): void => {
    if (meter.unfinishedBytes === 0) socket.heard();
  };
  webSocket.on("ping", heard);
  webSocket.on("pong", heard);
  let tooLarge = false;
  // At this point, the ws package has already begun to close the socket. The code is 1009 for a message above
  // the limit, and 1002 or 1007 for an invalid one.
  webSocket.on("error", (error: Error & { code?: string }) => {
    tooLarge ||= error.code === TOO_BIG;
    socket.closing();
  });
  webSocket.on("close", (code: number, reason: Buffer) => {
    unfinished.delete(socket);
    socket.ended(tooLarge ? CLOSE.tooLarge : code, reason.toString());
  });
  socket.start();
}
