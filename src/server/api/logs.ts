import type { ClusterManager } from "../../node/manager.ts";
import type { HttpContext } from "../upgrade.ts";
import { wholeNumber } from "./input.ts";

const PAGE_LOGS_DEFAULT = 100;
const PAGE_LOGS_MAX = 1_000;

/**
 * `GET /api/logs?prefix=&limit=&after=`: one page of the logs, sorted by name. To get the next page, pass `next` as the
 * parameter `after`. On the last page, `next` is null.
 */
export async function listLogs(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const limit = wholeNumber("limit", c.req.query("limit") ?? String(PAGE_LOGS_DEFAULT), 1, PAGE_LOGS_MAX);
  const { prefix = "", after = "" } = c.req.query();
  // Fetches one extra name to detect whether there is a next page.
  const names = await cluster.node.logs.list({ prefix, after, limit: limit + 1 });
  const page = names.slice(0, limit);
  return Response.json({
    logs: page.map((name) => ({ name })),
    next: names.length > limit ? page.at(-1) : null,
  });
}
