/**
 * The adapter for Node and Deno: node:http, with @hono/node-server for requests and the ws package for
 * sockets. `attach()` also uses this adapter on Bun.
 */
import type { Buffer } from "node:buffer";
import { createServer, type IncomingMessage, ServerResponse } from "node:http";
import { createServer as createTlsServer, Server as HttpsServer } from "node:https";
import type { Socket as TcpSocket } from "node:net";
import type { Duplex } from "node:stream";
import { Server as TlsServer } from "node:tls";
import type { HttpBindings } from "@hono/node-server";
import type { WebSocket, WebSocketServer } from "ws";
import { loadNodeServer } from "../../lib/runtime/packages/node_server.ts";
import { readCertificate } from "../../lib/net/tls_node.ts";
import type { Clock } from "../../lib/clock.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { allowsSharedFrames } from "./compression.ts";
import type { AdapterServer, ExchangeSettings, ListenSettings } from "./contract.ts";
import { errorBody } from "./errors.ts";
import { serverTls, watchCertificate } from "./certificate.ts";
import {
  exchange,
  failureResponse,
  invalidUrl,
  KEEP_ALIVE_MS,
  notAHandshake,
  type TcpEnd,
  wantsWebSocket,
} from "./exchange.ts";
import { ConnectionLimiter, connectionsInMemory } from "./connection_limiter.ts";
import { ensureTlsBackpressure, guardTlsConnection } from "./deno_tls.ts";
import { findRoom, type Room } from "./descriptors.ts";
import type { Carrier } from "./http_socket.ts";
import { acceptOn, closeIdleAbove } from "./node_accept.ts";
import { LISTENER_CLOSE_MS, OpenSockets } from "./open_sockets.ts";
import { admitRequest } from "./pace.ts";
import { hasLongHost, pathOf } from "./plain_path.ts";
import { CLOSE_TIMEOUT_MS } from "./server_socket.ts";
import { shortLengthOf } from "./short_body.ts";
import { Upload } from "./upload.ts";
import { BunWsSocket } from "./ws_bun_socket.ts";
import type { WsSocket } from "./ws_socket.ts";
import { tcpSockets } from "./ws_tcp_socket.ts";

/**
 * How often the server checks for request header timeouts, in ms. The actual interval is the smaller of this
 * value and `heartbeatTimeoutMs`. A request's headers must arrive within two intervals.
 */
const HEADERS_CHECK_MS_MAX = 30_000;
/**
 * How long a TLS handshake may take on Deno, unless `heartbeatTimeoutMs` is shorter. Deno (2.9.5) keeps a connection
 * that closes before its handshake in memory until this timeout. With the default of two minutes, an attacker could
 * fill gigabytes with closed connections.
 */
const DENO_HANDSHAKE_MS_MAX = 10_000;
/**
 * The maximum number of unanswered requests on one connection (HTTP pipelining). `node:http` starts all
 * requests that it has read, so one megabyte of short requests would block the event loop for seconds.
 */
const PIPELINED_MAX = 100;
/** The maximum number of headers in a request. On Deno, building `Headers` takes quadratic time. */
const HEADERS_MAX = 200;
const TOO_MANY_HEADERS = errorBody("too-large", `a request may have at most ${HEADERS_MAX} headers`);
const LONG_HOST = errorBody("bad-request", "the host of the request is too long");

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

/** The parts of this adapter that differ between Bun and the other runtimes. */
interface RuntimeParts {
  /** The default of `limits.connections`. */
  readonly connectionsDefault: number;
  readonly canCompress: boolean;
  readonly admitRequest?: typeof admitRequest;
  wrap(webSocket: WebSocket, tcp: TcpSocket): WsSocket;
}

function runtimeParts(settings: ExchangeSettings): RuntimeParts {
  if ("Bun" in globalThis) {
    return {
      connectionsDefault: connectionsInMemory(settings),
      canCompress: false,
      admitRequest,
      wrap: (webSocket, tcp) => new BunWsSocket(webSocket, tcp, settings.logger),
    };
  }
  return {
    connectionsDefault: Infinity,
    canCompress: true,
    wrap: tcpSockets(settings.limits.unfinishedBytes, settings.logger),
  };
}

