/** The routes that the option `httpClients` adds. */
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import type { ServerBindings } from "../sockets/contract.ts";
import { EVENTS_PATH } from "../protocols.ts";
import { eventsRoute } from "./events_route.ts";
import { forPages } from "./pages.ts";
import { sdkRoute } from "./sdk_route.ts";

/** `path` is that of the SDK's WebSocket. @throws FlotillaError `invalid-option` */
export function httpClientRoutes(
  cluster: ClusterManager,
  options: RouteOptions,
  path: string,
): HonoApp<ServerBindings> {
  if (path === EVENTS_PATH || cluster.node.endpoint.acceptor?.channelName === EVENTS_PATH) {
    const rule = "choose another path for the options path and channelName";
    throw new FlotillaError("invalid-option", `cannot use httpClients, which needs ${EVENTS_PATH}: ${rule}`);
  }
  const app = new Hono<ServerBindings>();
  app.on(["POST", "OPTIONS"], path, forPages(cluster, options, sdkRoute(cluster, options)));
  app.on(["GET", "OPTIONS"], EVENTS_PATH, forPages(cluster, options, eventsRoute(cluster, options)));
  return app;
}
