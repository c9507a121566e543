/** The routes `/metrics` and `/console`. */
import type { ClusterManager } from "../node/manager.ts";
import type { RouteOptions } from "./gateway/options.ts";
import { Observer } from "../node/observe/observer.ts";
import { accessCheck } from "./api/access.ts";
import type { HttpContext } from "./upgrade.ts";

export function metricsRoute(
  cluster: ClusterManager,
  options: RouteOptions,
): (c: HttpContext) => Promise<Response> {
  const refusalOf = accessCheck(cluster.node, options, (right) => right !== "send");
  return async (c) => refusalOf(c) ?? await Observer.of(cluster).metrics();
}

/** The page has no data. It asks the HTTP API for them, with the token that its user enters. */
export async function consolePage(): Promise<Response> {
  const { PAGE, POLICY } = await import("./console_page.ts");
  return new Response(PAGE, {
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": POLICY,
      "x-content-type-options": "nosniff",
      "referrer-policy": "no-referrer",
      "cache-control": "no-cache",
    },
  });
}
