import type { Cluster } from "../../node/contract.ts";
import { shown } from "../../lib/errors.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { HttpContext } from "../upgrade.ts";
import { rightOf } from "./access.ts";

/** `GET /api/consumers`. The error of a handler may quote a message, and the right `monitor` sees no content and no names. */
export async function listConsumers(c: HttpContext, cluster: Pick<Cluster, "consumers">): Promise<Response> {
  const all = await cluster.consumers(), hidden = "the handler has failed; the node's log says why";
  const consumers = rightOf(c) === "monitor"
    ? all.map((each) => ({
      ...each,
      failure: each.failure && hidden,
      failingEvent: each.failingEvent && { id: each.failingEvent.id },
    }))
    : all;
  return Response.json({ consumers });
}

/** `DELETE /api/consumers/:name`: deletes a consumer and its backlog. */
export async function deleteConsumer(
  c: HttpContext,
  cluster: Pick<Cluster, "removeConsumer">,
): Promise<Response> {
  const name = c.req.param("flotillaName") ?? "";
  if (await cluster.removeConsumer(name)) return Response.json({ removed: true });
  return errorResponse(404, "not-found", `there is no consumer ${shown(name)}`);
}
