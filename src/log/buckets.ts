import { utf8 } from "../lib/bytes.ts";

/** In Redis, logs are spread over this many buckets. All keys of a bucket are in one hash slot. */
export const BUCKETS = 256;

/** Returns the bucket of a log, from the FNV-1a hash of its name. */
export function bucketOf(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of utf8(name)) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash ^ hash >>> 16) & (BUCKETS - 1);
}
