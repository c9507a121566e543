/** Lets a node's routes accept WebSockets in an app served by `Deno.serve` or `Bun.serve`. */
import { type Clock, sleep } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import type { Logger } from "../lib/logger.ts";
import { NODE_PING_SHARE } from "../lib/net/heartbeat.ts";
import { isLoopback } from "../lib/net/loopback.ts";
import type { StandardWebSocket } from "../lib/net/standard_socket.ts";
import type { ClientOptions, ClientSettings, ServerEnv } from "./sockets/contract.ts";
import { clientSettings } from "./sockets/listen.ts";
import type { ClusterManager } from "../node/manager.ts";
import { type BunUpgrader, upgradeRequest } from "./sockets/bun_sockets.ts";
import { ConnectionLimiter } from "./sockets/connection_limiter.ts";
import {
  exchange,
  invalidUrl,
  KEEP_ALIVE_MS,
  notAHandshake,
  type TcpEnd,
  type WantedUpgrade,
} from "./sockets/exchange.ts";
import { OpenSockets } from "./sockets/open_sockets.ts";
import { hasLongHost, pathOf } from "./sockets/plain_path.ts";
import { openStandard } from "./sockets/standard_sockets.ts";
import { type HttpContext, requestContext, setRequestContext } from "./upgrade.ts";

/** After a handshake has taken this long on Deno, the server checks whether its client is still there. */
const SLOW_HANDSHAKE_MS = 500;

/** The connection info that `Deno.serve` passes to its handler. */
interface DenoInfo {
  readonly remoteAddr: { readonly hostname?: string; readonly port?: number };
}

interface DenoGlobals {
  readonly Deno: {
    upgradeWebSocket(
      request: Request,
      options: { readonly idleTimeout: number },
    ): { readonly socket: StandardWebSocket; readonly response: Response };
  };
}

/** The server object that `Bun.serve` passes to its handler. */
interface BunServer extends BunUpgrader {
  readonly hostname: string;
  readonly port: number;
  timeout(request: Request, seconds: number): void;
}

/** A runtime-independent view of the application's HTTP server, for one request. */
interface Host {
  readonly from: TcpEnd | null;
  /** The port of the server. 0 if it is unknown. */
  readonly port: number;
  /** Whether the server is known to use TLS. */
  readonly usesTls: boolean;
  readonly loopbackOnly: boolean;
  /** See `Carrier`. `Deno.serve` cannot do that. */
  readonly cut?: () => void;
  /** Upgrades a request. Returns undefined if that is impossible, for example because the client has gone. */
  upgrade(
    wanted: WantedUpgrade,
    sockets: OpenSockets,
    settings: ClientSettings,
  ): Response | undefined | Promise<Response | undefined>;
}

const OTHER_HANDLERS = "Bun.serve has WebSocket handlers of your own or of a framework: pass them through " +
  "websocket: bunSockets(handlers); with Elysia, do that in the options of listen()";

/** The servers whose handlers have not passed a socket on to Flotilla. */
const withOtherHandlers = new WeakSet<BunServer>();

/** For each cluster, how many of the handles that `attach()` returned are still open. */
const attachments = new WeakMap<ClusterManager, number>();

/** Must be called with 1 when `cluster` is attached to an HTTP server, and with -1 when it is detached. */
export function countAttachment(cluster: ClusterManager, change: 1 | -1): void {
  attachments.set(cluster, (attachments.get(cluster) ?? 0) + change);
}

/**
 * Middleware for apps that run on `Deno.serve` or `Bun.serve`. It gives each request a `RequestContext` and
 * applies the connection limits, as `listen()` does. It does nothing if the app runs on any other HTTP
 * server, or if the request already has a `RequestContext`.
 */
