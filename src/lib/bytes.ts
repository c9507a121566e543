/** A byte array whose buffer is not a SharedArrayBuffer. */
export type Bytes = Uint8Array<ArrayBuffer>;

// Both are created on first use, so that the SDK can be imported where they are missing or polyfilled later.
let encoder: TextEncoder | undefined;
let strictDecoder: Pick<TextDecoder, "decode"> | undefined;

/** Up to this length, `utf8()` copies ASCII by itself. A call of `TextEncoder` costs more, most of all on Deno. */
const SHORT_TEXT_LENGTH = 64;

export function utf8(text: string): Bytes {
  return asciiOf(text) ?? (encoder ??= new TextEncoder()).encode(text);
}

/** Returns undefined unless `text` is short and ASCII. */
function asciiOf(text: string): Bytes | undefined {
  // The SDK encodes some of an application's values before it checks them.
  if (typeof text !== "string" || text.length > SHORT_TEXT_LENGTH) return undefined;
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > 0x7f) return undefined;
    bytes[at] = code;
  }
  return bytes;
}

/** Caches the latest result of `sharedUtf8()`. A microtask clears the cache. */
let latest: { readonly text: string; readonly bytes: Bytes } | undefined;

/** Encodes a text once for all sockets that get it in a row. Do not modify the result. */
export function sharedUtf8(text: string): Bytes {
  if (latest === undefined) queueMicrotask(() => void (latest = undefined));
  if (latest?.text !== text) latest = { text, bytes: utf8(text) };
  return latest.bytes;
}

/** Decodes UTF-8. Throws when `bytes` are not valid UTF-8. */
export function fromUtf8(bytes: Uint8Array): string {
  return (strictDecoder ??= newStrictDecoder()).decode(bytes);
}

function newStrictDecoder(): Pick<TextDecoder, "decode"> {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  } catch {
    // React Native may have no `TextDecoder`, and its polyfills refuse `fatal`. This is slower, but as strict.
    return { decode: (bytes: Uint8Array) => decodeURIComponent(hex(bytes).replace(/../g, "%$&")) };
  }
}

export function concatBytes(...parts: readonly Uint8Array[]): Bytes {
  return joinBytes(parts);
}

/** Like `concatBytes`, for lists of any length. (Engines limit how many arguments `concatBytes` can take.) */
export function joinBytes(parts: readonly Uint8Array[]): Bytes {
  let length = 0;
  for (const part of parts) length += part.byteLength;
  const out = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    out.set(part, at);
    at += part.byteLength;
  }
  return out;
}

/**
 * `ownBytes` always copies arrays up to this length. On Bun, reading the property `buffer` of a small array
 * allocates a buffer, which costs more than the copy.
 */
const COPIED_BYTES_MAX = 4_096;

/**
 * Returns a plain Uint8Array whose buffer holds only these bytes. Reuses the buffer of `bytes` if `bytes` is
 * large and covers all of it, and copies otherwise.
 */
export function ownBytes(bytes: Uint8Array<ArrayBuffer>): Bytes {
  if (bytes.byteLength <= COPIED_BYTES_MAX) return new Uint8Array(bytes);
  const { buffer } = bytes;
  return bytes.byteLength === buffer.byteLength ? new Uint8Array(buffer) : new Uint8Array(bytes);
}

/**
 * Returns a copy if `bytes` covers less than half of its buffer, and otherwise `bytes` itself. Use it before
 * queuing received data, because even a short view keeps its whole packet in memory.
 */
export function compactBytes(bytes: Bytes): Bytes {
  return bytes.byteLength * 2 < bytes.buffer.byteLength ? new Uint8Array(bytes) : bytes;
}

/** Returns `data`, or a copy if its `byteOffset` is no multiple of 8. An application can view the result as any typed array. */
export function aligned<Data extends string | Bytes>(data: Data): Data | Bytes {
  return typeof data === "string" || data.byteOffset % 8 === 0 ? data : new Uint8Array(data);
}

/**
 * Frees a long array that has its buffer to itself, which nobody may use afterwards. V8 would let such buffers pile up
 * until they cause a full garbage collection.
 */
export function discard(bytes: Bytes): void {
  if (bytes.byteLength > COPIED_BYTES_MAX && bytes.byteLength === bytes.buffer.byteLength) {
    bytes.buffer.transfer?.(0);
  }
}

/** Like `instanceof Uint8Array`, but also true for an array from another realm, such as an iframe. */
export function isBytes(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array || (ArrayBuffer.isView(value) && hasTag(value, "Uint8Array"));
}

/** Like `instanceof ArrayBuffer`, but also true for a buffer from another realm. */
export function isArrayBuffer(value: unknown): value is ArrayBuffer {
  return value instanceof ArrayBuffer || hasTag(value, "ArrayBuffer");
}

function hasTag(value: unknown, tag: string): boolean {
  return Object.prototype.toString.call(value) === `[object ${tag}]`;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const HEX: string[] = [];

/** Returns `bytes` in lower-case hexadecimal. */
export function hex(bytes: Uint8Array): string {
  let out = "";
  for (const byte of bytes) out += HEX[byte] ??= byte.toString(16).padStart(2, "0");
  return out;
}

/**
 * Returns whether two arrays have the same content. Takes constant time, so the time does not reveal where
 * they differ.
 */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.byteLength !== b.byteLength) return false;
  let difference = 0;
  for (let index = 0; index < a.byteLength; index++) {
    difference |= (a[index] as number) ^ (b[index] as number);
  }
  return difference === 0;
}

// Use these functions instead of a DataView for bytes that are read or written often. On Bun, a DataView of a
// small array also allocates a buffer.

/** Writes a big-endian 32-bit unsigned integer. */
export function setUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** Reads a big-endian 32-bit unsigned integer. Does not check bounds. */
export function getUint32(bytes: Uint8Array, at: number): number {
  const low = (bytes[at + 1] as number) << 16 | (bytes[at + 2] as number) << 8 | (bytes[at + 3] as number);
  return (bytes[at] as number) * 16_777_216 + low;
}

/** Writes a big-endian 48-bit unsigned integer. */
export function setUint48(bytes: Uint8Array, at: number, value: number): void {
  const high = Math.floor(value / 4_294_967_296);
  bytes[at] = high >>> 8;
  bytes[at + 1] = high;
  setUint32(bytes, at + 2, value);
}

/** Reads a big-endian 48-bit unsigned integer. Does not check bounds. */
export function getUint48(bytes: Uint8Array, at: number): number {
  const high = (bytes[at] as number) * 256 + (bytes[at + 1] as number);
  return high * 4_294_967_296 + getUint32(bytes, at + 2);
}

/** Decodes hexadecimal text written by `hex`. */
export function unhex(text: string): Bytes {
  const bytes = new Uint8Array(text.length >> 1);
  for (let index = 0; index < bytes.length; index++) {
    bytes[index] = parseInt(text.slice(2 * index, 2 * index + 2), 16);
  }
  return bytes;
}
