import { isLoopbackHost } from "../gateway/admission.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { Node } from "../../node/node.ts";
import type { ApiRight, RouteOptions } from "../gateway/options.ts";
import type { HttpContext } from "../upgrade.ts";

/** Returns an error response if the request is denied access to the API, otherwise undefined. */
export type AccessCheck = (c: HttpContext) => Response | undefined;

const grantedRights = new WeakMap<HttpContext, ApiRight>();

/** Returns the right of a request that has passed the check. */
export function rightOf(c: HttpContext): ApiRight {
  return grantedRights.get(c) ?? "monitor";
}

/** Middleware for the GET routes that the right `read` does not cover. */
export async function needsAll(c: HttpContext, next: () => Promise<void>): Promise<Response | void> {
  return rightOf(c) === "all" ? await next() : tooWeak(rightOf(c));
}

function tooWeak(right: ApiRight): Response {
  const remedy = "use one with more rights, from the option apiTokens or --api-token";
  return errorResponse(403, "unauthorized", `this token may only ${right}: ${remedy}`);
}

function grant(c: HttpContext, right: ApiRight): undefined {
  grantedRights.set(c, right);
}

/**
 * If tokens are configured, each request needs a bearer token (RFC 6750) with sufficient rights. Without
 * tokens, the API refuses all requests unless `dev` is set. With `dev`, it accepts requests that have a
 * loopback `Host` and come from no other page.
 */
export function accessCheck(
  node: Pick<Node, "tally" | "options" | "logger">,
  { apiToken, apiTokens = {} }: Pick<RouteOptions, "apiToken" | "apiTokens">,
  covers: typeof coversApi = coversApi,
  tokenOf: typeof bearerOf = bearerOf,
): AccessCheck {
  const rights = new Map(Object.entries(apiTokens));
  if (apiToken !== undefined) rights.set(apiToken, "all");
  // That is what `{ [process.env.TOKEN]: "all" }` becomes if the variable is not set. Anybody could guess it.
  if (rights.delete("undefined")) node.logger.warn('ignored the API token "undefined": set its variable');
  if (rights.size > 0) return withTokens(node, rights, covers, tokenOf);
  return node.options.dev ? notFromPages(node) : closed(node);
}

function withTokens(
  node: Pick<Node, "tally">,
  rights: ReadonlyMap<string, ApiRight>,
  covers: typeof coversApi,
  tokenOf: typeof bearerOf,
): AccessCheck {
  return (c) => {
    const given = tokenOf(c);
    let right: ApiRight | undefined;
    for (const [token, rightOfToken] of rights) {
      if (given !== undefined && isToken(given, token)) right = rightOfToken;
    }
    if (right !== undefined && covers(right, c.req)) return grant(c, right);
    node.tally.countRejection("unauthorized");
    if (right !== undefined) {
      return tooWeak(right);
    }
    return errorResponse(401, "unauthorized", "the API needs its bearer token", {
      "www-authenticate": "Bearer",
    });
  };
}

function bearerOf(c: HttpContext): string | undefined {
  return /^bearer +(\S+) *$/i.exec(c.req.header("authorization") ?? "")?.[1];
}

function coversApi(right: ApiRight, request: HttpContext["req"]): boolean {
  const { method, path } = request;
  if (right === "all") return true;
  const isReading = method === "GET" || method === "HEAD";
  if (isReading && path.endsWith("/api/openapi.json")) return true;
  if (right === "read") return isReading;
  if (right === "monitor") return isReading && /\/api\/(cluster|consumers|overview|stats)$/.test(path);
  // A token that may only send must not forge senders.
  if (method === "POST" && /\/api\/(channels|users)\//.test(path) && request.query("userId") !== undefined) {
    return false;
  }
  return (method === "POST" || method === "PUT") &&
    /\/api\/(batch|broadcast|channels|messages|streams|users)(\/[^/]*)?$/.test(path);
}

function closed(node: Pick<Node, "tally">): AccessCheck {
  return () => {
    node.tally.countRejection("unauthorized");
    const message = "the API is closed because this node has no token for it: set the option apiToken";
    return errorResponse(403, "unauthorized", message);
  };
}

/**
 * Refuses requests that may come from web pages: those with the `Origin` of another page, and those whose `Host` is not
 * a loopback name. The `Host` check prevents DNS rebinding, in which an attacker points the domain of a
 * hostile page at 127.0.0.1.
 */
function notFromPages(node: Pick<Node, "tally" | "logger">): AccessCheck {
  return (c) => {
    // Only browsers set this header. The console is such a page of the node itself.
    const isOwn = c.req.header("origin") === undefined || c.req.header("sec-fetch-site") === "same-origin";
    if (isOwn && isLoopbackHost(c.req.header("host") ?? null)) return grant(c, "all");
    node.tally.countRejection("origin");
    const message = "without a token the API answers no web pages, and only requests to a loopback name";
    node.logger.warn(`refused a request: ${message}; set the option apiToken, and send that token`);
    return errorResponse(403, "unauthorized", message);
  };
}

/** Takes the same time for every `given`, so the time reveals nothing about the token. */
function isToken(given: string, token: string): boolean {
  let difference = given.length ^ token.length;
  for (let at = 0; at < token.length; at++) difference |= token.charCodeAt(at) ^ given.charCodeAt(at);
  return difference === 0;
}
