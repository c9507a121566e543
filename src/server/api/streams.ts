import { FlotillaError } from "../../lib/errors.ts";
import type { StreamDelivery, StreamOptions, StreamResult } from "../../delivery/stream/contract.ts";
import { STATUS_OF_OUTCOME } from "../sockets/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { HttpContext } from "../upgrade.ts";
import { checkStreamCharset, decodeBody } from "./charset.ts";
import {
  bodyOf,
  CONNECTION_IDS_BYTES_MAX,
  connectionIdsOf,
  isText,
  parseJson,
  parseJsonValue,
  readFirstLine,
  requireConnectionId,
  wholeNumber,
} from "./input.ts";

/** The numeric stream options that the query may set. */
const NUMBERS = ["chunkSize", "totalBytes", "timeoutMs", "idleTimeoutMs", "stallTimeoutMs"] as const;

/**
 * The maximum URL length. Leaves room for the headers: Bun and Node allow 16 KiB for the URL and the headers
 * together.
 */
const URL_CHARACTERS_MAX = 8_192;

type StreamsCluster = Pick<ClusterManager, "deliverStream" | "deliverStreams" | "node">;

/**
 * `PUT /api/streams/:id`: sends the body, of any length, as a stream. The delivery outcome determines the
 * HTTP status.
 */
export async function putStream(c: HttpContext, cluster: StreamsCluster): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const result = await cluster.deliverStream(connectionId, bodyOf(c.req.raw), optionsOf(c));
  return Response.json(toJson(result), { status: STATUS_OF_OUTCOME[result.outcome] });
}

/**
 * `PUT /api/streams`: sends the body as a stream to many connections. The response has the status 200 even if
 * deliveries fail, and lists the outcome for each connection.
 *
 * The query names the connections: `?ids=a,b`, or `?ids=a&ids=b` if ids contain commas. Thousands of ids do not
 * fit into a URL. They can be sent in the body instead: if the query has no `ids`, the first line of the body
 * must be `{"connectionIds": […]}`, and the rest of the body is the stream.
 */
export async function putStreams(c: HttpContext, cluster: StreamsCluster): Promise<Response> {
  const options = optionsOf(c);
  if (c.req.query("ids") !== undefined) {
    return await streamToMany(cluster, idsOf(c), bodyOf(c.req.raw), options);
  }
  const head = await readFirstLine(bodyOf(c.req.raw), CONNECTION_IDS_BYTES_MAX, cluster.node.clock);
  if (head instanceof Response) return head;
  const what = "the first line of the body";
  const ids = connectionIdsOf(parseJson(decodeBody(head.line, undefined, what), what));
  const { totalBytes } = options;
  const streamed = totalBytes === undefined || c.req.query("totalBytes") !== undefined
    ? options
    // Subtracts the first line and its line feed, which are not part of the stream. If the body has no line
    // feed, the difference is -1, so it is clamped to 0.
    : { ...options, totalBytes: Math.max(0, totalBytes - head.line.byteLength - 1) };
  return await streamToMany(cluster, ids, head.rest, streamed);
}

async function streamToMany(
  cluster: StreamsCluster,
  connectionIds: readonly string[],
  source: ReadableStream<Uint8Array>,
  options: StreamOptions,
): Promise<Response> {
  return responseOf(await cluster.deliverStreams(connectionIds, source, options));
}

/** `PUT /api/users/:id`: sends the body as a stream to all connections of a user. Answers like `PUT /api/streams`. */
export async function putToUser(c: HttpContext, cluster: Pick<ClusterManager, "user">): Promise<Response> {
  return responseOf(
    await cluster.user(c.req.param("flotillaId") ?? "").stream(bodyOf(c.req.raw), optionsOf(c)),
  );
}

function responseOf(results: ReadonlyMap<string, StreamResult>): Response {
  const entries = [...results].map(([connectionId, result]) => [connectionId, toJson(result)]);
  return Response.json({ results: Object.fromEntries(entries) });
}

/**
 * Returns the connectionIds in the query parameter `ids`.
 * @throws FlotillaError `malformed` for missing or invalid ids, or `too-large` if the URL is too long
 */
function idsOf(c: HttpContext): string[] {
  if (c.req.url.length > URL_CHARACTERS_MAX) {
    const instead = 'leave ids out and begin the body with the line {"connectionIds": […]}';
    throw new FlotillaError(
      "too-large",
      `the URL is longer than ${URL_CHARACTERS_MAX} characters: ${instead}`,
    );
  }
  const given = c.req.queries("ids") ?? [];
  const [list = ""] = given;
  if (given.length < 2 && list === "") {
    throw new FlotillaError(
      "malformed",
      "the parameter ids must list at least one connection: ?ids=a,b or ?ids=a&ids=b",
    );
  }
  return (given.length > 1 ? given : list.split(",")).map(requireConnectionId);
}

function toJson({ outcome, bytes, chunks, ms, reason }: StreamResult): Record<string, unknown> {
  const delivered = STATUS_OF_OUTCOME[outcome] === 200;
  return { delivered, outcome, bytes, chunks, ms: Math.round(ms), reason };
}

/** Reads the stream options from the query and the headers. @throws FlotillaError `malformed` */
function optionsOf(c: HttpContext): StreamOptions {
  const delivery = c.req.query("delivery") as StreamDelivery | undefined;
  const contentType = c.req.header("content-type") ?? "";
  const messageType = isText(contentType) ? "text" : "binary";
  if (messageType === "text") checkStreamCharset(contentType);
  const numbers: { -readonly [Name in typeof NUMBERS[number]]?: number } = {};
  // This length is also correct for compressed bodies, because they are passed on without decompression.
  const length = c.req.header("content-length");
  if (length !== undefined) numbers.totalBytes = wholeNumber("content-length", length);
  for (const name of NUMBERS) {
    const value = c.req.query(name);
    if (value !== undefined) numbers[name] = wholeNumber(name, value);
  }
  return { ...numbers, delivery, messageType, metadata: metadataOf(c.req.query("metadata")) };
}

function metadataOf(text: string | undefined): unknown {
  return text === undefined ? undefined : parseJsonValue(text, "metadata");
}
