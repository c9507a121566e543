import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { CompareResult, ReplicatedMap } from "../../raft/contract.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { HttpContext } from "../upgrade.ts";
import { readBody } from "./input.ts";

/** The longest value that the replicated state can store. */
const BODY_BYTES_MAX = 1_048_576;

type StateCluster = Pick<ClusterManager, "state" | "node">;

/**
 * `GET /api/state/:key`: the stored value, with an `ETag`. The read is linearizable. With `?stale=true`, it
 * returns this node's own copy of the value. The copy may be outdated, but reading it does not require a
 * leader. Supports `If-None-Match` (RFC 9110, 13.1.2).
 */
export async function getState(c: HttpContext, { state }: StateCluster): Promise<Response> {
  const key = keyOf(c);
  const stale = c.req.query("stale");
  if (stale !== undefined && stale !== "true" && stale !== "false") {
    throw new FlotillaError("malformed", `stale must be true or false, not ${shown(stale)}`);
  }
  const found = await state.get(key, { stale: stale === "true" });
  if (found === undefined) return absent(key);
  const etag = etagOf(state, found.revision);
  const known = c.req.header("if-none-match");
  if (known !== undefined && (known.trim() === "*" || tagsIn(known).includes(etag))) {
    return new Response(null, { status: 304, headers: { etag } });
  }
  return new Response(found.value, { headers: { etag, "content-type": "application/octet-stream" } });
}

/**
 * `PUT /api/state/:key`: stores the body. With the header `If-Match` or `If-None-Match: *`, the request is a
 * compare-and-set.
 */
export async function putState(c: HttpContext, cluster: StateCluster): Promise<Response> {
  const key = keyOf(c);
  const expected = expectedTag(c);
  const body = await readBody(c.req.raw, BODY_BYTES_MAX, cluster.node.clock);
  if (body instanceof Response) return body;
  if (expected !== undefined) return await compareAndSet(cluster, key, expected, body);
  return written(cluster, await cluster.state.set(key, body));
}

/**
 * `DELETE /api/state/:key`: deletes the key, or answers 404. With the header `If-Match`, the request is a
 * compare-and-set.
 */
export async function deleteState(c: HttpContext, cluster: StateCluster): Promise<Response> {
  const key = keyOf(c);
  const expected = expectedTag(c);
  if (expected === null) throw new FlotillaError("malformed", "DELETE supports If-Match, not If-None-Match");
  if (expected !== undefined) return await compareAndSet(cluster, key, expected, null);
  const revision = await cluster.state.delete(key);
  return revision === undefined ? absent(key) : Response.json({ revision });
}

function keyOf(c: HttpContext): string {
  const key = c.req.param("flotillaKey") ?? "";
  if (key !== "") return key;
  throw new FlotillaError("malformed", "the key must not be empty");
}

/**
 * Returns the ETag that the key must have for the write to happen. Null: the key must be absent. Undefined:
 * the request has no condition.
 */
function expectedTag(c: HttpContext): string | null | undefined {
  const match = c.req.header("if-match"), noneMatch = c.req.header("if-none-match");
  if (match !== undefined && noneMatch !== undefined) {
    throw new FlotillaError("malformed", "use either If-Match or If-None-Match, not both");
  }
  if (noneMatch !== undefined) {
    if (noneMatch.trim() === "*") return null;
    throw new FlotillaError("malformed", `If-None-Match must be * in a write, not ${shown(noneMatch)}`);
  }
  if (match === undefined) return undefined;
  const [tag, second] = tagsIn(match);
  if (tag !== undefined && second === undefined) return tag;
  throw new FlotillaError("malformed", `If-Match must be one ETag in quotes, not ${shown(match)}`);
}

/**
 * Returns the ETags in a header (RFC 9110, 8.8.3), including weak ones, because proxies that compress
 * responses make ETags weak.
 */
function tagsIn(list: string): string[] {
  return list.match(/"[^"]*"/g) ?? [];
}

async function compareAndSet(
  cluster: StateCluster,
  key: string,
  expected: string | null,
  value: Bytes | null,
): Promise<Response> {
  const { state } = cluster;
  let revision = revisionOf(state, expected);
  if (revision === undefined) {
    const found = await state.get(key);
    // An ETag contains the cluster's id, which a node does not know before it has joined its cluster. The
    // read above resolves only after the node has joined, so the ETag can be compared now.
    revision = revisionOf(state, expected);
    if (revision === undefined) {
      return compared(cluster, key, { done: false, revision: found?.revision ?? 0 });
    }
  }
  return compared(cluster, key, await state.compareAndSet(key, revision, value));
}

function compared(cluster: StateCluster, key: string, { done, revision }: CompareResult): Response {
  if (done) return written(cluster, revision);
  const now = revision === 0 ? "it does not exist" : `its revision is ${revision}`;
  const headers: Record<string, string> = revision === 0 ? {} : { etag: etagOf(cluster.state, revision) };
  return errorResponse(412, "conflict", `${shown(key)} does not match the condition: ${now}`, headers);
}

function written({ state }: StateCluster, revision: number): Response {
  return Response.json({ revision }, { headers: { etag: etagOf(state, revision) } });
}

function absent(key: string): Response {
  return errorResponse(404, "not-found", `the replicated state has no ${shown(key)}`);
}

/**
 * Returns the ETag of a revision. The ETag contains the cluster's id, because a new cluster counts revisions
 * from 1 again.
 */
function etagOf({ clusterId }: ReplicatedMap, revision: number): string {
  return `"${revision}-${clusterId}"`;
}

/**
 * Returns the revision in `etag`, or undefined if `etag` is not an ETag of this cluster. If `etag` is null,
 * returns 0, which stands for an absent key.
 */
function revisionOf(state: ReplicatedMap, etag: string | null): number | undefined {
  if (etag === null) return 0;
  const revision = Number(/^"([1-9]\d{0,15})-/.exec(etag)?.[1]);
  return Number.isSafeInteger(revision) && etagOf(state, revision) === etag ? revision : undefined;
}
