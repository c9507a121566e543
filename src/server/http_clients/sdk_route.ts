/** Serves the SDK without a WebSocket, by POSTs to the path of its WebSocket: see docs/sdk.md. */
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import { sharedUtf8 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { ABNORMAL } from "../../lib/net/close_codes.ts";
import type { HttpFraming } from "../../protocol/http.ts";
import {
  closeRecord,
  POLL_HEADER,
  POST_BYTES_MAX,
  POST_STATUS,
  PROTOCOL_HEADER,
  RECORD,
  recordHead,
  RecordReader,
  SEQUENCE_HEADER,
  SESSION_HEADER,
} from "../../protocol/sdk/records.ts";
import type { RequestContext } from "../sockets/contract.ts";
import { errorResponse } from "../sockets/errors.ts";
import { STREAM_HEADERS } from "../sockets/http_socket.ts";
import { decoded } from "../sockets/plain_path.ts";
import { acceptClient, refusalOfCrowd } from "../client_route.ts";
import type { HttpContext } from "../upgrade.ts";
import type { PageRoute } from "./pages.ts";
import { HttpSessions, type Poster, type SessionAddress } from "./sessions.ts";

const CONTENT_TYPE = "application/octet-stream";
const PING = recordHead(RECORD.ping, 0);

export function sdkRoute(cluster: ClusterManager, options: RouteOptions): PageRoute {
  const sessions = HttpSessions.of(cluster);
  return async (c, context) => {
    const poster: Poster = { protocol: "flotilla", origin: c.req.header("origin") || null };
    const offers = c.req.header(PROTOCOL_HEADER);
    const canPoll = c.req.header(POLL_HEADER) !== undefined;
    if (offers === undefined) return await (canPoll ? poll : post)(c, context, sessions, poster);
    const refusal = refusalOfCrowd(cluster.node, context);
    if (refusal !== undefined) return refusal;
    const client = await acceptClient(cluster, options, c.req.raw, context, offers),
      address = sessions.newAddress();
    const response = context.stream(
      sessions.opener(address, poster, client.open),
      client.options,
      framingFor(client.options.messageBytesMax, canPoll),
    );
    if (canPoll) response.headers.set(POLL_HEADER, "0");
    response.headers.set(PROTOCOL_HEADER, client.options.protocol ?? "");
    response.headers.set(SESSION_HEADER, `${address.session}.${encodeURIComponent(address.node)}`);
    return response;
  };
}

function framingFor(messageBytesMax: number, canPoll: boolean): HttpFraming {
  return {
    contentType: CONTENT_TYPE,
    // Some runtimes and proxies hold the headers back until the body begins.
    opening: recordHead(RECORD.pong, 0),
    message(data) {
      const isText = typeof data === "string", payload = isText ? sharedUtf8(data) : data;
      return [recordHead(isText ? RECORD.text : RECORD.bytes, payload.length), payload];
    },
    closing: closeRecord,
    ping: PING,
    decoder: new RecordReader(messageBytesMax),
    canPoll,
    droppedCode: ABNORMAL,
  };
}

async function post(
  c: HttpContext,
  { bodies }: RequestContext,
  sessions: HttpSessions,
  poster: Poster,
): Promise<Response> {
  const address = addressOf(c);
  const upload = {
    sequence: numberIn(c, SEQUENCE_HEADER, 1),
    length: Number(c.req.header("content-length")),
  };
  const outcome = await bodies.during(
    c.req.raw,
    (read, signal) => sessions.post(address, poster, { ...upload, read: () => read(POST_BYTES_MAX) }, signal),
  );
  return outcome === "gone" ? sessionIsGone() : new Response(null, { status: POST_STATUS[outcome] });
}

async function poll(
  c: HttpContext,
  { bodies }: RequestContext,
  sessions: HttpSessions,
  poster: Poster,
): Promise<Response> {
  const address = addressOf(c), receivedBytes = numberIn(c, POLL_HEADER, 0);
  const batch = await bodies.during(
    c.req.raw,
    (_read, signal) => sessions.poll(address, poster, receivedBytes, signal),
  );
  if (batch === "gone") return sessionIsGone();
  const headers = { ...STREAM_HEADERS, "content-type": CONTENT_TYPE, [POLL_HEADER]: `${receivedBytes}` };
  return new Response(batch, { headers });
}

function addressOf(c: HttpContext): SessionAddress {
  const [, session, node] = /^(\w+)\.(.+)$/.exec(c.req.header(SESSION_HEADER) ?? "") ?? [];
  if (session !== undefined && node !== undefined) return { session, node: decoded(node) ?? "" };
  throw new FlotillaError("malformed", `a POST needs the header ${PROTOCOL_HEADER} or ${SESSION_HEADER}`);
}

function numberIn(c: HttpContext, header: string, min: number): number {
  const text = c.req.header(header) ?? "";
  if (/^(0|[1-9]\d{0,14})$/.test(text) && Number(text) >= min) return Number(text);
  throw new FlotillaError("malformed", `${header} must be a number from ${min}, not ${shown(text)}`);
}

export function sessionIsGone(): Response {
  return errorResponse(POST_STATUS.gone, "closed", "there is no such session; connect again");
}
