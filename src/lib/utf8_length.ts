import { utf8 } from "./bytes.ts";

/** Deno, Bun and Node have `Buffer`. Browsers and most other runtimes do not. */
const { Buffer: buffer } = globalThis as { readonly Buffer?: { byteLength(text: string): number } };

/**
 * Returns how many bytes `TextEncoder` would write for `text`. A lone surrogate counts as U+FFFD: 3 bytes.
 * Uses native functions, because a loop in JavaScript is much slower for long strings.
 */
export function utf8Length(text: string): number {
  return buffer?.byteLength(text) ?? utf8(text).byteLength;
}
