import { utf8 } from "../bytes.ts";

/** Deno, Bun and Node have `Buffer`. Browsers and most other runtimes do not. */
const { Buffer: buffer } = globalThis as { readonly Buffer?: { byteLength(text: string): number } };

/**
 * Returns how many bytes `TextEncoder` would write for `text`. A lone surrogate counts as U+FFFD: 3 bytes.
 * Uses native functions, because a loop in JavaScript is much slower for long strings.
 */
export function utf8Length(text: string): number {
  return buffer?.byteLength(text) ?? utf8(text).byteLength;
}

/**
 * Whether `text` has to be measured to tell if it has more than `bytesMax` bytes. Measuring takes time, and a
 * UTF-16 unit has at most three bytes in UTF-8.
 */
export function mayBeLonger(text: string, bytesMax: number): boolean {
  return text.length * 3 > bytesMax;
}

/** Whether `data` has more than `bytesMax` bytes. Strings are measured in UTF-8. */
export function isLonger(data: string | Uint8Array, bytesMax: number): boolean {
  if (data.length > bytesMax) return true;
  return typeof data === "string" && mayBeLonger(data, bytesMax) && utf8Length(data) > bytesMax;
}
