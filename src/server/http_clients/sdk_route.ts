/** Serves the SDK without a WebSocket, by POSTs to the path of its WebSocket: see docs/http-clients.md. */
import type { RouteOptions, ServedCluster } from "../../gateway/serving.ts";
import { sharedUtf8 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { ABNORMAL } from "../../net/close_codes.ts";
import type { HttpFraming } from "../../protocol/http.ts";
import {
  closeRecord,
  POST_BYTES_MAX,
  POST_STATUS,
  PROTOCOL_HEADER,
  RECORD,
  recordHead,
  RecordReader,
  SEQUENCE_HEADER,
  SESSION_HEADER,
} from "../../protocol/sdk/records.ts";
import type { RequestContext } from "../../sockets/contract.ts";
import { errorResponse } from "../../sockets/errors.ts";
import { decoded } from "../../sockets/plain_path.ts";
import { acceptClient, refusalOfCrowd } from "../client_route.ts";
import type { HttpContext } from "../upgrade.ts";
import type { PageRoute } from "./pages.ts";
import { HttpSessions, type Poster } from "./sessions.ts";

const PING = recordHead(RECORD.ping, 0);

export function sdkRoute(cluster: ServedCluster, options: RouteOptions): PageRoute {
  const sessions = HttpSessions.of(cluster);
  return async (c, context) => {
    const poster: Poster = { protocol: "flotilla", origin: c.req.header("origin") || null };
    const offers = c.req.header(PROTOCOL_HEADER);
    if (offers === undefined) return await post(c, context, sessions, poster);
    const refusal = refusalOfCrowd(cluster.serving, context);
    if (refusal !== undefined) return refusal;
    const client = await acceptClient(cluster, options, c.req.raw, context, offers),
      address = sessions.newAddress();
    const response = context.stream(
      sessions.opener(address, poster, client.open),
      client.options,
      framingFor(client.options.messageBytesMax),
    );
    response.headers.set(PROTOCOL_HEADER, client.options.protocol ?? "");
    response.headers.set(SESSION_HEADER, `${address.session}.${encodeURIComponent(address.node)}`);
    return response;
  };
}

function framingFor(messageBytesMax: number): HttpFraming {
  return {
    contentType: "application/octet-stream",
    // Some runtimes and proxies hold the headers back until the body begins.
    opening: recordHead(RECORD.pong, 0),
    message(data) {
      const isText = typeof data === "string", payload = isText ? sharedUtf8(data) : data;
      return [recordHead(isText ? RECORD.text : RECORD.bytes, payload.length), payload];
    },
    closing: closeRecord,
    ping: PING,
    decoder: new RecordReader(messageBytesMax),
    droppedCode: ABNORMAL,
  };
}

async function post(
  c: HttpContext,
  { bodies }: RequestContext,
  sessions: HttpSessions,
  poster: Poster,
): Promise<Response> {
  const [, session, node] = /^(\w+)\.(.+)$/.exec(c.req.header(SESSION_HEADER) ?? "") ?? [];
  const number = c.req.header(SEQUENCE_HEADER) ?? "";
  if (session === undefined || node === undefined) {
    throw new FlotillaError("malformed", `a POST needs the header ${PROTOCOL_HEADER} or ${SESSION_HEADER}`);
  }
  if (!/^[1-9]\d{0,14}$/.test(number)) {
    throw new FlotillaError("malformed", `${SEQUENCE_HEADER} must be a number from 1, not ${shown(number)}`);
  }
  const address = { session, node: decoded(node) ?? "" };
  const upload = { sequence: Number(number), length: Number(c.req.header("content-length")) };
  const outcome = await bodies.during(
    c.req.raw,
    (read, signal) => sessions.post(address, poster, { ...upload, read: () => read(POST_BYTES_MAX) }, signal),
  );
  return outcome === "gone" ? sessionIsGone() : new Response(null, { status: POST_STATUS[outcome] });
}

export function sessionIsGone(): Response {
  return errorResponse(POST_STATUS.gone, "closed", "there is no such session; connect again");
}
