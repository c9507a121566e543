import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { describeThrown, FlotillaError, shown } from "../lib/errors.ts";
import { Hono } from "../lib/runtime/packages/hono.ts";
import { isLoopback } from "../lib/net/loopback.ts";
import { checkOptions, having } from "../lib/option_rules.ts";
import type { ExchangeSettings, ServerBindings } from "./sockets/contract.ts";
import { thrownResponse } from "./sockets/errors.ts";
import { countAttachment } from "./hosting.ts";
import { refuseStrangers } from "./nodes.ts";
import { clientSettings, SERVER_RULES } from "./sockets/listen.ts";
import {
  CLIENT_PATH,
  clientRoutes,
  HOSTED_RULES,
  type HostedOptions,
  httpRoutes,
  nodeRoutes,
  withAllRoutes,
} from "./routes.ts";
import { isAmong, pathsOfProtocols } from "./protocols.ts";
import { earlyCloseOf } from "./server_close.ts";
import type { ClusterManager } from "../node/manager.ts";
import { wantsWebSocket } from "./sockets/exchange.ts";
import type { NodeHandlers } from "./sockets/node.ts";
import { pathOf } from "./sockets/plain_path.ts";
import { hasWsServerAt } from "./ws_listener.ts";

const PATH_IS_TAKEN = "the application's own WebSocketServer has the same path, and would get no clients; " +
  'give attach() another, such as path: "/realtime", or pass that server\'s sockets to acceptor()';

/** The options of `attach()`. */
export interface AttachOptions extends HostedOptions {
  /** Compresses messages, like the option of `serve()`. Has no effect on Bun. Default false. */
  readonly compress?: boolean | undefined;
}

/** The parts of a server of `node:http` or `node:https` that `attach()` uses. */
export interface HttpServer {
  readonly listening: boolean;
  address(): string | { readonly address: string; readonly port: number } | null;
  listeners(event: string): unknown[];
  on(event: string, listener: (...args: unknown[]) => void): unknown;
  emit(event: string, ...args: unknown[]): boolean;
  /** Whether to emit `upgrade` for a request that asks for an upgrade. */
  shouldUpgradeCallback?(incoming: IncomingMessage): boolean;
}

/** The handle returned by `attach()`, used to detach the cluster from the server. */
export interface Attachment {
  /** Closes all sockets of the cluster with 1001, and leaves all further requests to the application. */
  close(): Promise<void>;
}

/**
 * Accepts clients and other nodes at the port of a `node:http` server that the application has started, for
 * example with Express or Fastify. Handles only WebSocket upgrades for `path` and for the cluster's
 * `channelName`, and the paths of `protocols` and `httpClients`. The application gets all other requests, as before.
 *
 * `server.close()` neither closes the cluster's sockets nor waits for them. `cluster.shutdown()` closes them.
 *
 * @example
 * ```ts
 * const server = express().listen(8080);
 * attach(cluster, server, { authenticate: (request) => ({ userId: userOf(request) }) });
 * await cluster.start();
 * ```
 * @throws FlotillaError `invalid-option`
 */
export function attach(cluster: ClusterManager, server: HttpServer, options: AttachOptions = {}): Attachment {
  checkOptions<AttachOptions>(options, {
    ...HOSTED_RULES,
    compress: SERVER_RULES.compress,
  }, [
    "apiToken",
    "apiTokens",
  ]);
  if (!having("address", "listeners", "on", "emit")(server)) {
    const rule = "it must be a server of node:http, for example what app.listen() of Express returns";
    throw new FlotillaError("invalid-option", `cannot attach to ${shown(server)}: ${rule}`);
  }
  const { endpoint: { acceptor }, logger } = cluster.node;
  const { apiPath = false, path = CLIENT_PATH, compress: _, ...routes } = options;
  if (interceptors.get(server)?.some((each) => each.wantsUpgrade(path))) {
    const rule = "call attach() only once for each path";
    throw new FlotillaError(
      "invalid-option",
      `cannot attach to this server again with the path ${shown(path)}: ${rule}`,
    );
  }
  const hasRival = (): boolean => hasWsServerAt(server.listeners("upgrade"), path);
  if (hasRival()) {
    throw new FlotillaError("invalid-option", `cannot attach with the path ${shown(path)}: ${PATH_IS_TAKEN}`);
  }
  const app = apiPath === false
    ? new Hono<ServerBindings>()
    : httpRoutes(cluster, { ...withAllRoutes(routes), path, apiPath });
  app.onError((thrown) => thrownResponse(thrown, logger));
  app.route("/", clientRoutes(cluster, options)).route("/", nodeRoutes(cluster, path));

  let usesTls = false;
  const settings: ExchangeSettings = {
    ...clientSettings(options, cluster.node),
    fetch: app.fetch,
    hasOwnRoutes: true,
    refuse: refuseStrangers(cluster),
    get usesTls() {
      return usesTls;
    },
    get loopbackOnly() {
      const address = server.address();
      return address !== null && typeof address === "object" && isLoopback(address.address);
    },
  };
  const listening = (): void => {
    const address = server.address();
    if (address !== null && typeof address === "object") {
      cluster.node.endpoint.listening(address.port, usesTls);
    }
  };
  const open = async (): Promise<NodeHandlers> => {
    const { handlersOn, isTlsServer } = await import("./sockets/node.ts");
    // The application may have created its own server just after `attach()`.
    if (hasRival()) {
      logger.error(`the cluster takes the clients of another server: ${PATH_IS_TAKEN}`, { path });
    }
    usesTls = isTlsServer(server);
    if (server.listening) listening();
    else server.on("listening", listening);
    return await handlersOn(settings);
  };
  const opening = open();
  opening.catch((thrown) => logger.error("cannot accept clients", describeThrown(thrown)));
  const handle = (stream: { destroy(): unknown }, run: (handlers: NodeHandlers) => void): void => {
    opening.then(run).catch((thrown) => {
      logger.error("cannot answer a request", describeThrown(thrown));
      stream.destroy();
    });
  };

  const earlyClose = earlyCloseOf(server);
  earlyClose.addCluster(cluster);
  const forUpgrades = [path, acceptor?.channelName ?? path, ...pathsOfProtocols(options)];
  const protocols = options.protocols?.filter(({ onlyUpgrades }) => onlyUpgrades !== true);
  const forRequests = [
    ...apiPath === false ? [] : [`${apiPath}/*`],
    ...pathsOfProtocols({ ...options, protocols }),
  ];
  const isOfSdk = ({ url = "", method }: IncomingMessage): boolean =>
    options.httpClients === true && (method === "POST" || method === "OPTIONS") && pathOf(url) === path;
  const forSockets = options.httpClients === true ? [path, ...pathsOfProtocols(options)] : [];
  let isClosed = false;
  intercept(server, {
    wantsUpgrade: (url) => !isClosed && isAmong(pathOf(url ?? ""), forUpgrades),
    wantsRequest: (incoming) =>
      !isClosed && (isAmong(pathOf(incoming.url ?? ""), forRequests) || isOfSdk(incoming)),
    upgrade(incoming, stream, head) {
      // The stream may fail before the handlers are ready. Without a listener, its error would end the
      // process.
      stream.on("error", ignore);
      earlyClose.addStream(stream);
      handle(stream, (handlers) => handlers.upgrade(incoming, stream, head));
    },
    request(incoming, outgoing) {
      // Such a response may last as long as a WebSocket. An API below a protocol's path must be waited for.
      if (forSockets.includes(pathOf(incoming.url ?? ""))) earlyClose.addStream(outgoing);
      handle(incoming, (handlers) => handlers.request(incoming, outgoing));
    },
    missed: () =>
      logger.warn(
        "cannot accept a WebSocket that another server has passed on; call attach() before listen()",
      ),
  });
  countAttachment(cluster, 1);
  return {
    async close() {
      if (!isClosed) countAttachment(cluster, -1);
      isClosed = true;
      await (await opening).closeSockets();
    },
  };
}

