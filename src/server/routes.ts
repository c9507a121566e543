import { FlotillaError, shown } from "../lib/errors.ts";
import { Hono, type HonoApp } from "../lib/runtime/packages/hono.ts";
import {
  callable,
  checkOptions,
  having,
  listOf,
  oneOf,
  type OptionRules,
  text,
  whole,
} from "../lib/option_rules.ts";
import { isOrigin } from "./gateway/admission.ts";
import { demandAuthenticate } from "./gateway/anonymous.ts";
import { apiRoutes } from "./api/routes.ts";
import { clientRoute } from "./client_route.ts";
import type { ClientOptions, ServerBindings } from "./sockets/contract.ts";
import { refuseOtherMachines } from "./dev.ts";
import { errorBody, thrownResponse } from "./sockets/errors.ts";
import { hosting, hostingProblem } from "./hosting.ts";
import { httpClientRoutes } from "./http_clients/routes.ts";
import { CLIENT_RULES } from "./sockets/listen.ts";
import { LogRoute } from "./logs/route.ts";
import { nodeRoute } from "./nodes.ts";
import { type ClientRouteOptions, pathsOfProtocols, withProtocols } from "./protocols.ts";
import type { ClusterManager } from "../node/manager.ts";
import { takesClients } from "../node/options.ts";
import { consolePage, metricsRoute } from "./operators.ts";
import { type HttpContext, type Middleware, wantsWebSocket } from "./upgrade.ts";
import { authorizeReaders } from "./gateway/reader_rights.ts";

/**
 * Matches paths that consist of characters which never need percent-encoding (RFC 3986, 2.3). All clients and
 * proxies write such a path in the same way.
 */
export const PLAIN_PATH: RegExp = /^(\/[\w.~-]+)+$/;

function isPathOrFalse(value: unknown): boolean {
  return value === false || (text(value) && PLAIN_PATH.test(value as string));
}

/** Whether `value` can be a token in an HTTP header: ASCII text without spaces. */
function isToken(value: unknown): boolean {
  return typeof value === "string" && /^[!-~]+$/.test(value);
}

/** The path at which clients connect by default. */
export const CLIENT_PATH = "/ws";
const LOGS_PATH = "/logs";

/** Returns `options` with the routes that `serve()` and `attach()` have by default. */
export function withAllRoutes(options: HostedOptions): HostedOptions {
  const { logsPath = LOGS_PATH, metrics = true } = options;
  return { ...options, logsPath, metrics, console: options.console ?? true };
}

/**
 * The options of `flotillaRoutes()` and `attach()`. If `listen()` serves the app, the options inherited from
 * `ClientOptions` have no effect here. Pass those to `listen()`.
 */
export interface HostedOptions extends ClientRouteOptions, ClientOptions {
  /**
   * The path below which `/healthz`, `/readyz`, the HTTP API, logs, metrics and the console are served, or false for none
   * of them. For example, `/flotilla` serves `/flotilla/readyz`. Default: false for `attach()`, and the root for
   * `flotillaRoutes()`.
   */
  readonly apiPath?: string | false | undefined;
}

export const ROUTE_RULES: OptionRules<ClientRouteOptions> = {
  path: [
    (value) => text(value) && PLAIN_PATH.test(value as string),
    'a path like "/ws", without a slash at the end',
  ],
  logsPath: [
    isPathOrFalse,
    'false, or a path like "/logs", without a slash at the end',
  ],
  metrics: [oneOf(true, false), "true or false"],
  console: [oneOf(true, false), "true or false"],
  authenticate: [callable, "a function"],
  authorize: [callable, "a function"],
  origins: [
    (value) => value === "*" || callable(value) || listOf(isOrigin)(value),
    '"*", a function, or a list of origins like "https://example.com" or "file://"',
  ],
  onMessage: [callable, "a function"],
  concurrency: [
    (value) => value === Infinity || whole(1, Number.MAX_SAFE_INTEGER)(value),
    "a whole number above 0",
  ],
  onRequest: [callable, "a function"],
  onPublish: [callable, "a function"],
  apiToken: [isToken, "ASCII text without spaces"],
  apiTokens: [
    (value) =>
      typeof value === "object" && value !== null &&
      Object.entries(value).every(([token, right]) =>
        isToken(token) && oneOf("monitor", "read", "send", "all")(right)
      ),
    'an object whose keys are tokens (ASCII text without spaces) and whose values are "monitor", "read", "send" or "all"',
  ],
  shutdown: [callable, "a function"],
  protocols: [
    (value) => Array.isArray(value) && value.every(having("routes", "signedIn")),
    "a list like [centrifuge()]",
  ],
  httpClients: [oneOf(true, false), "true or false"],
};

export const HOSTED_RULES: OptionRules<HostedOptions> = {
  ...ROUTE_RULES,
  ...CLIENT_RULES,
  apiPath: [isPathOrFalse, 'false, or a path like "/flotilla", without a slash at the end'],
};

