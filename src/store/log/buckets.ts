import { slabUtf8 } from "../../lib/slab.ts";

/** In Redis, logs are spread over this many buckets. All keys of a bucket are in one hash slot. */
export const BUCKETS = 256;

/** Returns the bucket of a log, from the FNV-1a hash of its name. */
export function bucketOf(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of slabUtf8(name)) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash ^ hash >>> 16) & (BUCKETS - 1);
}
