import { type Attempt, doneOf } from "../../delivery/bans/bans.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { utf8 } from "../../lib/bytes.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { sendableCode } from "../../lib/net/close_frame.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CLOSE_REASON_BYTES_MAX } from "../../lib/limits.ts";
import type { Cluster, ConnectionInfo } from "../../node/contract.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { HttpContext } from "../upgrade.ts";
import { requireConnectionId, wholeNumber } from "./input.ts";

const PAGE_CONNECTIONS_DEFAULT = 100;
const PAGE_CONNECTIONS_MAX = 1_000;

type ConnectionsCluster = Pick<Cluster, "getConnection" | "listConnections">;

/** `GET /api/connections/:id`: asks the connection's owner for its details. Tags are not shown. */
export async function getConnection(c: HttpContext, cluster: ConnectionsCluster): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const found = await cluster.getConnection(connectionId);
  if (found === undefined) return notFound(connectionId);
  return Response.json(shownDetails(found));
}

/**
 * `GET /api/connections?limit=&after=&node=&prefix=&tag=name:value`: one page of connections with their
 * details. To get the next page, pass `next` as the parameter `after`. On the last page, `next` is null.
 */
export async function listConnections(c: HttpContext, cluster: ConnectionsCluster): Promise<Response> {
  const limit = wholeNumber(
    "limit",
    c.req.query("limit") ?? String(PAGE_CONNECTIONS_DEFAULT),
    1,
    PAGE_CONNECTIONS_MAX,
  );
  const { connections, next } = await cluster.listConnections({
    limit,
    after: c.req.query("after") || undefined,
    nodeId: c.req.query("node"),
    prefix: c.req.query("prefix"),
    tags: Object.fromEntries((c.req.queries("tag") ?? []).map(tagOf)),
  });
  return Response.json({ connections: connections.map(shownDetails), next });
}

/** Leaves out the tags, because they may be secret. */
function shownDetails(
  { connectionId, nodeId, userId, endpoint, remoteAddress, connectedAt }: ConnectionInfo,
): unknown {
  return { connectionId, nodeId, userId, endpoint, remoteAddress, connectedAt };
}

function tagOf(text: string): [string, string] {
  const colon = text.indexOf(":");
  if (colon > 0) return [text.slice(0, colon), text.slice(colon + 1)];
  throw new FlotillaError("malformed", `tag must have the form name:value, not ${shown(text)}`);
}

/** `DELETE /api/connections/:id?code=&reason=`: closes a connection on any node. */
export async function deleteConnection(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const attempt = await cluster.node.bans.closeConnection(connectionId, closeOf(c));
  return await responseTo(attempt, { closed: attempt.isDone }) ?? notFound(connectionId);
}

/** Answers 202 if an unreached node may still carry the ban out. Resolves with undefined if there was nothing to do. */
export async function responseTo(attempt: Attempt, fields: object): Promise<Response | undefined> {
  const { unknown } = await attempt.result;
  if (unknown === 0 && !doneOf(attempt)) return undefined;
  return Response.json({ ...fields, unknown }, { status: attempt.isDone ? 200 : 202 });
}

/** Reads the parameters `code` and `reason`. @throws FlotillaError `malformed` */
export function closeOf(c: HttpContext): { readonly code: number; readonly reason: string } {
  const code = wholeNumber("code", c.req.query("code") ?? String(CLOSE.normal), 1000, 4999);
  if (sendableCode(code) !== code) {
    throw new FlotillaError("malformed", `the close code ${code} cannot be sent (RFC 6455, 7.4)`);
  }
  const reason = c.req.query("reason") ?? "";
  if (utf8(reason).byteLength > CLOSE_REASON_BYTES_MAX) {
    throw new FlotillaError(
      "malformed",
      `reason ${shown(reason)} is longer than ${CLOSE_REASON_BYTES_MAX} bytes`,
    );
  }
  return { code, reason };
}

function notFound(connectionId: string): Response {
  return errorResponse(404, "not-found", `no node has the connection ${shown(connectionId)}`);
}
