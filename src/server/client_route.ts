import {
  type Admission,
  identify,
  NO_MEMORY,
  originAllowed,
  type OwnPages,
  refusalOfUrl,
  remedyForOrigin,
} from "./gateway/admission.ts";
import { checksClients } from "./gateway/anonymous.ts";
import type { ClientHooks } from "./gateway/client.ts";
import { JOIN_STEPS } from "./gateway/client_channels.ts";
import { type Arrival, opener, socketOptions } from "./gateway/opener.ts";
import type { ClusterManager } from "../node/manager.ts";
import type { Node } from "../node/node.ts";
import type { AuthenticateContext, RouteOptions } from "./gateway/options.ts";
import { SignIn, withToken } from "./gateway/sign_in.ts";
import { shown } from "../lib/errors.ts";
import { Scheduler } from "../lib/load/scheduler.ts";
import { NO_EVENTS } from "../lib/net/socket.ts";
import { RETRY_AFTER } from "./sockets/connection_limiter.ts";
import type { OpenSocket, RemoteAddress, RequestContext, UpgradeOptions } from "./sockets/contract.ts";
import { errorResponse } from "./sockets/errors.ts";
import { negotiate } from "./negotiation.ts";
import { probeOpener } from "./probe.ts";
import { type HttpContext, requestContext, upgrade, wantsWebSocket } from "./upgrade.ts";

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
  cluster: ClusterManager,
  options: RouteOptions,
): (c: HttpContext) => Promise<Response> {
  const { node } = cluster;
  return async (c) => {
    const context = requestContext(c);
    const forPage = await refusalOfPage(c, cluster, options);
    if (forPage !== undefined) return forPage;
    // Skips `authenticate` if the request is not a handshake or this server cannot accept WebSockets.
    // `upgrade()` reports the error.
    if (context === undefined || !wantsWebSocket(c)) {
      return upgrade(c, () => NO_EVENTS, { messageBytesMax: 0 });
    }
    const refusal = refusalOfCrowd(node, context);
    if (refusal !== undefined) return refusal;
    const client = await acceptClient(
      cluster,
      options,
      c.req.raw,
      context,
      c.req.header("sec-websocket-protocol"),
    );
    return upgrade(c, client.open, client.options);
  };
}

/** Resolves with what admits or refuses the client of a handshake that `offers` these subprotocols, whatever carries it. */
export async function acceptClient(
  cluster: ClusterManager,
  options: RouteOptions,
  request: Request,
  { remote, messageBytes }: RequestContext,
  offers: string | undefined,
): Promise<{ readonly open: OpenSocket; readonly options: UpgradeOptions }> {
  const { node } = cluster, { url, headers } = request;
  const { protocol, isMoving, offersToken, subprotocol } = negotiate(offers);
  const arrival: Arrival = {
    url,
    // Deno cannot read the headers of a request after its upgrade.
    headers: offersToken ? new Headers(headers) : headers,
    protocol,
    token: offersToken ? "frame" : options.authenticate && /[?&]token=/.test(url) ? "url" : undefined,
    isMoving,
    remote,
    messageBytesMax: Math.min(messageBytes, node.options.messageBytesMax),
    startedAt: node.bans.now(),
  };
  const probed = probeOpener(node, url);
  if (probed !== undefined) return { open: probed, options: { messageBytesMax: 0, protocol: subprotocol } };
  const admit = admitter(cluster, options, arrival, remote);
  const open: OpenSocket = offersToken && refusalOfUrl(url) === undefined
    ? (socket) => new SignIn(node, socket, protocol.signIn, (token) => admit(withToken(arrival, token)))
    : await admit(request);
  return { open, options: { ...socketOptions(arrival), protocol: subprotocol } };
}

/** Returns the response for a web page that may not be a client. */
export async function refusalOfPage(
  c: HttpContext,
  cluster: ClusterManager,
  options: RouteOptions,
): Promise<Response | undefined> {
  if (await isPageAllowed(c, cluster, options)) return undefined;
  cluster.node.tally.countRejection("origin");
  const origin = c.req.header("origin") ?? "", remedy = warnOfPage(cluster.node, origin);
  return errorResponse(403, "unauthorized", `a page from ${shown(origin)} may not connect: ${remedy}`);
}

/** Logs that a page of this origin was refused, and returns how to admit it. */
export function warnOfPage({ logger }: Node, origin: string): string {
  const remedy = remedyForOrigin(origin);
  logger.warn(`refused a web page: to admit it, ${remedy}`, { origin: shown(origin) });
  return remedy;
}

