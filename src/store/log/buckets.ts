import { slabUtf8 } from "../../lib/slab.ts";

/** In Redis, logs are spread over this many buckets. All keys of a bucket are in one hash slot. */
export const BUCKETS = 256;

/** Returns the bucket of a log. */
export function bucketOf(name: string): number {
  return hashOf(name) & (BUCKETS - 1);
}

/** FNV-1a, with its upper half folded into the lower one. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (const byte of slabUtf8(text)) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash ^ hash >>> 16;
}
