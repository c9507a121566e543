/** Reads and checks the bodies, ids and numbers of API requests. */
import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import { errorResponse } from "../sockets/errors.ts";
import { readShortBody, shortLengthOf } from "../sockets/short_body.ts";
import { decodeBody } from "./charset.ts";
import { jsonFault } from "./json_fault.ts";

/** The idle timeout for reading a request body. */
const BODY_PAUSE_MS_MAX = 30_000;
/** The maximum number of connectionIds per request. */
const CONNECTION_IDS_MAX = 10_000;
/** Maximum bytes of a JSON list of connectionIds: enough for 10,000 ids of 256 bytes each. */
export const CONNECTION_IDS_BYTES_MAX: number = 4 * 1024 * 1024;
const LINE_FEED = 10;

// --- Bodies ---

/**
 * Returns the body of `request`, or an error response: 413 if the body is longer than `bytesMax`, 408 if the
 * client pauses for 30 s, and 400 if the connection is lost.
 */
export async function readBody(request: Request, bytesMax: number, clock: Clock): Promise<Bytes | Response> {
  if (Number(request.headers.get("content-length") ?? 0) > bytesMax) return tooLarge("body", bytesMax);
  if (shortLengthOf(request) !== undefined && !request.bodyUsed) {
    const body = await readShortBody(request, clock, BODY_PAUSE_MS_MAX).catch(endedEarly) ?? paused();
    return body instanceof Response || body.byteLength <= bytesMax ? body : tooLarge("body", bytesMax);
  }
  const reader = bodyOf(request).getReader();
  const chunks: Uint8Array[] = [];
  let length = 0;
  while (true) {
    const chunk = await nextChunk(reader, clock);
    if (chunk instanceof Response) return chunk;
    if (chunk === undefined) return joinBytes(chunks);
    length += chunk.byteLength;
    if (length > bytesMax) {
      reader.cancel().catch(() => undefined);
      return tooLarge("body", bytesMax);
    }
    chunks.push(chunk);
  }
}

/** Like `readBody()`, but decodes the body. @throws FlotillaError `malformed` */
export async function readText(request: Request, bytesMax: number, clock: Clock): Promise<string | Response> {
  const body = await readBody(request, bytesMax, clock);
  return body instanceof Response ? body : decodeBody(body, request.headers.get("content-type") ?? undefined);
}

/** Returns the body of a request, which may be empty. Throws `unsupported` if the body has already been read. */
export function bodyOf({ body, bodyUsed, headers }: Request): ReadableStream<Uint8Array> {
  if (body === null || headers.get("content-length") === "0") {
    return new ReadableStream({ start: (controller) => controller.close() });
  }
  if (!bodyUsed) return body;
  const why = "middleware has already read it; let the middleware read `c.req.raw.clone()` instead";
  throw new FlotillaError("unsupported", `cannot read the body of the request: ${why}`);
}

/**
 * Returns the first line of `body` without its line feed, and the rest as a stream. If the body cannot be
 * read, returns an error response, like `readBody()`. A body without a line feed is one line.
 */
export async function readFirstLine(
  body: ReadableStream<Uint8Array>,
  bytesMax: number,
  clock: Clock,
): Promise<{ readonly line: Bytes; readonly rest: ReadableStream<Uint8Array> } | Response> {
  const reader = body.getReader();
  const chunks: Uint8Array[] = [];
  let length = 0;
  while (length <= bytesMax) {
    const chunk = await nextChunk(reader, clock);
    if (chunk instanceof Response) return chunk;
    const end = chunk?.indexOf(LINE_FEED) ?? 0;
    if (chunk === undefined || end >= 0) {
      if (chunk !== undefined) chunks.push(chunk.subarray(0, end));
      return { line: joinBytes(chunks), rest: streamOf(chunk?.subarray(end + 1), reader) };
    }
    length += chunk.byteLength;
    chunks.push(chunk);
  }
  reader.cancel().catch(() => undefined);
  return tooLarge("first line of the body", bytesMax);
}

type Reader = Pick<ReadableStreamDefaultReader<Uint8Array>, "cancel"> & {
  read(): Promise<{ readonly done: boolean; readonly value?: Uint8Array | undefined }>;
};

