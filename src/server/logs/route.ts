/** Serves logs by the open Durable Streams protocol 1.0 (https://github.com/durable-streams/durable-streams), without forks. */
import { refusalOfUrl } from "../gateway/admission.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { checkLogName } from "../../store/log/names.ts";
import { withoutDetails } from "../../store/log/refusals.ts";
import { errorResponse, thrownResponse } from "../sockets/errors.ts";
import { readBody } from "../api/input.ts";
import { allowSilence } from "../hosting.ts";
import type { HttpContext } from "../upgrade.ts";
import { type Caller, LogAccess, type LogAction } from "./access.ts";
import { limitsFor } from "./messages.ts";
import { LogReads } from "./reads.ts";
import { append, create, remove, stop } from "./writes.ts";

/** How many bytes the bodies of clients may have together, while they are received and stored. */
const CLIENT_BODIES_BYTES_MAX = 64 * 1_024 * 1_024;
const METHODS = "GET, HEAD, PUT, POST, DELETE, OPTIONS";
/** Whatever type a log claims to have, a browser must not run its bytes as a page of this origin. */
const SAFETY = {
  "x-content-type-options": "nosniff",
  "content-security-policy": "sandbox; default-src 'none'",
  "cross-origin-resource-policy": "same-origin",
};
const EXPOSED_HEADERS = "etag, location, retry-after, flotilla-failure, flotilla-stop-requested, " +
  "producer-epoch, producer-seq, producer-expected-seq, producer-received-seq, stream-closed, stream-cursor, " +
  "stream-expires-at, stream-next-offset, stream-sse-data-encoding, stream-ttl, stream-up-to-date";

export class LogRoute {
  readonly #cluster: ClusterManager;
  readonly #options: RouteOptions;
  readonly #access: LogAccess;
  readonly #reads: LogReads;
  readonly #clientBodies = new ByteBudget(CLIENT_BODIES_BYTES_MAX);

  constructor(cluster: ClusterManager, options: RouteOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#access = new LogAccess(cluster, options);
    this.#reads = new LogReads(cluster);
  }

  /** Answers any request for the log `name`. */
  async answer(c: HttpContext, name: string): Promise<Response> {
    const { node } = this.#cluster, origin = c.req.header("origin");
    const response = await this.#answer(c, name).catch((thrown) => thrownResponse(thrown, node.logger));
    const { status, headers } = response;
    if (status === 400) node.tally.countRejection("bad-request");
    for (const [header, value] of Object.entries(SAFETY)) headers.set(header, value);
    if (!headers.has("cache-control")) headers.set("cache-control", "no-store");
    headers.set("vary", "origin");
    if (origin !== undefined && await this.#access.admitsPage(c)) {
      headers.set("access-control-allow-origin", origin);
      headers.set("access-control-expose-headers", EXPOSED_HEADERS);
      // Otherwise, any page could use the cookies of its visitors.
      if (this.#options.origins !== "*") headers.set("access-control-allow-credentials", "true");
    }
    return response;
  }

  async #answer(c: HttpContext, name: string): Promise<Response> {
    const { method, url } = c.req;
    if (method === "OPTIONS") return preflight(c);
    const slowUrl = refusalOfUrl(url);
    if (slowUrl?.admitted === false) throw new FlotillaError("malformed", slowUrl.reason);
    const query = new URL(url).searchParams, action = actionOf(method, query);
    if (action === undefined) {
      return errorResponse(405, "unsupported", `a log has no method ${shown(method)}`, { allow: METHODS });
    }
    checkLogName(name);
    const caller = await this.#access.callerOf(c, action, name);
    if (caller instanceof Response) return caller;
    allowSilence(c);
    try {
      return await this.#act(c.req.raw, action, name, query, caller);
    } catch (thrown) {
      throw caller.isClient ? withoutDetails(thrown) : thrown;
    }
  }

  async #act(
    request: Request,
    action: LogAction,
    name: string,
    query: URLSearchParams,
    caller: Caller,
  ): Promise<Response> {
    const { clock, logs: { store, appendBytesMax } } = this.#cluster.node, { method, headers } = request;
    if (method === "HEAD") return await this.#reads.head(name);
    if (action === "read") return await this.#reads.get(name, query, headers, caller);
    if (action !== "append") return await (action === "stop" ? stop : remove)(store, name);
    if (headers.has("stream-forked-from")) {
      return errorResponse(
        501,
        "unsupported",
        "this server does not fork logs: read the source, and append it",
      );
    }
    const limits = limitsFor(headers, appendBytesMax, caller.isClient);
    const declared = headers.get("content-length") ?? "";
    const bytes = !caller.isClient
      ? 0
      : Math.min(/^\d+$/.test(declared) ? Number(declared) : Infinity, limits.bodyBytes);
    if (caller.isClient && !this.#clientBodies.take(bytes)) {
      return errorResponse(
        503,
        "backpressure",
        "too many appends are on their way to this node; try again later",
      );
    }
    try {
      const body = await readBody(request, limits.bodyBytes, clock);
      if (body instanceof Response) return body;
      // The body may have taken long.
      const refusal = await caller.confirm?.();
      return refusal ?? await (method === "PUT" ? create : append)(store, name, request, body, limits, clock);
    } finally {
      this.#clientBodies.give(bytes);
    }
  }
}

function actionOf(method: string, query: URLSearchParams): LogAction | undefined {
  if (method === "GET" || method === "HEAD") return "read";
  if (method === "POST" && query.has("stop")) return "stop";
  if (method === "POST" || method === "PUT") return "append";
  return method === "DELETE" ? "delete" : undefined;
}

/** The browser goes on only if the response also gets `Access-Control-Allow-Origin`. */
function preflight(c: HttpContext): Response {
  const headers = {
    "access-control-allow-methods": METHODS,
    "access-control-allow-headers": c.req.header("access-control-request-headers") ?? "",
    "access-control-max-age": "600",
  };
  return new Response(null, { status: 204, headers });
}
