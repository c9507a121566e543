/**
 * Short arrays that share one buffer, since a buffer for each would take ten times as long. Such an array keeps its
 * whole slab in memory, so pass it through `compactBytes()` before it waits in a queue.
 */
import { type Bytes, utf8 } from "./bytes.ts";

const SLAB_BYTES = 65_536;
const SLICE_BYTES_MAX = 4_096;

const encoder = new TextEncoder();
let slab = new ArrayBuffer(0);
let used = 0;

/** Returns a new array of zeros. */
export function allocate(length: number): Bytes {
  if (length > SLICE_BYTES_MAX) return new Uint8Array(length);
  const bytes = free(length);
  used += length;
  return bytes;
}

export function slabUtf8(data: string): Bytes {
  if (data.length > SLICE_BYTES_MAX) return utf8(data);
  const { written } = encoder.encodeInto(data, free(data.length * 3)), bytes = free(written);
  used += written;
  return bytes;
}

export function slabJoin(head: Uint8Array, rest: Uint8Array): Bytes {
  const joined = allocate(head.byteLength + rest.byteLength);
  joined.set(head);
  joined.set(rest, head.byteLength);
  return joined;
}

/** Returns the next `length` bytes of the slab without taking them. */
function free(length: number): Bytes {
  if (used + length > slab.byteLength) {
    slab = new ArrayBuffer(SLAB_BYTES);
    used = 0;
  }
  return new Uint8Array(slab, used, length);
}
