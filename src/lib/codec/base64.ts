import type { Bytes } from "../bytes.ts";

/** The native base64 methods of newer runtimes. They are much faster than the code below. */
interface WithBase64 {
  toBase64?(): string;
}
interface FromBase64 {
  fromBase64?(text: string): Bytes;
}

/** How many bytes to pass to one call of `String.fromCharCode`. Engines limit the number of arguments. */
const PIECE_BYTES = 8_192;

/** Encodes `bytes` as standard base64 (RFC 4648, 4), with padding. */
export function toBase64(bytes: Bytes): string {
  const native: Bytes & WithBase64 = bytes;
  if (native.toBase64 !== undefined) return native.toBase64();
  let binary = "";
  for (let at = 0; at < bytes.byteLength; at += PIECE_BYTES) {
    binary += String.fromCharCode(...bytes.subarray(at, at + PIECE_BYTES));
  }
  return btoa(binary);
}

/** Decodes standard base64. Returns undefined when `text` is not valid base64. */
export function fromBase64(text: string): Bytes | undefined {
  const native: typeof Uint8Array & FromBase64 = Uint8Array;
  try {
    if (native.fromBase64 !== undefined) return native.fromBase64(text);
    const binary = atob(text);
    const bytes = new Uint8Array(binary.length);
    for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
    return bytes;
  } catch {
    return undefined;
  }
}
