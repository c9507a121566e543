/** The paths at which Centrifugo's SDKs and backends reach a node. */
import { refusalOfUrl } from "../../server/gateway/admission.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { NO_EVENTS } from "../../lib/net/socket.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import { refusalOfCrowd, refusalOfPage } from "../../server/client_route.ts";
import type { ClientRouteOptions } from "../../server/protocols.ts";
import { type HttpContext, requestContext, upgrade, wantsWebSocket } from "../../server/upgrade.ts";
import type { ServerBindings } from "../../server/sockets/contract.ts";
import { errorResponse, thrownResponse } from "../../server/sockets/errors.ts";
import { apiRoute } from "./api.ts";
import { Handshakes } from "./handshake.ts";
import { HTTP_PATHS, httpRoutesOf } from "./http_routes.ts";
import { JSON_CODEC } from "./json.ts";
import { PROTOBUF_CODEC } from "./protobuf.ts";

const WEBSOCKET = "/connection/websocket";
/** Not `/api`, which has a `broadcast` of its own. */
const API = "/centrifuge/api";
const PROTOBUF = "centrifuge-protobuf", SUBPROTOCOLS = [PROTOBUF, "centrifuge-json"];

export const PATHS: readonly string[] = [WEBSOCKET, API, `${API}/*`, ...HTTP_PATHS];

export function routesOf(
  cluster: ClusterManager,
  options: ClientRouteOptions,
  pushesJoinLeave: (channel: string) => boolean,
): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>(), api = apiRoute(cluster, options);
  const handshakes = new Handshakes(cluster, options, pushesJoinLeave);
  app.onError((thrown) => thrownResponse(thrown, cluster.node.logger));
  app.get(
    WEBSOCKET,
    async (c) => await refusalOfPage(c, cluster, options) ?? webSocket(c, cluster, handshakes),
  );
  app.post(API, (c) => api(c, ""));
  app.post(`${API}/:flotillaMethod`, (c) => api(c, c.req.param("flotillaMethod")));
  if (options.httpClients === true) app.route("/", httpRoutesOf(cluster, options, handshakes));
  return app;
}

function webSocket(c: HttpContext, { node }: ClusterManager, handshakes: Handshakes): Response {
  const context = requestContext(c), { url, headers } = c.req.raw;
  // `upgrade()` reports the error.
  if (context === undefined || !wantsWebSocket(c)) return upgrade(c, () => NO_EVENTS, { messageBytesMax: 0 });
  const refusal = refusalOfQuery(url) ?? refusalOfCrowd(node, context);
  if (refusal !== undefined) return refusal;
  const offers = (headers.get("sec-websocket-protocol") ?? "").split(",", 8).map((offer) => offer.trim());
  const protocol = SUBPROTOCOLS.find((each) => offers.includes(each));
  const isProtobuf = protocol === PROTOBUF || /[?&](format|cf_protocol)=protobuf(&|$)/.test(url);
  const { open, options } = handshakes.accept(
    url,
    headers,
    context,
    isProtobuf ? PROTOBUF_CODEC : JSON_CODEC,
  );
  return upgrade(c, open, { ...options, protocol });
}

function refusalOfQuery(url: string): Response | undefined {
  const refusal = refusalOfUrl(url);
  return refusal?.admitted === false ? errorResponse(400, "bad-request", refusal.reason) : undefined;
}