/** Returns the response for a client that exceeds the limits of the node or its listener. */
export function refusalOfCrowd(node: Node, context: RequestContext): Response | undefined {
  const refusal = node.connections.makeRoom() ? context.refusal() : outOfMemory();
  if (refusal !== undefined) node.tally.countRejection("too-many");
  return refusal;
}

/** Returns a function that authenticates a handshake, and resolves with what admits or refuses its client. */
export function admitter(
  cluster: ClusterManager,
  options: RouteOptions & ClientHooks,
  arrival: Arrival,
  remote: RemoteAddress,
): (request: Request) => Promise<OpenSocket> {
  const { node } = cluster;
  const identifyAgain = renewer(node, options, remote, arrival.token === "frame");
  const reason = arrival.isMoving ? "move" : options.reason ?? "connect";
  return async (request) =>
    opener(
      cluster,
      options,
      await pacedAdmission(node, options, request, { ...remote, reason }),
      arrival,
      identifyAgain,
    );
}

/** Authenticates a handshake, and waits until the node has time for the channels of its identity. */
export async function pacedAdmission(
  node: Node,
  options: RouteOptions,
  request: Request,
  context: AuthenticateContext,
): Promise<Admission> {
  const admission = await screened(request, context, node, options);
  if (!admission.admitted) return admission;
  // A stalled `authenticate` may answer thousands of clients together, and they enter their identity's channels at once.
  const channels = Object.keys(admission.identity.channels ?? {});
  // All handshakes have one owner, so that a crowd of them cannot delay a renewal until the credentials expire.
  if (channels.length > 0) {
    await Scheduler.of(node.clock).admit("request", node, channels.length * JOIN_STEPS);
  }
  const entered = node.channels.memberships.expect(
    admission.connectionId,
    admission.identity.userId,
    channels,
  );
  if (entered !== undefined) await entered;
  return admission;
}

function screened(
  request: Request,
  context: AuthenticateContext,
  node: Node,
  { authenticate, screen }: RouteOptions & ClientHooks,
): Promise<Admission> {
  const admission = identify(request, context, node, authenticate);
  return screen === undefined ? admission : admission.then(screen);
}

/** Returns the function that authenticates renewals. It lives as long as the client, so it must not know the handshake. */
function renewer(
  node: Node,
  options: RouteOptions,
  remote: RemoteAddress,
  hasBearer: boolean,
): (request: Request) => Promise<Admission> {
  return (request) =>
    screened(hasBearer ? withToken(request) : request, { ...remote, reason: "renew" }, node, options)
      .finally(() => Scheduler.of(node.clock).admit("request", request, JOIN_STEPS));
}

/** Whether the request comes from no web page, or from one that may be a client. */
export function isPageAllowed(
  c: HttpContext,
  cluster: ClusterManager,
  options: RouteOptions,
  headers: Headers = c.req.raw.headers,
): boolean | Promise<boolean> {
  const loopbackOnly = requestContext(c)?.loopbackOnly ?? false;
  const own = ownPagesOf(cluster, checksClients(options) || !loopbackOnly);
  return originAllowed(headers, options.origins, own, cluster.node);
}

/** Returns the pages that may connect to this node without being listed in `origins`. */
export function ownPagesOf(cluster: ClusterManager, anyHostAllowed: boolean): OwnPages {
  return {
    // Computed lazily: collecting the URLs of all nodes takes time, and few requests need them.
    get urls() {
      return pagesOfNodes(cluster);
    },
    givenUrl: cluster.node.statuses.givenUrl?.replace(/^ws/, "http"),
    loopbackAllowed: cluster.node.options.dev,
    anyHostAllowed,
  };
}

function outOfMemory(): Response {
  return errorResponse(503, "backpressure", `cannot connect: ${NO_MEMORY}`, { "retry-after": RETRY_AFTER });
}

/**
 * Returns the HTTP origins of all running nodes. A web page that was loaded from one node may later be redirected
 * to another node's WebSocket. The origin of a stopped node is not trusted, because a stranger may get its address.
 */
function pagesOfNodes(cluster: ClusterManager): string[] {
  return cluster.view().nodes.flatMap(({ publicUrl }) =>
    publicUrl === null ? [] : [publicUrl.replace(/^ws/, "http")]
  );
}
