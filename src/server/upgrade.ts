import { FlotillaError } from "../lib/errors.ts";
import type { HonoContext } from "../lib/runtime/packages/hono.ts";
import type { OpenSocket, RequestContext, ServerBindings, UpgradeOptions } from "./sockets/contract.ts";
import { errorResponse } from "./sockets/errors.ts";

/** The context that Hono passes to a route handler: the request, and methods to build the response. */
export type HttpContext = HonoContext<ServerBindings>;

/** A handler that answers a request itself, or lets the next one do so. */
export type Middleware = (c: HttpContext, next: () => Promise<void>) => Promise<Response | void>;

/**
 * Upgrades the request of a Hono route to a WebSocket. The route must return the response that this function
 * returns.
 *
 * @example
 * ```ts
 * app.get("/echo", (c) => upgrade(c, (socket) => ({
 *   message: (data) => void socket.send(data),
 *   drain() {},
 *   close() {},
 * }), { messageBytesMax: 65_536 }));
 * ```
 * @throws FlotillaError `unsupported` if the app is not served by `listen()` or `serve()`. If you run your own
 * server, only the routes of `flotillaRoutes()` can upgrade requests.
 */
export function upgrade(c: HttpContext, open: OpenSocket, options: UpgradeOptions): Response {
  if (!wantsWebSocket(c)) {
    return errorResponse(
      426,
      "bad-request",
      "this path only answers WebSocket handshakes; proxies must forward the headers upgrade and connection",
      {
        upgrade: "websocket",
      },
    );
  }
  const context = requestContext(c);
  if (context === undefined) {
    throw new FlotillaError(
      "unsupported",
      `cannot upgrade ${c.req.path}: this server does not pass WebSockets to the app; /readyz says what is missing`,
    );
  }
  return context.upgrade(open, options);
}

export function wantsWebSocket(c: HttpContext): boolean {
  return c.req.header("upgrade")?.toLowerCase() === "websocket";
}

/**
 * The `RequestContext` of each request to the application's own server. `listen()` does not use this map: it
 * passes the context in `c.env`.
 */
const contexts = new WeakMap<HttpContext, RequestContext>();

export function setRequestContext(c: HttpContext, context: RequestContext): void {
  contexts.set(c, context);
}

/**
 * Returns the context of a request. Returns undefined if the app is served in a way that cannot accept
 * WebSockets: see `hosting()`.
 */
export function requestContext(c: HttpContext): RequestContext | undefined {
  const env: Partial<ServerBindings["Bindings"]> | undefined = c.env;
  return env?.flotilla ?? contexts.get(c);
}

/**
 * Returns the first subprotocol that a client offers in the header `Sec-WebSocket-Protocol`. The server must
 * accept one of the offered subprotocols, because browsers would close the connection otherwise.
 */
export function firstOffer(subprotocols: string | undefined): string | undefined {
  const offer = subprotocols?.split(",")[0]?.trim();
  return offer === "" ? undefined : offer;
}
