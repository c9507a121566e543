/**
 * Serves a plain `EventSource`. It gives up for good on any status but 200, so only a refusal gets another. A node that
 * cannot take the client now sends a stream that ends at once.
 */
import { refusalOfUrl } from "../gateway/admission.ts";
import { ClientEvents } from "../gateway/client.ts";
import { type Arrival, opener } from "../gateway/opener.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { Cursor, FINAL_MARK } from "../../protocol/events/cursor.ts";
import { EVENT_STREAM, eventFraming, opening } from "../../protocol/events/framing.ts";
import { EVENT_PROTOCOLS } from "../../protocol/events/protocol.ts";
import { RETRY_AFTER } from "../sockets/connection_limiter.ts";
import { errorResponse } from "../sockets/errors.ts";
import { STREAM_HEADERS } from "../sockets/http_socket.ts";
import { pacedAdmission, refusalOfCrowd } from "../client_route.ts";
import { EventsGate } from "./events_gate.ts";
import type { PageRoute } from "./pages.ts";

/** The mean pause before a client reconnects, in ms. */
const EVENTS_RETRY_MS = 1_000;

export function eventsRoute(cluster: ClusterManager, options: RouteOptions): PageRoute {
  const { node } = cluster;
  const spread = (ms: number): number => ms * (0.5 + node.random.float());
  return async (c, context) => {
    const { url, headers } = c.req.raw, slowUrl = refusalOfUrl(url), lastId = headers.get("last-event-id");
    if (slowUrl?.admitted === false) throw new FlotillaError("malformed", slowUrl.reason);
    if (lastId?.endsWith(FINAL_MARK) === true) return new Response(null, { status: 204 });
    const query = new URL(url).searchParams, format = query.get("format") ?? "text";
    const protocol = EVENT_PROTOCOLS.get(format),
      cursor = new Cursor(lastId || (query.get("lastEventId") ?? ""));
    if (protocol === undefined) {
      throw new FlotillaError("invalid-option", `format must be text or json, not ${shown(format)}`);
    }
    const later = (): Response =>
      new Response(opening(cursor, spread(1_000 * Number(RETRY_AFTER))), {
        headers: { ...STREAM_HEADERS, "content-type": EVENT_STREAM },
      });
    if (refusalOfCrowd(node, context) !== undefined) return later();
    const gate = new EventsGate(node, cursor), { remote } = context;
    const arrival: Arrival = {
      url,
      headers,
      protocol: { ...protocol, gate },
      isMoving: false,
      remote,
      messageBytesMax: 0,
      startedAt: node.bans.now(),
    };
    const admission = await pacedAdmission(node, options, c.req.raw, { ...remote, reason: "connect" });
    if (!admission.admitted) {
      node.tally.countRejection(admission.kind);
      if (admission.code !== CLOSE.unauthorized) return later();
      return errorResponse(401, "unauthorized", `cannot connect: ${admission.reason}`);
    }
    const open = opener(cluster, options, admission, arrival);
    return context.stream(
      (socket) => {
        const events = open(socket);
        if (events instanceof ClientEvents) gate.client = events.client;
        return events;
      },
      { messageBytesMax: 0 },
      eventFraming(cursor, spread(EVENTS_RETRY_MS)),
    );
  };
}
