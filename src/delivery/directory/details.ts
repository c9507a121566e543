/**
 * Checks and encodes the details of a connection. Nodes exchange the details as the CBOR array `[endpoint,
 * remoteAddress, connectedAt, userId, ownId, tags]`.
 */
import type { Bytes } from "../../lib/bytes.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import { CONNECTION_ID_BYTES_MAX } from "../../lib/limits.ts";
import { problemOfTags, TAGS_CHARS_MAX } from "../../lib/tags.ts";
import { ENDPOINT_CHARS_MAX, REMOTE_ADDRESS_CHARS_MAX } from "./options.ts";

/**
 * The maximum size of encoded connection details: up to 3 bytes per character, plus up to 6 bytes of overhead
 * per tag.
 */
export const DETAILS_BYTES_MAX: number = 9 *
  (ENDPOINT_CHARS_MAX + REMOTE_ADDRESS_CHARS_MAX + CONNECTION_ID_BYTES_MAX + TAGS_CHARS_MAX);

/** Throws `invalid-option` if peers would reject the details as malformed. */
export function checkDetails(connectionId: string, details: ConnectionDetails): void {
  const problem = problemOf(fieldsOf(details));
  if (problem === undefined) return;
  throw new FlotillaError("invalid-option", `cannot register connection ${shown(connectionId)}: ${problem}`);
}

/** Returns the approximate length of a connection's details, in characters. */
export function charsOf({ endpoint, remoteAddress, tags }: ConnectionDetails): number {
  let chars = endpoint.length + (remoteAddress?.length ?? 0);
  for (const name in tags) chars += name.length + (tags[name]?.length ?? 0);
  return chars;
}

export function encodeDetails(details: ConnectionDetails): Bytes {
  return encodeCbor(fieldsOf(details));
}

/** Decodes the details of one connection. Throws `malformed` if `bytes` are anything else. */
export function decodeDetails(bytes: Uint8Array): ConnectionDetails {
  let fields: unknown;
  try {
    fields = decodeCbor(bytes);
  } catch (cause) {
    throw new FlotillaError("malformed", "cannot read a connection's details: they are not CBOR", { cause });
  }
  const problem = problemOf(fields);
  if (problem !== undefined) {
    throw new FlotillaError("malformed", `cannot read a connection's details: ${problem}`);
  }
  const [endpoint, remoteAddress, connectedAt, userId, ownId, tags] = fields as Fields;
  return { endpoint, remoteAddress, connectedAt, userId, ownId, tags };
}

type Fields = readonly [
  endpoint: string,
  remoteAddress: string | null,
  connectedAt: number,
  userId: string | null,
  ownId: boolean,
  tags: Readonly<Record<string, string>>,
];

function fieldsOf({ endpoint, remoteAddress, connectedAt, userId, ownId, tags }: ConnectionDetails): Fields {
  return [endpoint, remoteAddress, connectedAt, userId, ownId, tags];
}

/** Returns why `fields` are invalid, or undefined if they are valid. */
function problemOf(fields: unknown): string | undefined {
  if (!Array.isArray(fields) || fields.length !== 6) return "they are not six fields";
  const [endpoint, remoteAddress, connectedAt, userId, ownId, tags] = fields as readonly unknown[];
  if (typeof endpoint !== "string" || endpoint.length > ENDPOINT_CHARS_MAX) {
    return `endpoint must be a string of at most ${ENDPOINT_CHARS_MAX} characters`;
  }
  if (
    remoteAddress !== null &&
    (typeof remoteAddress !== "string" || remoteAddress.length > REMOTE_ADDRESS_CHARS_MAX)
  ) return `remoteAddress must be null or a string of at most ${REMOTE_ADDRESS_CHARS_MAX} characters`;
  if (typeof connectedAt !== "number" || !Number.isFinite(connectedAt)) {
    return "connectedAt must be a number of milliseconds";
  }
  if (userId !== null && !isConnectionId(userId)) return `userId must be null or ${CONNECTION_ID_RULE}`;
  if (typeof ownId !== "boolean") return "ownId must be true or false";
  return problemOfTags(tags);
}