export async function handlersOn(settings: ExchangeSettings, room: Room = findRoom()): Promise<NodeHandlers> {
  const { getRequestListener, WebSocketServer } = await loadNodeServer();
  const runtime = runtimeParts(settings);
  const { connections = runtime.connectionsDefault } = settings.limits;
  const limiter = new ConnectionLimiter(settings, Math.min(connections, room.clients));
  const sockets = new OpenSockets(settings, limiter);
  const upgraders = new Map<string, WebSocketServer>();
  const protocols = new WeakMap<IncomingMessage, string>();
  const undecided = new Set<Duplex>();
  /** The number of unanswered requests on each connection. */
  const unanswered = new WeakMap<TcpSocket, number>();

  /**
   * Returns the WebSocketServer with this message limit. Each WebSocketServer has a single limit, and the
   * routes use only a few different limits.
   */
  const upgrader = (messageBytesMax: number, compresses: boolean): WebSocketServer => {
    const key = `${messageBytesMax} ${compresses}`, known = upgraders.get(key);
    if (known !== undefined) return known;
    const made = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      // The package only negotiates. `Frames` compresses, and `inflateFor()` inflates.
      perMessageDeflate: compresses &&
        { serverNoContextTakeover: true, clientNoContextTakeover: true, threshold: Infinity },
      maxPayload: messageBytesMax,
      handleProtocols: (_offered, incoming) => protocols.get(incoming) ?? false,
    });
    upgraders.set(key, made);
    return made;
  };

  const request = getRequestListener(async (request, env) => {
    const { incoming, outgoing } = env as HttpBindings;
    if (!URL.canParse(request.url)) return invalidUrl();
    const path = pathOf(incoming.url ?? "");
    const end = endOf(incoming.socket);
    // `hasArrived` needs this `await` on all runtimes: meanwhile, the parser reads a body that has come with the head.
    await runtime.admitRequest?.();
    // Asking for the body makes @hono/node-server build a real `Request`, which takes longer than most routes.
    // Those for POST read a short body at once, and so never cancel it.
    const hasArrived = settings.hasOwnRoutes === true && request.method === "POST" &&
      incoming.readableLength === shortLengthOf(request);
    const body = hasArrived || request.method === "GET" ? null : request.body;
    const upload = body === null
      ? undefined
      : new Upload(request, body, settings.clock, () => closeAfter(outgoing, incoming.socket));
    // A GET or HEAD has no `Upload`. If it has a chunked body anyway, `node:http` would discard the chunks at
    // full speed to keep the connection open.
    if (upload === undefined && "transfer-encoding" in incoming.headers) {
      outgoing.setHeader("connection", "close");
    }
    if (upload !== undefined) outgoing.once("finish", () => void upload.discard());
    const answer = await exchange(
      settings,
      limiter,
      upload?.request ?? request,
      end,
      path,
      carrierOf(outgoing, sockets, settings.clock),
    );
    const response = answer.kind === "response" ? answer.response : notAHandshake();
    // Node treats a handshake without the header `Connection: upgrade` as an ordinary request, which cannot be
    // upgraded. `exchange()` has already counted the client as connected, so this call removes it from the
    // count.
    if (answer.kind === "upgrade") sockets.abandon(answer.upgrade);
    if (outgoing.shouldKeepAlive || upload === undefined) return response;
    return await upload.last(response).catch((thrown) => failureResponse(settings, thrown));
  }, {
    overrideGlobalObjects: false,
    // With `autoCleanupIncoming`, @hono/node-server would close the connection if the client took more than
    // 0.5 s to send the rest of a request body.
    autoCleanupIncoming: false,
    // The host in `Request.url` for requests without a Host header (HTTP/1.0).
    hostname: "localhost",
    // Called if no `Request` can be built. `exchange()` catches the errors of the request handler.
    errorHandler: invalidUrl,
  });

  return {
    request(incoming, outgoing) {
      const { socket } = incoming;
      ensureTlsBackpressure(socket, settings.logger);
      const count = (unanswered.get(socket) ?? 0) + 1;
      unanswered.set(socket, count);
      if (count > PIPELINED_MAX) return void socket.destroy();
      outgoing.once("finish", () => unanswered.set(socket, (unanswered.get(socket) ?? 1) - 1));
      const problem = problemOfHead(incoming);
      if (problem === undefined) return void request(incoming, outgoing);
      outgoing.writeHead(problem.status, { connection: "close", "content-type": "application/json" });
      outgoing.end(JSON.stringify(problem.body));
    },
    upgrade(incoming, stream, head) {
      stream.on("error", destroyThis);
      const tcp = incoming.socket;
      // If the request announces a body, Node 26 passes a wrapper of the socket. A real handshake has no body.
      if (stream !== tcp) return void tcp.destroy();
      ensureTlsBackpressure(tcp, settings.logger);
      const path = pathOf(incoming.url ?? "");
      const refusal = settings.refuse?.(path, incoming.headers["sec-websocket-protocol"]);
      if (refusal !== undefined) return void tcp.end(refusalText(refusal)).destroySoon();
      const problem = problemOfHead(incoming);
      if (problem !== undefined) {
        return void answerWith(Response.json(problem.body, { status: problem.status }), incoming, tcp);
      }
      const handshake = requestOf(incoming);
      if (handshake === undefined) return void answerWith(notAHandshake(), incoming, tcp);
      undecided.add(stream);
      void exchange(settings, limiter, handshake, endOf(tcp), path, { sockets }).then((answer) => {
        undecided.delete(stream);
        if (answer.kind === "response") return answerWith(answer.response, incoming, tcp);
        const { messageBytesMax, protocol } = answer.upgrade;
        if (protocol !== undefined) protocols.set(incoming, protocol);
        // Python's clients offer an empty list, which the ws package would refuse.
        else delete incoming.headers["sec-websocket-protocol"];
        let hasOpened = false;
        const compresses = settings.compress && runtime.canCompress && answer.upgrade.isNode !== true &&
          allowsSharedFrames(incoming.headers["sec-websocket-extensions"]);
        upgrader(messageBytesMax, compresses).handleUpgrade(incoming, stream, head, (webSocket) => {
          hasOpened = true;
          // Bun keeps the request in memory while the socket is open. Headers with numeric names can make this
          // object take 1 MB.
          incoming.headers = {};
          runtime.wrap(webSocket, tcp).start(sockets, answer.upgrade);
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
  const handshakeTimeout = Math.min(settings.heartbeatTimeoutMs, DENO_HANDSHAKE_MS_MAX);
  const handshakes = "Deno" in globalThis ? { handshakeTimeout } : {};
  const tlsServer = certificate &&
    createTlsServer({ ...options, ...handshakes, ...serverTls(certificate) }, handlers.request);
  tlsServer?.on("connection", (tcp: object) => guardTlsConnection(tcp, settings.logger));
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

function carrierOf(outgoing: ServerResponse, sockets: OpenSockets, clock: Clock): Carrier {
  const cut = (): void => void (outgoing.writableFinished || outgoing.destroy());
  return {
    sockets,
    cut,
    onClose: (listener) => outgoing.destroyed ? listener() : void outgoing.once("close", listener),
    finished() {
      // No timeout of the server applies while the end of a response waits for a client that does not read.
      const timer = clock.timer(CLOSE_TIMEOUT_MS, cut);
      timer.unref?.();
      outgoing.once("close", () => timer.cancel());
    },
  };
}

/** Closes the connection as soon as the response has been sent. */
function closeAfter(outgoing: ServerResponse, tcp: TcpSocket): void {
  if (outgoing.writableFinished) tcp.destroy();
  else outgoing.once("finish", () => tcp.destroy());
}

/** Returns a refusal if the request has too many headers or too long a host. Both are slow to parse. */
function problemOfHead(
  { rawHeaders, url }: IncomingMessage,
): { status: number; body: object } | undefined {
  if (rawHeaders.length / 2 > HEADERS_MAX) return { status: 431, body: TOO_MANY_HEADERS };
  // `incoming.headers` has only the first `Host` header, but a `Request` has all of them.
  const hosts = rawHeaders.filter((_value, index) =>
    index % 2 === 1 && rawHeaders[index - 1]?.toLowerCase() === "host"
  );
  return hasLongHost(hosts.join(), url) ? { status: 400, body: LONG_HOST } : undefined;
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
  // A secure HTTP/2 server is a `tls.Server`, but not an `https.Server`. On Bun, an `https.Server` is not a `tls.Server`.
  return server instanceof TlsServer || server instanceof HttpsServer;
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
