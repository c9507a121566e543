import { type Admission, identify, NO_MEMORY, originAllowed, remedyForOrigin } from "../gateway/admission.ts";
import { JOIN_STEPS } from "../gateway/client_channels.ts";
import { opener, socketOptions } from "../gateway/opener.ts";
import type { RouteOptions, ServedCluster } from "../gateway/serving.ts";
import { shown } from "../lib/errors.ts";
import { Scheduler } from "../load/scheduler.ts";
import { NO_EVENTS } from "../net/socket.ts";
import { RETRY_AFTER } from "../sockets/connection_limiter.ts";
import { errorResponse } from "../sockets/errors.ts";
import { negotiate } from "./negotiation.ts";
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
  cluster: ServedCluster,
  options: RouteOptions,
): (c: HttpContext) => Promise<Response> {
  const { serving } = cluster;
  return async (c) => {
    const context = requestContext(c);
    const { headers } = c.req.raw;
    if (!isPageAllowed(c, cluster, options)) {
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
    const { protocol, isMoving, subprotocol } = negotiate(c.req.header("sec-websocket-protocol"));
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
    const { remote } = context;
    const arrival = { url: c.req.url, headers, protocol, isMoving, remote, messageBytesMax, closeCount };
    return upgrade(c, opener(cluster, options, admission, arrival, identifyAgain), {
      ...socketOptions(arrival),
      protocol: subprotocol,
    });
  };
}

/** Whether the request comes from no web page, or from one that may be a client. */
export function isPageAllowed(c: HttpContext, cluster: ServedCluster, options: RouteOptions): boolean {
  const loopbackOnly = requestContext(c)?.loopbackOnly ?? false;
  const own = {
    // Computed lazily: collecting the URLs of all nodes takes time, and few requests need them.
    get urls() {
      return pagesOfNodes(cluster);
    },
    loopbackAllowed: cluster.serving.dev,
    anyHostAllowed: options.authenticate !== undefined || !loopbackOnly,
  };
  return originAllowed(c.req.raw.headers, options.origins ?? [], own);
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
