/** The names of the keys and channels in Redis. They are part of the stored format. */
export { bucketOf, BUCKETS } from "../../log/buckets.ts";

/** A stored entry begins with its time, in this many bytes. */
export const TIME_BYTES = 6;

/** The keys of a bucket that ../../log/backlogs.ts needs, without its prefix. */
export const BACKLOGS_KEY = "backlogs";
export const PRESENCE_KEY = "claims";

/** Exists once the index of a bucket has all its histories. The number is the version of the format. */
export const INDEXED_KEY = "indexed:1";

/** The number is the version of the format. */
const BOUNDARIES_KEY = "boundaries:1";

/** Returns the key of a history's `once` keys, without the bucket's prefix. The number is the version of the format. */
export function onceKey(name: string): string {
  return `once:1:${name}`;
}

export function clusterPrefix(clusterName: string): string {
  return `flotilla:${encodeURIComponent(clusterName.toWellFormed())}:`;
}

/** Returns how the keys of a bucket begin. Only the first braces of a key count, so a log's name may have more. */
export function bucketPrefix(clusterName: string, bucket: number): string {
  return `${clusterPrefix(clusterName)}logs:{${bucket}}:`;
}

/** The keys of a bucket. */
export type BucketKeys = Readonly<
  Record<
    "stamp" | "names" | "expiries" | "stops" | "histories" | "restore" | "boundaries" | "backlogs",
    string
  >
>;

export function bucketKeys(prefix: string): BucketKeys {
  return {
    stamp: `${prefix}stamp`,
    names: `${prefix}names`,
    expiries: `${prefix}expiries`,
    stops: `${prefix}stops`,
    histories: `${prefix}histories`,
    restore: `${prefix}restore`,
    boundaries: prefix + BOUNDARIES_KEY,
    backlogs: prefix + BACKLOGS_KEY,
  };
}

/** Returns the keys of a log, in the order in which the script expects them. */
export function logKeys(prefix: string, name: string): string[] {
  return [
    channelOf(prefix, name),
    `${prefix}entries:${name}`,
    `${prefix}producers:${name}`,
    `${prefix}recency:${name}`,
    `${prefix}dropped:${name}`,
  ];
}

/** Returns the key into which the entries of a log are copied, to leave erased ones behind. */
export function spareKey(prefix: string, name: string): string {
  return `${prefix}spare:${name}`;
}

/** Returns the pattern for `SCAN` that matches the heads of all histories. */
export function historyPattern(clusterName: string): string {
  return channelOf(bucketPrefix(clusterName, 0).replaceAll("*", "\\*").replace("{0}", "{*}"), "/*");
}

/** Returns the channel that announces the changes of a log. It has the name of the log's first key. */
export function channelOf(prefix: string, name: string): string {
  return `${prefix}head:${name}`;
}
