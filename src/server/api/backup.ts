/** The routes that take and restore backups. Their bodies may have any length. */
import type { RestoreOptions } from "../../node/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { reasonOf } from "../../lib/errors.ts";
import { allowSilence } from "../hosting.ts";
import type { HttpContext } from "../upgrade.ts";
import { bodyOf } from "./input.ts";

const HEADERS = {
  "content-type": "application/octet-stream",
  "cache-control": "no-store",
  "x-accel-buffering": "no",
};

/** `GET /api/backup`. If the backup fails after its beginning, the connection breaks. */
export async function getBackup(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  // Nobody would read or cancel the body.
  if (c.req.method === "HEAD") return new Response(null, { headers: HEADERS });
  allowSilence(c);
  let estimate = 0;
  const reader = cluster.backup({ onProgress: ({ totalBytes }) => void (estimate = totalBytes) }).getReader();
  // A backup that cannot begin gets the status of its error.
  const { value: first } = await reader.read();
  const body = new ReadableStream<Uint8Array>({
    start: (controller) => first && controller.enqueue(first),
    async pull(controller) {
      const { value } = await reader.read().catch((thrown) => {
        cluster.node.logger.warn("a backup broke off", { reason: reasonOf(thrown) });
        throw thrown;
      });
      if (value === undefined) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
  return new Response(body, {
    headers: { ...HEADERS, "flotilla-estimated-bytes": `${Math.round(estimate)}` },
  });
}

/** `PUT /api/backup?only=` */
export async function putBackup(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  allowSilence(c);
  const only = c.req.query("only") as RestoreOptions["only"];
  return Response.json(await cluster.restore(bodyOf(c.req.raw), { only }));
}
