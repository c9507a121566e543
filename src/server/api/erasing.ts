/** The routes that list and erase histories. */
import type { HistoriesQuery } from "../../node/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { utf8 } from "../../lib/bytes.ts";
import { every } from "../../lib/clock.ts";
import { thrownResponse } from "../sockets/errors.ts";
import { allowSilence } from "../hosting.ts";
import type { HttpContext } from "../upgrade.ts";
import { wholeNumber } from "./input.ts";

const PAGE_DEFAULT = 100;
const PAGE_MAX = 1_000;
const PROGRESS_MS = 250;
const LINES_TYPE = "application/x-ndjson";

/** `GET /api/histories?prefix=&kind=&order=&limit=&after=`: one page of the histories and inboxes. The largest have only one page. */
export async function listHistories(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const limit = wholeNumber("limit", c.req.query("limit") ?? `${PAGE_DEFAULT}`, 1, PAGE_MAX);
  const given = ["prefix", "kind", "order", "after"].map((name) => [name, c.req.query(name) || undefined]);
  allowSilence(c);
  // Fetches one extra history to detect whether there is a next page.
  const found = await cluster.histories({ ...Object.fromEntries(given) as HistoriesQuery, limit: limit + 1 });
  const histories = found.slice(0, limit), hasNext = found.length > limit && c.req.query("order") !== "bytes";
  return Response.json({ histories, next: hasNext ? histories.at(-1)?.cursor : null });
}

/**
 * `POST /api/users/:id/erase`. The search can outlast the timeouts of clients and proxies. So a caller that accepts lines
 * of JSON gets `{progress}` until `{result}` or `{error}`. The search goes on if the caller leaves.
 */
export async function eraseUser(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const user = cluster.user(c.req.param("flotillaId") ?? ""), { clock, logger } = cluster.node;
  allowSilence(c);
  if (!c.req.header("accept")?.includes(LINES_TYPE)) return Response.json(await user.erase());
  let progress = { histories: 0, totalHistories: 0, messages: 0 }, isRead = true;
  const body = new ReadableStream<Uint8Array>({
    async start(controller) {
      const write = (line: unknown): void => controller.enqueue(utf8(`${JSON.stringify(line)}\n`));
      const timer = every(
        clock,
        PROGRESS_MS,
        () => void (isRead && controller.desiredSize && write({ progress })),
      );
      const last = await user.erase({ onProgress: (latest) => void (progress = latest) })
        .then((result) => ({ result }), (thrown) => thrownResponse(thrown, logger).json());
      timer.cancel();
      if (!isRead) return;
      write({ progress });
      write(last);
      controller.close();
    },
    cancel: () => void (isRead = false),
  });
  return new Response(body, { headers: { "content-type": LINES_TYPE, "x-accel-buffering": "no" } });
}
