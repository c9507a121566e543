/** The protocol without a WebSocket: a response carries the replies, and commands are posted to any node. */
import { refusalOfUrl } from "../../server/gateway/admission.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CREDENTIALS_BYTES_MAX } from "../../protocol/contract.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import { refusalOfCrowd } from "../../server/client_route.ts";
import { forPages, type PageRoute } from "../../server/http_clients/pages.ts";
import { sessionIsGone } from "../../server/http_clients/sdk_route.ts";
import { HttpSessions, type Poster } from "../../server/http_clients/sessions.ts";
import type { ClientRouteOptions } from "../../server/protocols.ts";
import type { HttpContext } from "../../server/upgrade.ts";
import type { OpenHttpSocket, ServerBindings } from "../../server/sockets/contract.ts";
import type { Handshakes } from "./handshake.ts";
import { framingOf, JSON_STREAM, PROTOBUF_STREAM, SSE, type Transport } from "./http_framing.ts";

const HTTP_STREAM = "/connection/http_stream", EVENT_SOURCE = "/connection/sse", EMULATION = "/emulation";
const CONNECT = "cf_connect";

export const HTTP_PATHS: readonly string[] = [HTTP_STREAM, EVENT_SOURCE, EMULATION];

export function httpRoutesOf(
  cluster: ClusterManager,
  options: ClientRouteOptions,
  handshakes: Handshakes,
): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>();
  const add = (methods: string[], path: string, route: PageRoute): void =>
    void app.on([...methods, "OPTIONS"], path, forPages(cluster, options, route));
  add(["POST"], HTTP_STREAM, connectRoute(cluster, handshakes, streamOf));
  add(["GET", "POST"], EVENT_SOURCE, connectRoute(cluster, handshakes, () => SSE));
  add(["POST"], EMULATION, emulationRoute(HttpSessions.of(cluster)));
  return app;
}

function streamOf(c: HttpContext): Transport {
  return c.req.header("content-type")?.startsWith(PROTOBUF_STREAM.contentType)
    ? PROTOBUF_STREAM
    : JSON_STREAM;
}

function posterOf(c: HttpContext): Poster {
  return { protocol: "centrifuge", origin: c.req.header("origin") || null };
}

function connectRoute(
  cluster: ClusterManager,
  handshakes: Handshakes,
  transportOf: (c: HttpContext) => Transport,
): PageRoute {
  const sessions = HttpSessions.of(cluster);
  return async (c, context) => {
    const request = c.req.raw, slowUrl = refusalOfUrl(request.url), transport = transportOf(c);
    if (slowUrl?.admitted === false) throw new FlotillaError("malformed", slowUrl.reason);
    const refusal = refusalOfCrowd(cluster.node, context);
    if (refusal !== undefined) return refusal;
    const url = new URL(request.url), inUrl = url.searchParams.get(CONNECT);
    if (inUrl !== null) url.searchParams.delete(CONNECT);
    const { open, options } = handshakes.accept(url.href, request.headers, context, transport.codec);
    const first: Bytes = request.method === "POST"
      ? await context.bodies.during(request, (read) => read(options.messageBytesMax))
      : utf8(inUrl ?? "");
    if (first.length === 0) {
      throw new FlotillaError(
        "malformed",
        `cannot connect: put the connect command into the body or ${CONNECT}`,
      );
    }
    const address = sessions.newAddress();
    const register = sessions.opener(address, posterOf(c), (socket) => open(socket, address));
    const start: OpenHttpSocket = (socket, inlet) => {
      // The socket has its handlers only when this function has returned.
      queueMicrotask(() => void inlet?.post(first, 0));
      return register(socket, inlet);
    };
    return context.stream(start, options, framingOf(transport));
  };
}

function emulationRoute(sessions: HttpSessions): PageRoute {
  return (c, { bodies, messageBytes }) =>
    bodies.during(c.req.raw, async (read, signal) => {
      const { codec } = streamOf(c), frameBytesMax = messageBytes + CREDENTIALS_BYTES_MAX;
      // In JSON the frame is a string, and escaping can double its length.
      const body = await read(codec === JSON_STREAM.codec ? 2 * frameBytesMax : frameBytesMax);
      const { node = "", session = "", data = "" } = codec.emulation(body);
      const upload = {
        sequence: 0,
        length: data.length,
        read: (): Bytes => typeof data === "string" ? utf8(data) : new Uint8Array(data),
      };
      const outcome = await sessions.post({ node, session }, posterOf(c), upload, signal);
      return outcome === "gone" ? sessionIsGone() : new Response(null, { status: 204 });
    });
}
