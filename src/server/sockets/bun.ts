/**
 * The adapter for Bun: `Bun.serve` and its ServerWebSocket. This file turns off three limits of Bun.
 * By default, Bun silently drops messages beyond `backpressureLimit`, ends requests that are silent for 10 s,
 * and refuses bodies above 128 MB.
 */
import { type Clock, sleep } from "../../lib/clock.ts";
import { readCertificate } from "../../lib/net/tls_node.ts";
import type { AdapterServer, ListenSettings } from "./contract.ts";
import { type BunSocketHandlers, bunSockets, type BunUpgrader, upgradeRequest } from "./bun_sockets.ts";
import { acceptWithRoom, type StoppableServer } from "./bun_accept.ts";
import { errorResponse } from "./errors.ts";
import { type ServerTls, serverTls, watchCertificate } from "./certificate.ts";
import { ConnectionLimiter, connectionsInMemory } from "./connection_limiter.ts";
import { findRoom } from "./descriptors.ts";
import {
  closingResponse,
  exchange,
  failureResponse,
  invalidUrl,
  KEEP_ALIVE_MS,
  notAHandshake,
} from "./exchange.ts";
import { LingeringSockets, watchMemory } from "./bun_lingering.ts";
import { LISTENER_CLOSE_MS, OpenSockets } from "./open_sockets.ts";
import { admitRequest } from "./pace.ts";
import { decoded, hasLongHost, SEGMENTS_MAX } from "./plain_path.ts";
import { Upload } from "./upload.ts";

/** How often to check whether requests are still pending while the listener closes, in milliseconds. */
const POLL_MS = 5;
/**
 * Bun's idle timeout for WebSockets, in seconds. It never expires, because the node's pings restart it. With an
 * idle timeout, Bun lets a closed client read for another 12 to 16 s. Without one, the client has 0 to 4 s.
 */
const IDLE_SECONDS = 900;
/** How long a new connection may take to send the headers of its first request. */
const FIRST_REQUEST_SECONDS = 10;
/** How often the idle timeout is restarted while a response is being sent. */
const RESTART_MS = 1_000;

interface BunServer extends StoppableServer, BunUpgrader {
  /** Restarts the idle timeout of the request's connection. 0 turns it off. */
  timeout(request: Request, seconds: number): void;
}

/** A request that has matched a route. */
interface BunRequest extends Request {
  /** The decoded segments of the path that the client has sent. */
  readonly params?: Readonly<Record<string, string>>;
}

interface BunServeOptions {
  readonly hostname: string;
  readonly port: number;
  readonly idleTimeout: number;
  readonly maxRequestBodySize: number;
  readonly tls: ServerTls | undefined;
  readonly routes?: Readonly<Record<string, BunServeOptions["fetch"]>>;
  fetch(request: BunRequest, server: BunServer): Promise<Response | undefined>;
  error(thrown: unknown): Response;
  readonly websocket: BunSocketHandlers & {
    readonly backpressureLimit: number;
    readonly closeOnBackpressureLimit: boolean;
    readonly maxPayloadLength: number;
    readonly idleTimeout: number;
    readonly sendPings: boolean;
    readonly perMessageDeflate: boolean;
  };
}

interface BunGlobals {
  readonly Bun: {
    readonly version: string;
    readonly semver: { order(first: string, second: string): number };
    serve(options: BunServeOptions): BunServer;
  };
}

