import { fromUtf8, utf8 } from "../bytes.ts";

/**
 * Shortens `text` to at most `bytesMax` bytes of UTF-8 without splitting a character. Lone surrogates become
 * U+FFFD.
 */
export function cutText(text: string, bytesMax: number): string {
  const bytes = utf8(text.slice(0, bytesMax));
  let end = bytesMax;
  // All bytes of a character except the first have the form 10xxxxxx.
  while ((bytes[end] ?? 0) >> 6 === 2) end--;
  return fromUtf8(bytes.subarray(0, end));
}
