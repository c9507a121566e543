import type { Cluster } from "../../cluster/contract.ts";
import { shown } from "../../lib/errors.ts";
import { errorResponse } from "../../sockets/errors.ts";
import type { HttpContext } from "../upgrade.ts";

/** `DELETE /api/consumers/:name`: deletes a consumer and its backlog. */
export async function deleteConsumer(
  c: HttpContext,
  cluster: Pick<Cluster, "removeConsumer">,
): Promise<Response> {
  const name = c.req.param("flotillaName") ?? "";
  if (await cluster.removeConsumer(name)) return Response.json({ removed: true });
  return errorResponse(404, "not-found", `there is no consumer ${shown(name)}`);
}
