/** The routes that the option `httpClients` adds. */
import type { RouteOptions, ServedCluster } from "../../gateway/serving.ts";
import { Hono, type HonoApp } from "../../runtime/packages/hono.ts";
import type { ServerBindings } from "../../sockets/contract.ts";
import { EVENTS_PATH } from "../protocols.ts";
import { eventsRoute } from "./events_route.ts";
import { forPages } from "./pages.ts";
import { sdkRoute } from "./sdk_route.ts";

/** `path` is that of the SDK's WebSocket. */
export function httpClientRoutes(
  cluster: ServedCluster,
  options: RouteOptions,
  path: string,
): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>();
  app.on(["POST", "OPTIONS"], path, forPages(cluster, options, sdkRoute(cluster, options)));
  app.on(["GET", "OPTIONS"], EVENTS_PATH, forPages(cluster, options, eventsRoute(cluster, options)));
  return app;
}
