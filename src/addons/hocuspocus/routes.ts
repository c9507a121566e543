import { CLOSE } from "../../lib/net/close_codes.ts";
import { NO_EVENTS } from "../../lib/net/socket.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import { refusalOfCrowd, refusalOfPage } from "../../server/client_route.ts";
import { type ClientRouteOptions, withProtocols } from "../../server/protocols.ts";
import {
  firstOffer,
  type HttpContext,
  requestContext,
  upgrade,
  wantsWebSocket,
} from "../../server/upgrade.ts";
import { hostAndPort } from "../../server/sockets/address.ts";
import type { OpenSocket, ServerBindings } from "../../server/sockets/contract.ts";
import { errorResponse, thrownResponse } from "../../server/sockets/errors.ts";
import { decoded } from "../../server/sockets/plain_path.ts";
import type { Context } from "./context.ts";
import { REASONS } from "./reasons.ts";
import type { Copies } from "./copies.ts";
import { ADDRESS_BYTES_MAX } from "./frames.ts";
import type { Gate } from "./gate.ts";
import { Session } from "./session.ts";

/** How long a client of y-websocket may take to come back after a message that was too long, in ms. */
const RETURN_MS = 3_000;

/** Returns the routes of the sockets at `path` and `path/NAME`. Other requests go on to the application. */
export function routesOf(
  context: Context,
  copies: Copies,
  gate: Gate,
  path: string,
  given: ClientRouteOptions,
): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>(), { cluster } = context;
  const options = withProtocols(given);
  const oversized = new Set<string>();
  app.onError((thrown) => thrownResponse(thrown, cluster.node.logger));
  app.get(path === "/" ? path : `${path}/*`, async (c, next) => {
    if (!wantsWebSocket(c)) return await next();
    return await refusalOfPage(c, cluster, options) ??
      accept(c, context, copies, gate, path, options, oversized);
  });
  return app;
}

function accept(
  c: HttpContext,
  context: Context,
  copies: Copies,
  gate: Gate,
  path: string,
  options: ClientRouteOptions,
  oversized: Set<string>,
): Response {
  const { node } = context.cluster, listener = requestContext(c), { url, headers } = c.req.raw;
  // `upgrade()` reports the error.
  if (listener === undefined) return upgrade(c, () => NO_EVENTS, { messageBytesMax: 0 });
  const crowded = refusalOfCrowd(node, listener);
  if (crowded !== undefined) return crowded;
  // The application may have mounted the routes below a path of its own.
  const { pathname, searchParams } = new URL(url),
    end = path === "/" ? pathname.length : `${pathname}/`.indexOf(`${path}/`) + path.length;
  const name = decoded(pathname.slice(end + 1)), endpoint = pathname.slice(0, end);
  if (name === undefined || name.includes("\0")) {
    return errorResponse(
      400,
      "bad-request",
      "cannot open a document: its name must be percent-encoded UTF-8",
    );
  }
  const plain = name === "" ? undefined : { name, token: searchParams.get("token") ?? "" };
  // Deno cannot read the headers of a request after its upgrade.
  const request = new Request(url, { headers: new Headers(headers) });
  const details = { endpoint, remoteAddress: hostAndPort(listener.remote.address, listener.remote.port) };
  // Bun closes with 1009 by itself. y-websocket then comes back at once, and can be told.
  const key = `${listener.remote.address} ${url}`;
  const onClose = (code: number): void => {
    if (code !== CLOSE.tooLarge || plain === undefined) return;
    oversized.add(key);
    node.clock.timer(RETURN_MS, () => oversized.delete(key)).unref?.();
  };
  const arrival = {
    request,
    details,
    plain,
    remote: listener.remote,
    network: listener.network(),
    options,
    onClose,
  };
  const open: OpenSocket = (socket) => {
    if (oversized.delete(key)) {
      socket.close(CLOSE.tooLarge, "");
      return NO_EVENTS;
    }
    const goodbye = node.lifecycle.turnAway(endpoint, null);
    if (goodbye === null) return new Session(context, copies, gate, socket, arrival);
    socket.close(CLOSE.leaving, goodbye);
    return NO_EVENTS;
  };
  return upgrade(c, open, {
    messageBytesMax: Math.max(context.documentBytesMax, listener.messageBytes) + ADDRESS_BYTES_MAX,
    mayExceedListener: true,
    protocol: firstOffer(headers.get("sec-websocket-protocol") ?? undefined),
    // Otherwise y-websocket would send the update again for ever.
    translateClose: (code, reason) =>
      plain !== undefined && code === CLOSE.tooLarge
        ? [REASONS["document-too-large"], "document-too-large"]
        : [code, reason],
  });
}