export function hosting(
  cluster: ClusterManager,
  options: ClientOptions,
): (c: HttpContext, next: () => Promise<void>) => Promise<void> {
  const settings = clientSettings(options, cluster.node);
  let opening: Promise<{ limiter: ConnectionLimiter; sockets: OpenSockets }> | undefined;
  const open = async (
    host: Host,
  ): Promise<{ limiter: ConnectionLimiter; sockets: OpenSockets }> => {
    cluster.node.endpoint.listening(host.port, host.usesTls);
    const { findRoom } = await import("./sockets/descriptors.ts");
    const { connections = Infinity } = settings.limits;
    const limiter = new ConnectionLimiter(settings, Math.min(connections, findRoom().clients));
    return { limiter, sockets: new OpenSockets(settings, limiter) };
  };
  return async (c, next) => {
    const host = requestContext(c) === undefined ? hostOf(c, settings.clock) : undefined;
    if (host === undefined) return await next();
    const request = c.req.raw;
    const hostHeader = request.headers.get("host") ?? "localhost";
    // The runtime joins this header and the path. An empty header, or one like `x/api?`, would change the path, and
    // so reach a route that a proxy denies.
    if (hasLongHost(hostHeader) || /^$|[/?#\\]/.test(hostHeader)) return void (c.res = invalidUrl());
    // The base is for requests without a Host header, whose URL is only a path on Bun.
    if (!URL.canParse(request.url, "http://localhost")) return void (c.res = invalidUrl());
    const { limiter, sockets } = await (opening ??= open(host));
    const fetch = async (_request: Request, { flotilla }: ServerEnv): Promise<Response> => {
      setRequestContext(c, flotilla);
      await next();
      return c.res;
    };
    const { usesTls, loopbackOnly } = host;
    const answer = await exchange(
      { ...settings, fetch, refuse: undefined, usesTls, loopbackOnly },
      limiter,
      request,
      host.from,
      pathOf(request.url),
      { sockets, ...host.cut && { cut: host.cut } },
    );
    // Clears `c.res` first. Otherwise Hono would copy the new response, and only the original object can
    // complete the upgrade.
    c.res = undefined;
    c.res = answer.kind === "response"
      ? answer.response
      : await host.upgrade(answer.upgrade, sockets, settings) ?? refused(answer.upgrade, sockets);
  };
}

function refused(wanted: WantedUpgrade, sockets: OpenSockets): Response {
  sockets.abandon(wanted);
  return notAHandshake();
}

/**
 * Returns why clients cannot connect to the server that has received this request, or undefined if they can.
 */
export function hostingProblem(c: HttpContext, cluster: ClusterManager): string | undefined {
  const server = bunServerOf(c.env);
  if (server !== undefined) {
    if (withOtherHandlers.has(server)) return OTHER_HANDLERS;
    try {
      // This call only tests whether the server has WebSocket handlers. If it has none, `upgrade()` throws. If
      // it has them, `upgrade()` does nothing, because this request is not a handshake.
      if (c.req.header("upgrade") === undefined) server.upgrade(c.req.raw, { data: undefined });
    } catch {
      return "set websocket: bunSockets() in the options of Bun.serve";
    }
  }
  if (requestContext(c) !== undefined || (attachments.get(cluster) ?? 0) > 0) return undefined;
  return "call attach(cluster, server) with the node:http server of this app, or serve the app with listen()";
}

/** Lets a response wait. By default, the application's `Bun.serve` ends a request after 10 s of silence. */
export function allowSilence(c: HttpContext): void {
  bunServerOf(c.env)?.timeout(c.req.raw, KEEP_ALIVE_MS / 1_000);
}

function hostOf(c: HttpContext, clock: Clock): Host | undefined {
  const request = c.req.raw;
  const bun = bunServerOf(c.env);
  if (bun !== undefined) {
    return {
      from: bun.requestIP(request),
      port: bun.port,
      usesTls: request.url.startsWith("https:"),
      loopbackOnly: isLoopback(bun.hostname),
      cut: () => bun.timeout(request, 1),
      upgrade: (wanted, sockets, { logger }) => upgradeOnBun(bun, request, wanted, sockets, logger),
    };
  }
  if (!("Deno" in globalThis) || !isDenoInfo(c.env)) return undefined;
  const { hostname, port } = c.env.remoteAddr;
  const arrivedAt = clock.now();
  return {
    from: { address: hostname, port },
    port: 0,
    // On Deno, a client can forge the scheme of `request.url`, for example with `GET https://host/ HTTP/1.1`.
    usesTls: false,
    // Deno does not report the server's listening address. If the client's address is a loopback address,
    // assumes that the server listens only on loopback.
    loopbackOnly: isLoopback(hostname ?? ""),
    async upgrade(wanted, sockets, settings) {
      // Deno (2.9.6) never frees the file descriptor if it upgrades a client that has gone. Only slow handshakes
      // are checked, because the first check makes Deno print a warning about `request.signal`.
      if (clock.now() - arrivedAt >= SLOW_HANDSHAKE_MS && await hasClientGone(request, clock)) {
        return undefined;
      }
      return upgradeOnDeno(request, wanted, sockets, settings);
    },
  };
}

async function hasClientGone({ signal }: Request, clock: Clock): Promise<boolean> {
  // Deno creates the signal on first use, and aborts it only in a later turn.
  await sleep(clock, 1);
  return signal.aborted;
}

function isDenoInfo(env: unknown): env is DenoInfo {
  return typeof env === "object" && env !== null && "remoteAddr" in env && !("flotilla" in env);
}

/** Extracts Bun's server from Hono's `env`, which is either the server itself or an object containing it. */
function bunServerOf(env: unknown): BunServer | undefined {
  if (!("Bun" in globalThis) || typeof env !== "object" || env === null) return undefined;
  const server = "server" in env ? env.server : env;
  const isServer = typeof server === "object" && server !== null && "upgrade" in server &&
    "requestIP" in server;
  return isServer ? server as BunServer : undefined;
}

function upgradeOnBun(
  server: BunServer,
  request: Request,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  logger: Logger,
): Response | undefined {
  const unopened = (): void => {
    withOtherHandlers.add(server);
    logger.error(`cannot accept a WebSocket: ${OTHER_HANDLERS}`);
  };
  try {
    // Once a request is upgraded, Bun ignores the response to it.
    return upgradeRequest(server, request, wanted, sockets, unopened) ? new Response() : undefined;
  } catch (cause) {
    sockets.abandon(wanted);
    const rule = "set websocket: bunSockets() in the options of Bun.serve";
    throw new FlotillaError("unsupported", `cannot accept a WebSocket: ${rule}`, { cause });
  }
}

function upgradeOnDeno(
  request: Request,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  settings: ClientSettings,
): Response | undefined {
  const { Deno: deno } = globalThis as unknown as DenoGlobals;
  // Deno pings after half of `idleTimeout`, and its ping may wait behind a slow download. So an SDK client must
  // get the time to ping first.
  const share = wanted.heartbeat === undefined ? 1 : 2 * NODE_PING_SHARE;
  const idleTimeout = Math.ceil(settings.heartbeatTimeoutMs * share / 1_000);
  let upgraded: ReturnType<typeof deno.upgradeWebSocket>;
  try {
    upgraded = deno.upgradeWebSocket(request, { idleTimeout });
  } catch {
    return undefined;
  }
  const { socket, response } = upgraded;
  // Sets the header directly, because Deno's option `protocol` fails if the client lists its subprotocols as
  // `a,b` instead of `a, b`.
  if (wanted.protocol !== undefined) response.headers.set("sec-websocket-protocol", wanted.protocol);
  openStandard(socket, wanted, sockets, settings);
  return response;
}
