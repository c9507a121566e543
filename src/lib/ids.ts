/** Checks nodeIds and connectionIds. */
import { utf8 } from "./bytes.ts";
import { FlotillaError, shown } from "./errors.ts";
import { CONNECTION_ID_BYTES_MAX, NODE_ID_BYTES_MAX } from "./limits.ts";

// deno-lint-ignore no-control-regex
const CONTROL_CHARACTERS = /[\u0000-\u001f\u007f-\u009f]/;

/**
 * Whether `value` is a valid nodeId: well-formed text of 1 to 128 bytes of UTF-8 without control characters.
 */
export function isNodeId(value: unknown): value is string {
  return isName(value, NODE_ID_BYTES_MAX);
}

/**
 * Describes a valid connectionId, for error messages. `.` and `..` are invalid because they cannot be used as
 * URL path segments.
 */
export const CONNECTION_ID_RULE: string =
  `1 to ${CONNECTION_ID_BYTES_MAX} bytes of well-formed text without control characters, other than . and ..`;

/** Whether `value` is a valid connectionId: see `CONNECTION_ID_RULE`. */
export function isConnectionId(value: unknown): value is string {
  return isName(value, CONNECTION_ID_BYTES_MAX) && value !== "." && value !== "..";
}

/**
 * Throws `invalid-option` unless `connectionIds` is a list. `action` completes "cannot …" in the error
 * message.
 */
export function checkConnectionIds(action: string, connectionIds: unknown): void {
  if (Array.isArray(connectionIds)) return;
  throw new FlotillaError(
    "invalid-option",
    `cannot ${action}: connectionIds must be a list such as ["alice"], not ${shown(connectionIds)}`,
  );
}

/** Whether `value` is well-formed text of 1 to `bytesMax` bytes without control characters. */
export function isName(value: unknown, bytesMax: number): value is string {
  if (typeof value !== "string" || value.length === 0 || value.length > bytesMax) return false;
  if (!value.isWellFormed() || CONTROL_CHARACTERS.test(value)) return false;
  // A UTF-16 code unit takes at most three bytes of UTF-8, so a short name always fits.
  return value.length * 3 <= bytesMax || utf8(value).byteLength <= bytesMax;
}
