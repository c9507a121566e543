import { fromBase64 } from "../../lib/codec/base64.ts";
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { errorResponse, STATUS_OF_OUTCOME } from "../sockets/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { HttpContext } from "../upgrade.ts";
import {
  CONNECTION_IDS_BYTES_MAX,
  connectionIdsOf,
  isText,
  parseJson,
  readBody,
  readText,
  requireConnectionId,
} from "./input.ts";

type MessagesCluster = Pick<ClusterManager, "broadcast" | "deliver" | "getConnectionNodeId" | "node">;

/** `POST /api/messages/:id`: sends the body as one message. The status depends on the outcome. */
export async function postMessage(c: HttpContext, cluster: MessagesCluster): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const data = await messageOf(c, cluster);
  if (data instanceof Response) return data;
  const outcomes = await cluster.deliver([connectionId], data);
  const outcome = outcomes.get(connectionId) ?? "not-found";
  const nodeId = cluster.getConnectionNodeId(connectionId) ?? null;
  const status = STATUS_OF_OUTCOME[outcome];
  return Response.json({ delivered: status === 200, outcome, nodeId }, { status });
}

/**
 * `POST /api/messages`: sends one message to many connections. Responds with 200 even if deliveries fail. The
 * response body lists the outcome for each connection.
 */
export async function postMessages(c: HttpContext, cluster: MessagesCluster): Promise<Response> {
  const { options: { messageBytesMax }, clock } = cluster.node;
  // The body limit is twice the maximum message size, plus room for the ids. Any message fits as base64,
  // which adds a third to its length. If JSON escapes make a text exceed the limit, the caller can use
  // base64.
  const body = await readText(c.req.raw, 2 * messageBytesMax + CONNECTION_IDS_BYTES_MAX, clock);
  if (body instanceof Response) return body;
  const request = parseJson(body);
  const connectionIds = connectionIdsOf(request);
  const data = dataOf(request);
  const bytes = typeof data === "string" ? utf8(data).byteLength : data.byteLength;
  if (bytes > messageBytesMax) {
    return errorResponse(413, "too-large", `the message may have ${messageBytesMax} bytes, not ${bytes}`);
  }
  const outcomes = await cluster.deliver(connectionIds, data);
  return Response.json({ results: Object.fromEntries(outcomes) });
}

/** `POST /api/broadcast?node=`: sends the body as one message to all connections, or to those of one node. */
export async function postBroadcast(c: HttpContext, cluster: MessagesCluster): Promise<Response> {
  const data = await messageOf(c, cluster);
  if (data instanceof Response) return data;
  const nodeId = c.req.query("node");
  return Response.json(await cluster.broadcast(data, nodeId === undefined ? {} : { nodeId }));
}

/** Reads the request body as one message. Returns an error response if reading fails. */
export async function messageOf(
  c: HttpContext,
  { node }: Pick<ClusterManager, "node">,
): Promise<string | Bytes | Response> {
  const read = isText(c.req.header("content-type") ?? "") ? readText : readBody;
  return await read(c.req.raw, node.options.messageBytesMax, node.clock);
}

/** Reads the message from the `text` or `base64` field of a JSON body. */
export function dataOf({ text, base64 }: Readonly<Record<string, unknown>>): string | Bytes {
  if ((text === undefined) === (base64 === undefined)) {
    throw new FlotillaError("malformed", "the message must be given as either text or base64");
  }
  if (typeof text === "string") return text.toWellFormed();
  const bytes = typeof base64 === "string" ? fromBase64(base64) : undefined;
  if (bytes !== undefined) return bytes;
  throw new FlotillaError(
    "malformed",
    text === undefined
      ? `base64 must be a string in base64, not ${shown(base64)}`
      : `text must be a string, not ${shown(text)}`,
  );
}