/**
 * Returns a Hono app with all routes of a node. Mount it in your own app, and serve that app with `listen()`,
 * `Deno.serve` or `Bun.serve`. For `Bun.serve`, also set `websocket: bunSockets()`. For a `node:http` server,
 * also call `attach()`. Middleware in front of the routes may refuse any request, including upgrades.
 *
 * - `GET /ws`: clients
 * - `POST /ws` and `GET /events`: clients without WebSockets, with `httpClients`
 * - `GET <channelName>`: other nodes, unless they communicate through a broker
 * - `GET /healthz`: 200 while the process runs
 * - `GET /readyz`: 200 while `cluster.ready`, otherwise 503 with the reasons
 * - The answers of `/healthz` and `/readyz` also list problems that do not affect clients, such as a full
 *   disk, under `warnings`.
 * - `/api/*`: the HTTP API
 * - `<logsPath>/*`, `/metrics` and `/console`, if you set these options
 *
 * `apiPath` moves all but the first three. Each other request goes on to your app, also below `/api`.
 *
 * Close codes that clients may see: 1001 the node shuts down (the reason may be `{"redirect":"ws://…"}`),
 * 1008 a message was not finished, 1009 a message was too long, 1011 a handler failed, 4001 unauthorized,
 * 4008 the client read too slowly, 4409 a newer connection has the same connectionId.
 *
 * @example
 * ```ts
 * const app = new Hono().route("/", flotillaRoutes(cluster, { authenticate }));
 * const listener = await listen({ port: 8080, fetch: app.fetch });
 * ```
 * @throws FlotillaError `invalid-option` for a wrong option, without `authenticate`, or if `channelName` is one of the other paths.
 */
export function flotillaRoutes(
  cluster: ClusterManager,
  options: HostedOptions = {},
): HonoApp<ServerBindings> {
  return publicRoutes(cluster, options).route("/", nodeRoutes(cluster, options.path));
}

/**
 * Returns the HTTP routes and the WebSocket endpoint for clients. Omits the endpoint to which peers connect.
 */
export function publicRoutes(cluster: ClusterManager, options: HostedOptions): HonoApp<ServerBindings> {
  return httpRoutes(cluster, options).route("/", clientRoutes(cluster, options));
}

/** Returns an app with the endpoints for clients. */
export function clientRoutes(cluster: ClusterManager, options: ClientRouteOptions): HonoApp<ServerBindings> {
  if (takesClients(cluster.node.options)) demandAuthenticate(cluster.node, options);
  cluster.node.typedEvents.serve(options);
  const { path = CLIENT_PATH } = options;
  authorizeReaders(cluster.node, path, options.authorize);
  const app = new Hono<ServerBindings>();
  for (const each of cluster.node.options.dev ? [path, ...pathsOfProtocols(options)] : []) {
    app.use(each, refuseOtherMachines(cluster.node));
  }
  app.get(path, clientRoute(cluster, withProtocols(options)));
  if (options.httpClients === true) app.route("/", httpClientRoutes(cluster, withProtocols(options), path));
  for (const protocol of options.protocols ?? []) app.route("/", protocol.routes(cluster, options));
  return app;
}

/** Returns an app that serves `/healthz`, `/readyz` and the HTTP API, below `apiPath` if it is set. */
export function httpRoutes(cluster: ClusterManager, options: HostedOptions): HonoApp<ServerBindings> {
  checkOptions<HostedOptions>(options, HOSTED_RULES, ["apiToken", "apiTokens"]);
  const { logger, endpoint: { acceptor } } = cluster.node;
  const { path = CLIENT_PATH, apiPath = "" } = options;
  const app = new Hono<ServerBindings>();
  app.onError((thrown) => thrownResponse(thrown, logger));
  // If these routes are mounted in a parent app, the parent answers unknown paths and this handler never
  // runs.
  app.notFound(({ req }) => {
    const isOfApi = req.path.startsWith(`${apiPath || ""}/api/`);
    const message = `${isOfApi ? "the API has no" : "there is no"} ${req.method} ${req.path}`;
    return Response.json(errorBody("not-found", message, isOfApi ? "unknown-route" : undefined), {
      status: 404,
    });
  });
  const host = hosting(cluster, options);
  for (const each of new Set([path, acceptor?.channelName ?? path, ...pathsOfProtocols(options)])) {
    app.use(each, host);
  }
  if (apiPath !== false) return app.route(apiPath || "/", routesBelowApiPath(cluster, options, host));
  const dropped = (["logsPath", "metrics", "console"] as const).find((name) => options[name]);
  if (dropped === undefined) return app;
  const rule = 'it is served below apiPath; set that to a path like "/flotilla"';
  throw new FlotillaError("invalid-option", `cannot use ${dropped} with apiPath: false: ${rule}`);
}

