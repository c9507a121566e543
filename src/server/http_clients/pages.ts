/** Lets the web pages that may open a WebSocket use a route over HTTP, and no others. */
import { isLoopbackHost, remedyForOrigin } from "../gateway/admission.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { POLL_HEADER, PROTOCOL_HEADER, SESSION_HEADER } from "../../protocol/sdk/records.ts";
import type { RequestContext } from "../sockets/contract.ts";
import { errorResponse, thrownResponse } from "../sockets/errors.ts";
import { isPageAllowed, refusalOfPage } from "../client_route.ts";
import { allowSilence } from "../hosting.ts";
import { type HttpContext, requestContext } from "../upgrade.ts";

/** How long a browser may remember a preflight, in seconds. */
const PREFLIGHT_S = 7_200;

export type PageRoute = (c: HttpContext, context: RequestContext) => Response | Promise<Response>;

/** Returns a handler that checks the origin, answers preflights, and lets the page read the response of `route`. */
export function forPages(
  cluster: ClusterManager,
  options: RouteOptions,
  route: PageRoute,
): (c: HttpContext) => Promise<Response> {
  return async (c) => {
    const origin = c.req.header("origin");
    const refusal = await (origin === undefined ? refusalOfNamelessPage : refusalOfPage)(c, cluster, options);
    if (refusal !== undefined) return refusal;
    const response = c.req.method === "OPTIONS"
      ? preflight(c)
      : await answer(c, route).catch((thrown) => thrownResponse(thrown, cluster.node.logger));
    const { headers, status } = response;
    if (status === 400) cluster.node.tally.countRejection("bad-request");
    if (!headers.has("cache-control")) headers.set("cache-control", "no-store");
    headers.set("vary", "origin");
    if (origin === undefined) return response;
    headers.set("access-control-allow-origin", origin);
    // The handshake of a WebSocket has the cookies, too.
    headers.set("access-control-allow-credentials", "true");
    headers.set("access-control-expose-headers", `${PROTOCOL_HEADER}, ${SESSION_HEADER}, ${POLL_HEADER}`);
    return response;
  };
}

async function answer(c: HttpContext, route: PageRoute): Promise<Response> {
  const context = requestContext(c);
  if (context === undefined) {
    const why = "this server does not pass connections to the app; /readyz says what is missing";
    throw new FlotillaError("unsupported", `cannot serve ${c.req.path}: ${why}`);
  }
  allowSilence(c);
  return await route(c, context);
}

/**
 * A page sends no `Origin` when it loads a URL as an image or a frame, which would connect its visitor. Nor does it send
 * one to its own host, even if that name was made to point at this machine (DNS rebinding).
 */
async function refusalOfNamelessPage(
  c: HttpContext,
  cluster: ClusterManager,
  options: RouteOptions,
): Promise<Response | undefined> {
  if (options.origins === "*") return undefined;
  const host = c.req.header("host") ?? "", site = c.req.header("sec-fetch-site");
  const isOwn = (scheme: string): boolean | Promise<boolean> =>
    isPageAllowed(c, cluster, options, new Headers({ host, origin: `${scheme}://${host}` }));
  const isForeign = site === "cross-site" || site === "same-site";
  if (!isForeign && (isLoopbackHost(host) || await isOwn("http") || await isOwn("https"))) return undefined;
  cluster.node.tally.countRejection("origin");
  const why = isForeign
    ? "use EventSource or fetch, which name its origin"
    : remedyForOrigin(`http://${host}`);
  cluster.node.logger.warn(`refused a web page: to admit it, ${why}`, { host: shown(host) });
  return errorResponse(403, "unauthorized", `this page may not connect to ${shown(host)}: ${why}`);
}

function preflight(c: HttpContext): Response {
  const headers = {
    "access-control-allow-methods": "GET, POST",
    "access-control-allow-headers": c.req.header("access-control-request-headers") ?? "",
    "access-control-max-age": `${PREFLIGHT_S}`,
  };
  return new Response(null, { status: 204, headers });
}