/**
 * Returns the next chunk of the body, or undefined at its end. If reading fails, returns an error response.
 */
async function nextChunk(reader: Reader, clock: Clock): Promise<Uint8Array | undefined | Response> {
  let hasPaused = false;
  const pause = clock.timer(BODY_PAUSE_MS_MAX, () => {
    hasPaused = true;
    reader.cancel().catch(() => undefined);
  });
  try {
    const { value } = await reader.read();
    return hasPaused ? paused() : value;
  } catch {
    return endedEarly();
  } finally {
    pause.cancel();
  }
}

/** Returns a stream of `first`, followed by everything that `reader` has not read yet. */
function streamOf(first: Uint8Array | undefined, reader: Reader): ReadableStream<Uint8Array> {
  return new ReadableStream<Uint8Array>({
    start(controller) {
      if (first !== undefined && first.byteLength > 0) controller.enqueue(first);
    },
    async pull(controller) {
      const { value } = await reader.read();
      if (value === undefined) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  }, { highWaterMark: 0 });
}

function paused(): Response {
  return errorResponse(
    408,
    "timeout",
    `the client paused for ${BODY_PAUSE_MS_MAX} ms while it sent the body`,
  );
}

function endedEarly(): Response {
  return errorResponse(400, "malformed", "the body ended early");
}

function tooLarge(what: string, bytesMax: number): Response {
  return errorResponse(413, "too-large", `the ${what} is longer than ${bytesMax} bytes`);
}

/** Whether a body with this content type is sent to clients as text: `text/*` and JSON. */
export function isText(contentType: string): boolean {
  return /^\s*(text\/|application\/(json|[^;\s]+\+json)\s*(;|$))/i.test(contentType);
}

// --- Values ---

/**
 * Parses a JSON object. Error messages use `what` as the name of the object. @throws FlotillaError
 * `malformed`
 */
export function parseJson(
  text: string,
  what = "the body",
  reviver?: Reviver,
): Readonly<Record<string, unknown>> {
  const value = parseJsonValue(text, what, reviver);
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return value as Record<string, unknown>;
  }
  throw new FlotillaError("malformed", `${what} must be a JSON object, not ${shown(text)}`);
}

type Reviver = (key: string, value: unknown, context?: { readonly source?: string }) => unknown;

/** Like `parseJson()`, for any JSON value. */
export function parseJsonValue(text: string, what: string, reviver?: Reviver): unknown {
  try {
    return JSON.parse(text, reviver);
  } catch (cause) {
    throw new FlotillaError("malformed", `${what} is not JSON: ${jsonFault(text)}`, { cause });
  }
}

/** Returns `value` if it is a connectionId. Throws `malformed` for anything else. */
export function requireConnectionId(value: unknown): string {
  if (isConnectionId(value)) return value;
  throw new FlotillaError("malformed", `a connectionId must be ${CONNECTION_ID_RULE}, not ${shown(value)}`);
}

/** Validates `connectionIds` and removes duplicates. @throws FlotillaError `malformed` */
export function connectionIdsOf({ connectionIds }: Readonly<Record<string, unknown>>): string[] {
  if (!Array.isArray(connectionIds)) {
    throw new FlotillaError("malformed", `connectionIds must be a list, not ${shown(connectionIds)}`);
  }
  if (connectionIds.length > CONNECTION_IDS_MAX) {
    throw new FlotillaError(
      "malformed",
      `connectionIds may have at most ${CONNECTION_IDS_MAX} ids, not ${connectionIds.length}`,
    );
  }
  return [...new Set(connectionIds.map(requireConnectionId))];
}

/**
 * Parses the parameter `name`.
 * @throws FlotillaError `malformed` unless it is a whole number from `min` to `max`
 */
export function wholeNumber(
  name: string,
  text: string,
  min = 0,
  max: number = Number.MAX_SAFE_INTEGER,
): number {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : NaN;
  if (value >= min && value <= max) return value;
  throw new FlotillaError(
    "malformed",
    `${name} must be a whole number from ${min} to ${max}, not ${shown(text)}`,
  );
}
