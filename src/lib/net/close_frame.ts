import { cutText } from "../codec/cut_text.ts";
import { CLOSE_REASON_BYTES_MAX } from "../limits.ts";

/** Shortens `reason` to the 123 bytes of UTF-8 that fit into a close frame, without splitting a character. */
export function cutReason(reason: string): string {
  return cutText(reason, CLOSE_REASON_BYTES_MAX);
}

/**
 * Returns `code` if every runtime's server can send it (1000–1003, 1007–1013 and 3000–4999), and 4000
 * otherwise. RFC 6455, 7.4.1 forbids sending 1004, 1005, 1006 and 1015.
 */
export function sendableCode(code: number): number {
  const standard = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1013);
  return Number.isInteger(code) && (standard || (code >= 3000 && code <= 4999)) ? code : 4000;
}