export function listenOnBun(settings: ListenSettings): AdapterServer {
  const { Bun: bun } = globalThis as unknown as BunGlobals;
  const defaultConnections = connectionsInMemory(settings);
  const { connections = defaultConnections } = settings.limits;
  // With a higher limit than the default, even the open sockets can fill the memory.
  const lingering = connections <= defaultConnections ? new LingeringSockets(settings) : undefined;
  const limiter = new ConnectionLimiter(settings, Math.min(connections, findRoom().clients), lingering);
  const sockets = new OpenSockets(settings, limiter);
  const memoryWatch = lingering && watchMemory(settings, sockets);
  const { tls } = settings;
  let certificate = tls && readCertificate(tls);
  let isClosing = false;
  const serveOn = (port: number): BunServer =>
    bun.serve(withRoutes({
      hostname: settings.hostname,
      port,
      tls: certificate && serverTls(certificate),
      // Before 1.5, Bun has a fixed timeout for the first request, and applies this option after it has sent a file.
      idleTimeout: bun.semver.order(bun.version, "1.5.0") < 0 ? KEEP_ALIVE_MS / 1_000 : FIRST_REQUEST_SECONDS,
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      fetch: withoutTimeout(settings.clock, async (given, server) => {
        const pause = admitRequest();
        if (pause !== undefined) await pause;
        // An `EventSource` would give up for good after a 503. Its route tells it to come back.
        if (isClosing && given.headers.get("accept") !== "text/event-stream") return closingResponse();
        if (hasLongHost(given.headers.get("host"))) return invalidUrl();
        const request = given.url.startsWith("/") ? withHost(given) : given;
        if (!URL.canParse(request.url)) return invalidUrl();
        const path = sentPath(request.url, given.params);
        const refusal = refusalOf(settings, request, path);
        if (refusal !== undefined) {
          return errorResponse(403, "unauthorized", refusal, { connection: "close" });
        }
        // The request body must be drained even if the handler does not read it, or the client may lose the
        // response. Bun drains the body only on keep-alive connections. With `Connection: close`, `Upload`
        // drains it.
        const closes = request.headers.get("connection")?.toLowerCase() === "close";
        const upload = closes && request.body !== null
          ? new Upload(request, request.body, settings.clock)
          : undefined;
        const answer = await exchange(
          settings,
          limiter,
          upload?.request ?? request,
          server.requestIP(given),
          path,
          { sockets, cut: () => cutRequest(server, given) },
        );
        if (answer.kind === "response") {
          return upload === undefined ? answer.response : await upload.last(answer.response);
        }
        if (upgradeRequest(server, given, answer.upgrade, sockets)) return undefined;
        sockets.abandon(answer.upgrade);
        return notAHandshake();
      }),
      // Called when the handler's response cannot be sent.
      error: (thrown) => failureResponse(settings, thrown),
      websocket: bunSockets({
        closeOnBackpressureLimit: false,
        maxPayloadLength: settings.longestBytesMax,
        idleTimeout: settings.heartbeatTimeoutMs < IDLE_SECONDS * 1_000 ? IDLE_SECONDS : 0,
        sendPings: false,
        perMessageDeflate: settings.compress,
      }),
    }));
  const accepting = acceptWithRoom(serveOn, settings);
  // Bun cannot change the certificate of a running server, so a new server takes over the port.
  const renewal = tls && certificate && watchCertificate(settings, tls, certificate, (next) => {
    const former = certificate;
    certificate = next;
    try {
      // Tests the new certificate with a temporary server on a free port. If Bun rejects the certificate,
      // `serveOn()` throws, and the old server keeps running.
      void serveOn(0).stop(true);
    } catch (thrown) {
      certificate = former;
      throw thrown;
    }
    accepting.reopen();
  });
  return {
    port: accepting.port,
    async close() {
      isClosing = true;
      renewal?.cancel();
      memoryWatch?.cancel();
      await sockets.closeAll();
      // `stop(false)` is not used, because it might never resolve: it also waits for connections that never
      // send a whole request.
      const end = settings.clock.now() + LISTENER_CLOSE_MS;
      while (accepting.pendingRequests > 0 && settings.clock.now() < end) {
        await sleep(settings.clock, POLL_MS);
      }
      await accepting.stop();
    },
  };
}

const cutRequests = new WeakSet<Request>();

/** Bun cannot close the connection of a request, but its idle timeout does so within four seconds. */
function cutRequest(server: BunServer, request: Request): void {
  cutRequests.add(request);
  server.timeout(request, 1);
}

/**
 * Suspends a connection's idle timeout until the response has been sent. If the timeout stayed off, a client could
 * keep a file descriptor forever by never finishing its next request.
 */
function withoutTimeout(clock: Clock, fetch: BunServeOptions["fetch"]): BunServeOptions["fetch"] {
  return (request, server) => {
    // Bun has no event for the end of a response. Once the response has ended, `requestIP()` returns null.
    const restart = (nextMs: number): void => {
      if (server.requestIP(request) === null || cutRequests.has(request)) return;
      server.timeout(request, KEEP_ALIVE_MS / 1_000);
      clock.timer(nextMs, () => restart(RESTART_MS));
    };
    server.timeout(request, 0);
    // The first check is immediate, so that the timer does not keep a short request in memory.
    return fetch(request, server).finally(() => restart(0));
  };
}

/**
 * Route patterns for paths of 0 to `SEGMENTS_MAX` segments, with and without a trailing slash. Bun normalizes
 * `Request.url`, so only the route parameters show which segments the client really sent.
 */
const PATTERNS: readonly string[] = Array.from({ length: SEGMENTS_MAX + 1 }, (_, count) => {
  const path = Array.from({ length: count }, (_, index) => `/:s${index}`).join("");
  return count === 0 ? ["/"] : [path, `${path}/`];
}).flat();

/**
 * Adds a route for each of `PATTERNS` to a copy of `options`, so that Bun puts the segments of a request's
 * path into `params`. A request has no `params` if its path has an empty segment or too many segments.
 */
function withRoutes(options: BunServeOptions): BunServeOptions {
  return { ...options, routes: Object.fromEntries(PATTERNS.map((pattern) => [pattern, options.fetch])) };
}

/**
 * Returns the path of `url`, or undefined if Bun may have changed the path by normalizing it. `params` holds
 * the path segments that the client really sent.
 */
function sentPath(url: string, params: BunRequest["params"]): string | undefined {
  const { pathname } = new URL(url);
  if (params === undefined) return undefined;
  const sent = Object.values(params);
  const segments = pathname.split("/").slice(1);
  if (segments.at(-1) === "") segments.pop();
  const isSame = segments.length === sent.length &&
    segments.every((segment, index) => decoded(segment) === sent[index]);
  return isSame ? pathname : undefined;
}

/**
 * Returns the reason why the option `refuse` rejects a WebSocket handshake. Returns undefined for allowed
 * handshakes and for other requests.
 */
function refusalOf({ refuse }: ListenSettings, { headers }: Request, path = ""): string | undefined {
  if (refuse === undefined || headers.get("upgrade")?.toLowerCase() !== "websocket") return undefined;
  return refuse(path, headers.get("sec-websocket-protocol") ?? undefined);
}

/**
 * Completes the URL of a request without a Host header (HTTP/1.0). For such a request, Bun gives only the
 * path.
 */
function withHost({ url, method, headers, body, signal }: Request): Request {
  return new Request(`http://localhost${url}`, { method, headers, body, signal });
}
