/** The routes that look after actors and documents. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { allActors, runningActors } from "../../node/observe/actors.ts";
import { askAddon, connectionsOfDocument } from "../../node/observe/addons.ts";
import type { Addon, PageQuery } from "../../node/observe/contract.ts";
import { allowSilence } from "../hosting.ts";
import type { HttpContext } from "../upgrade.ts";
import { readText, wholeNumber } from "./input.ts";

const PAGE_DEFAULT = 100;
const PAGE_MAX = 1_000;
const REPAIR_BYTES_MAX = 4 * 1_048_576;

function queryOf(c: HttpContext): PageQuery {
  const { prefix = "", after = "", limit = `${PAGE_DEFAULT}` } = c.req.query();
  return { prefix, after, limit: wholeNumber("limit", limit, 1, PAGE_MAX) };
}

/** No URL has a segment `.` or `..`, so a document with such a name needs `/-?literal=`. */
function nameOf(c: HttpContext): string {
  const segment = c.req.param("flotillaName") ?? "";
  return segment === "-" ? c.req.query("literal") ?? segment : segment;
}

/** `GET /api/actors?sleeping=&prefix=&limit=&after=`: one page of the running actors, or of all. */
export async function listActors(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const sleeping = c.req.query("sleeping") ?? "false";
  if (sleeping !== "true" && sleeping !== "false") {
    throw new FlotillaError("malformed", `sleeping must be true or false, not ${shown(sleeping)}`);
  }
  const list = sleeping === "true" ? allActors : runningActors;
  return Response.json(await list(cluster, queryOf(c)));
}

/** `GET /api/documents?prefix=&limit=&after=`: one page of the documents in the store. */
export async function listDocuments(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  return Response.json(await askAddon(cluster, "documents", "list", queryOf(c)));
}

/** `GET /api/documents/:name/connections`: the clients that have a document open, on all nodes. */
export async function listDocumentConnections(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  return Response.json(await connectionsOfDocument(cluster, nameOf(c)));
}

/** `GET /api/actors/:name` and `GET /api/documents/:name`. */
export async function readOne(c: HttpContext, cluster: ClusterManager, addon: Addon): Promise<Response> {
  allowSilence(c);
  return Response.json(await askAddon(cluster, addon, "read", nameOf(c)));
}

/** `DELETE /api/actors/:name` and `DELETE /api/documents/:name`. */
export async function eraseOne(c: HttpContext, cluster: ClusterManager, addon: Addon): Promise<Response> {
  allowSilence(c);
  await askAddon(cluster, addon, "erase", nameOf(c));
  return Response.json({ erased: true });
}

/** `POST /api/actors/:name/repair`. */
export async function repairActor(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const changes = await readText(c.req.raw, REPAIR_BYTES_MAX, cluster.node.clock);
  if (changes instanceof Response) return changes;
  allowSilence(c);
  await askAddon(cluster, "actors", "repair", { name: nameOf(c), changes });
  return Response.json({ repaired: true });
}
