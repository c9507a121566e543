/** The names of the keys and channels in Redis. They are part of the stored format. */
import { utf8 } from "../../lib/bytes.ts";

/** Logs are spread over this many buckets. All keys of a bucket are in one hash slot. */
export const BUCKETS = 256;

/** Returns the bucket of a log, from the FNV-1a hash of its name. */
export function bucketOf(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of utf8(name)) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash ^ hash >>> 16) & (BUCKETS - 1);
}

/** Returns how the keys of a bucket begin. Only the first braces of a key count, so a log's name may have more. */
export function bucketPrefix(clusterName: string, bucket: number): string {
  return `flotilla:${encodeURIComponent(clusterName.toWellFormed())}:logs:{${bucket}}:`;
}

/** Returns the keys of a bucket, in the order in which the script expects them. */
export function bucketKeys(prefix: string, storeId: string): string[] {
  return [`${prefix}fence:${storeId}`, `${prefix}names`, `${prefix}expiries`, `${prefix}stops`];
}

/** Returns the keys of a log, in the order in which the script expects them. */
export function logKeys(prefix: string, name: string): string[] {
  return [
    channelOf(prefix, name),
    ...["entries", "producers", "recency", "dropped"].map((kind) => `${prefix}${kind}:${name}`),
  ];
}

/** Returns the channel that announces the changes of a log. It has the name of the log's first key. */
export function channelOf(prefix: string, name: string): string {
  return `${prefix}head:${name}`;
}