function routesBelowApiPath(
  cluster: ClusterManager,
  options: HostedOptions,
  host: Middleware,
): HonoApp<ServerBindings> {
  const { dev } = cluster.node.options;
  const { acceptor } = cluster.node.endpoint;
  const { path = CLIENT_PATH, apiPath = "" } = options;
  const app = new Hono<ServerBindings>();
  app.get("/healthz", host, lengthForHead, () => Response.json({ status: "ok", ...warningsOf(cluster) }));
  app.get("/readyz", host, lengthForHead, (c) => readiness(c, cluster));
  const ofDev = dev ? [refuseOtherMachines(cluster.node)] : [];
  app.route("/api", apiRoutes(cluster, options, [host, lengthForHead, ...ofDev]));
  const forOperators = [
    ["/metrics", options.metrics === true && metricsRoute(cluster, options)],
    ["/console", options.console === true && consolePage],
  ] as const;
  for (const [each, answer] of forOperators) {
    // Clients or nodes may connect at this path.
    if (answer === false || [path, acceptor?.channelName].includes(`${apiPath}${each}`)) continue;
    app.use(each, host);
    if (dev) app.use(each, refuseOtherMachines(cluster.node));
    app.get(each, answer);
  }
  if (typeof options.logsPath === "string") {
    const logs = new LogRoute(cluster, withProtocols(options)),
      pattern = `${options.logsPath}/:flotillaLog{.+}`;
    app.use(pattern, host);
    if (dev) app.use(pattern, refuseOtherMachines(cluster.node));
    // Clients or nodes may connect at a path below this one.
    app.all(
      pattern,
      (c, next) => wantsWebSocket(c) ? next() : logs.answer(c, c.req.param("flotillaLog") ?? ""),
    );
  }
  return app;
}

/**
 * Returns an app with only the route that other nodes connect to. The app has no routes if the nodes
 * communicate through a broker.
 *
 * @throws FlotillaError `invalid-option` if `channelName` is the path of another route.
 */
export function nodeRoutes(
  cluster: ClusterManager,
  clientPath: string = CLIENT_PATH,
): HonoApp<ServerBindings> {
  const { dev } = cluster.node.options;
  const { acceptor } = cluster.node.endpoint;
  const app = new Hono<ServerBindings>();
  if (acceptor === null) return app;
  checkChannel(acceptor.channelName, clientPath);
  if (dev) app.use(acceptor.channelName, refuseOtherMachines(cluster.node));
  app.get(acceptor.channelName, nodeRoute(cluster, acceptor));
  return app;
}

/**
 * Handles `/readyz`, which reports whether this node accepts clients. A node can be ready without a Raft
 * leader, because message delivery does not need one.
 */
function readiness(c: HttpContext, cluster: ClusterManager): Response {
  const reasons: string[] = [];
  const view = cluster.running ? cluster.view() : undefined;
  if (view === undefined) reasons.push("the node is not running");
  else if (view.role === "witness") reasons.push("the node is a witness, which accepts no clients");
  else if (cluster.node.lifecycle.isOpening) reasons.push("the node is waiting for its dataDir");
  else if (cluster.node.cutOff.warning !== undefined) reasons.push(cluster.node.cutOff.warning);
  else if (cluster.node.lifecycle.turnAway("/", null) !== null) {
    reasons.push("the node sends its clients to other nodes");
  } else if (view.nodes.some(({ nodeId, draining }) => nodeId === cluster.nodeId && draining)) {
    reasons.push("the node will soon send its clients to other nodes");
  } else if (!cluster.ready) {
    reasons.push(
      ...warningsOf(cluster).warnings ?? [],
      view.engine
        ? "the node has not reached Redis yet, or has not joined the other nodes"
        : "the node does not know the connections of the other nodes yet, or is still copying their logs",
    );
  }
  const problem = hostingProblem(c, cluster);
  if (problem !== undefined) reasons.push(`clients cannot connect: ${problem}`);
  if (reasons.length === 0) return Response.json({ status: "ready", ...warningsOf(cluster) });
  return Response.json({ status: "unready", reasons }, { status: 503 });
}

/**
 * Returns the warnings for `/healthz` and `/readyz`: problems that do not stop the node from serving clients.
 * The HTTP status stays 200, because restarting the node or moving its clients would not help. These routes
 * need no token, so the warnings omit details. `/api/cluster` has the details.
 */
function warningsOf({ warnings = [] }: ClusterManager): { readonly warnings?: readonly string[] } {
  return warnings.length === 0 ? {} : { warnings };
}

/**
 * Gives the response to a HEAD request the `content-length` that a GET would have (RFC 9110, 9.3.2). The
 * runtime cannot do that, because Hono removes the body first.
 */
async function lengthForHead(c: HttpContext, next: () => Promise<void>): Promise<void> {
  await next();
  if (c.req.method !== "HEAD" || c.res.body === null) return;
  const { byteLength } = await c.res.clone().arrayBuffer();
  c.res.headers.set("content-length", String(byteLength));
}

/**
 * Throws if `channelName` is also the path of the client endpoint, the HTTP API or a health check. Peers
 * could then never connect, because their requests would reach the wrong handler.
 */
function checkChannel(channelName: string, clientPath: string): void {
  if (channelName !== clientPath && !/^\/(healthz|readyz|api(\/.*)?)$/.test(channelName)) return;
  const rule = "another route has this path; nodes need one of their own";
  throw new FlotillaError("invalid-option", `cannot use channelName ${shown(channelName)}: ${rule}`);
}