/** Handles the requests and upgrades that it wants. The application does not see them. */
interface Interceptor extends Pick<NodeHandlers, "upgrade" | "request"> {
  wantsUpgrade(url: string | undefined): boolean;
  wantsRequest(incoming: IncomingMessage): boolean;
  /**
   * Called if an upgrade for Flotilla has bypassed the interceptor. If localhost has two addresses, Fastify's
   * `listen()` starts a second server. If `attach()` runs later, that server still calls the original `emit`.
   */
  missed(): void;
}

const interceptors = new WeakMap<HttpServer, Interceptor[]>();

/**
 * Passes the server's events to `interceptor` before the application's listeners see them. With an ordinary
 * listener, other WebSocket libraries on the same server would also see Flotilla's upgrade requests, and
 * would refuse them because of the unknown path.
 */
function intercept(server: HttpServer, interceptor: Interceptor): void {
  const known = interceptors.get(server);
  if (known !== undefined) return void known.push(interceptor);
  const all = [interceptor];
  interceptors.set(server, all);
  const { emit, shouldUpgradeCallback } = server;
  const takerOfUpgrade = (incoming: IncomingMessage): Interceptor | undefined =>
    wantsWebSocket(incoming) ? all.find((each) => each.wantsUpgrade(incoming.url)) : undefined;
  const takerOfRequest = (incoming: IncomingMessage): Interceptor | undefined =>
    all.find((each) => each.wantsRequest(incoming));
  server.emit = (event, ...args) => {
    const takerOf = event === "upgrade" ? takerOfUpgrade : event === "request" ? takerOfRequest : undefined;
    const taker = takerOf?.(args[0] as IncomingMessage);
    if (taker === undefined) return Reflect.apply(emit, server, [event, ...args]);
    Reflect.apply(event === "upgrade" ? taker.upgrade : taker.request, taker, args);
    return true;
  };
  // Counting the listeners would not work, because libraries such as SockJS replace them all with a single one.
  const hasOtherListener = (): boolean => server.listeners("upgrade").some((each) => each !== closeUnwanted);
  // A server without `shouldUpgradeCallback` also emits upgrades that no listener handles. Their sockets would stay
  // open forever. The same is true for upgrades that have bypassed the interceptor: see `Interceptor.missed`.
  const closeUnwanted = (incoming: unknown, stream: unknown): void => {
    const taker = takerOfUpgrade(incoming as IncomingMessage);
    taker?.missed();
    const mayBeUnhandled = taker !== undefined || shouldUpgradeCallback === undefined;
    if (mayBeUnhandled && !hasOtherListener()) (stream as Duplex).destroy();
  };
  // The server emits `upgrade` events only if it has a listener for them.
  server.on("upgrade", closeUnwanted);
  if (shouldUpgradeCallback === undefined) return;
  server.shouldUpgradeCallback = (incoming) => {
    if (takerOfUpgrade(incoming) !== undefined) return true;
    // Java's HTTP client adds `Upgrade: h2c` to API requests. The application's `upgrade` listener would drop
    // those requests.
    if (!wantsWebSocket(incoming) && takerOfRequest(incoming) !== undefined) return false;
    return hasOtherListener() && Reflect.apply(shouldUpgradeCallback, server, [incoming]);
  };
}

function ignore(): void {}
