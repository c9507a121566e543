/**
 * The contract of a log store. A store keeps named sequences of opaque entries. Each write is atomic, and the writes
 * of one store object to one log take effect in the order of the calls. Callers validate names and sizes.
 *
 * A call that fails rejects with `timeout` if a write may have taken effect, and otherwise with `no-leader`,
 * `unavailable`, `unsupported`, `backpressure`, `storage-failed` or `not-running`. No call waits for ever.
 */
import type { Unsubscribe } from "../../lib/events.ts";
import type { BacklogWrite } from "./backlogs.ts";

/** How many producers a log remembers. It forgets the one that has not written for the longest time. */
export const PRODUCERS_MAX = 2_048;
/** A producer that names `previous` may be forgotten after this many milliseconds without a write. */
export const PASSING_PRODUCER_MS = 300_000;
/** How long a history remembers the `once` of an append, in milliseconds, and how many of them at most. */
export const ONCE_MS = 300_000;
export const ONCE_MAX = 10_000;
/** How long a request to stop waits for its log to be created, in milliseconds. */
export const EARLY_STOP_MS = 600_000;
/** About so many of these requests wait at most. A further one replaces the oldest. */
export const EARLY_STOPS_MAX = 4_096;
/**
 * What a history drops _lingers_ for its live readers: for about this many milliseconds, and up to about this many bytes.
 * A store may share the bytes among its histories.
 */
export const LINGER_MS = 5_000;
export const LINGER_BYTES_MAX = 16_777_216;

/** Which entries a log keeps. It drops its oldest entries to stay within all given limits, but never drops the newest for `bytes`. */
export interface Retention {
  /** The maximum number of entries. */
  readonly entries?: number | undefined;
  /** The maximum size of all entries, in bytes. */
  readonly bytes?: number | undefined;
  /** The maximum age of an entry, in milliseconds. */
  readonly ageMs?: number | undefined;
}

export interface LogSettings {
  readonly contentType: string;
  /** The log is deleted when nobody has written to it or touched it for this many milliseconds. */
  readonly ttlMs?: number | undefined;
  /** The log is deleted at this time, in milliseconds since the Unix epoch. */
  readonly expiresAt?: number | undefined;
  /** An open log fails when it has got no entry for this many milliseconds since its creation or its last entry. */
  readonly idleMs?: number | undefined;
  readonly retain?: Retention | undefined;
}

export interface LogInfo extends LogSettings {
  readonly state: "open" | "closed" | "failed";
  /** Why the log has failed. Null in the other states. */
  readonly failure: string | null;
  /** The position before the oldest entry that is kept. */
  readonly firstOffset: string;
  /** The position after the newest entry. Equals `firstOffset` if no entry is kept. */
  readonly lastOffset: string;
  /** How many entries are kept, and their size in bytes. */
  readonly entries: number;
  readonly bytes: number;
  /** In milliseconds since the Unix epoch. */
  readonly createdAt: number;
}

/** The `failure` of a log whose `holdMs` has passed. */
export const PRODUCER_LOST = "the node of its producer has stopped or was cut off";
/** The `failure` of a log whose `idleMs` has passed. */
export const PRODUCER_IDLE = "nothing was appended within its idleMs";

/** Identifies an append, so that the store can recognize a repetition. */
export interface ProducerMark {
  readonly id: string;
  readonly epoch: number;
  readonly sequence: number;
  /**
   * The append is refused as a `gap` unless the producer's latest sequence in this epoch is at least this number. A
   * producer or epoch that the log does not know counts as -1. Default: `sequence` - 1.
   */
  readonly previous?: number | undefined;
  /** Any 32-bit number that stands for the content. The store only remembers it. */
  readonly checksum: number;
}

/** Closes a log after the entries of the same write. A `failure` of null closes it in good order. */
export interface Closing {
  readonly failure: string | null;
}

/** Creates a log with its first entries. If the log exists, changes nothing, and the outcome is `exists`. */
export interface Create {
  readonly kind: "create";
  readonly settings: LogSettings;
  readonly entries: readonly Uint8Array[];
  readonly close?: Closing | undefined;
  /** As in `Append`. */
  readonly makesRoom?: boolean | undefined;
}

/**
 * Appends all entries or none. The first of these checks that fails gives the outcome:
 * 1. `not-found`: there is no log, and no `settings`.
 * 2. `fenced`: the log knows the producer with a higher epoch.
 * 3. `duplicate`: the log knows the producer with this epoch, and with this or a higher sequence.
 * 4. `closed`: the log is closed or has failed.
 * 5. `wrong-type`: see `mediaType`.
 * 6. `gap`: see `ProducerMark.previous`.
 * 7. `held`: see `holdMs`.
 * 8. `out-of-order`: see `version`.
 * 9. `full`: the store has no room, even if a log with `retain` drops all its earlier entries, and larger histories theirs.
 *
 * A refused append changes nothing, and creates no log. One that is done counts as a write for `ttlMs`, even without entries.
 */
export interface Append {
  readonly kind: "append";
  readonly entries: readonly Uint8Array[];
  /** If given, a missing log is created with these settings. */
  readonly settings?: LogSettings | undefined;
  /**
   * Whether `settings` also replace those of an existing log. Together with `mediaType`, the embedded store ignores this
   * while a node lacks the capability `TRIM`.
   */
  readonly replacesSettings?: boolean | undefined;
  /** Must equal `mediaTypeOf()` of the log's content type before this append. */
  readonly mediaType?: string | undefined;
  readonly producer?: ProducerMark | undefined;
  /**
   * Only for a history. If that remembers the key, the outcome is `duplicate` before all other checks, and `producer` has
   * the checksum and the offset of the earlier append.
   */
  readonly once?: { readonly key: string; readonly checksum: number } | undefined;
  /** Must sort after the `version` of all earlier appends to the log. Latin-1 text, compared by code points. */
  readonly version?: string | undefined;
  /**
   * From now on, the open log fails if no append with `holdMs` follows within this many milliseconds. A store gives
   * the full time again after it was out of service. With a `producer.previous` of -1, the append claims the log, and
   * is refused if that has a `holdMs` already and does not know the producer.
   */
  readonly holdMs?: number | undefined;
  /** Whether a client has published the entries. A store may make room early for a flood of these. */
  readonly isFromClient?: boolean | undefined;
  /** Whether a full store must take the write, because it is part of erasing. See `writeToErase()`. */
  readonly makesRoom?: boolean | undefined;
  readonly close?: Closing | undefined;
}

/**
 * Replaces the messages at `offsets` of a history with tombstones, and appends a notice if there were any: see
 * deletions.ts. Even without offsets, the store then removes all traces of what the history has dropped.
 */
export interface Erase {
  readonly kind: "erase";
  readonly offsets: readonly string[];
}

/** A history that was cleared, and has no `ttlMs`, gets this one until its next message: 30 days. */
export const CLEARED_MS = 2_592_000_000;

/** Their outcome is `done` or `not-found`. A full store accepts them. */
export type Edit =
  | Erase
  /** Drops all entries of a history, and appends a notice. */
  | { readonly kind: "clear" }
  /**
   * Drops the entries whose offset sorts at or before `offset`, which may be all. Not for a history. Does not count as a
   * write for `ttlMs`. Rejects with `unsupported` while a node lacks the capability `TRIM`.
   */
  | { readonly kind: "trim"; readonly offset: string }
  /** Replaces the settings of a log, and applies them. Does not count as a write for `ttlMs`. */
  | { readonly kind: "configure"; readonly settings: LogSettings };

export type Write =
  | Create
  | Append
  | Edit
  | BacklogWrite
  /** Gives a log its full `ttlMs` again. The outcome is `done` or `not-found`. */
  | { readonly kind: "touch" }
  /** Sets `Slice.isStopRequested` until the log is deleted, even before it exists. The outcome is `done` or `full`. */
  | { readonly kind: "stop" }
  /** The outcome is `done` or `not-found`. */
  | { readonly kind: "delete" };

export const OUTCOMES = [
  "done",
  "exists",
  "not-found",
  "fenced",
  "duplicate",
  "closed",
  "wrong-type",
  "gap",
  "out-of-order",
  "full",
  "held",
] as const;

export interface Written {
  readonly outcome: typeof OUTCOMES[number];
  /** The log's `lastOffset` after the write; "" if there is no log. */
  readonly offset: string;
  /** Whether the log is closed or has failed, after the write. */
  readonly isClosed: boolean;
  /** For `fenced`, `duplicate`, `closed` and `gap`: the producer's latest append, if the log knows one. */
  readonly producer?: LatestAppend | undefined;
  /** For `erase` and `clear`: how many messages were deleted. */
  readonly deleted?: number | undefined;
  /** For `full`: true if the limit that was met is the number of logs. */
  readonly isCrowded?: boolean | undefined;
  /** For `full`: true if the limit that was met is the memory of Redis. */
  readonly isOutOfMemory?: boolean | undefined;
}

export interface LatestAppend extends Pick<ProducerMark, "epoch" | "sequence" | "checksum"> {
  /** The log's `lastOffset` after the append. */
  readonly offset: string;
  /** The checksum of sequence 0 in the same epoch, if there was one. */
  readonly firstChecksum?: number | undefined;
}

export interface Query {
  /** `forward` reads the oldest entries after `offset`. `backward` reads the newest entries whose offset sorts before it. */
  readonly direction: "forward" | "backward";
  /** Has the form of offset.ts. Default: before the oldest entry, or beyond the newest for `backward`. */
  readonly offset?: string | undefined;
  /** The maximum number of entries. May be 0. */
  readonly limit: number;
  /** The maximum size of the entries, in bytes. One entry is read even if it is longer. */
  readonly bytesMax: number;
  /**
   * Whether the result must include every write that was acknowledged before the call, on any node. Otherwise, it
   * includes at least the writes of this store object, and those that `watch` has reported.
   */
  readonly isFresh: boolean;
  /** Whether a forward query also continues at an `offset` whose next entry lingers: see `LINGER_MS`. */
  readonly isLive?: boolean | undefined;
  /** Whether the result of a live query need only include the writes that `watch` has reported. */
  readonly mayLag?: boolean | undefined;
  /** Whether the result must wait until it is not `isCheckingLoss`. */
  readonly awaitsLossCheck?: boolean | undefined;
}

export interface StoredEntry {
  /** The position after this entry. */
  readonly offset: string;
  /** When it was appended, in milliseconds since the Unix epoch. */
  readonly time: number;
  /** Must not be modified. */
  readonly bytes: Uint8Array;
}

/** A consistent view of one log. */
export interface Slice {
  /** Undefined if the log does not exist. */
  readonly info: LogInfo | undefined;
  readonly isStopRequested: boolean;
  /** Consecutive entries, oldest first in both directions. */
  readonly entries: readonly StoredEntry[];
  /**
   * The position before `entries`; "" if there is no log. A backward query without an offset and with a `limit` of 0
   * gives `lastOffset`.
   */
  readonly start: string;
  /**
   * Whether a forward query cannot continue at its `offset`: later entries were dropped, or the offset belongs to a
   * deleted log or a lost tail, or was never given out. The slice then begins with the oldest entry whose offset sorts
   * after it. A copy that is only behind the offset catches up before it answers. Without an `offset`: whether Redis
   * has evicted the beginning of a log that has no `retain`.
   */
  readonly isCompacted: boolean;
  /** A whole number below 10^15 that is equal on all nodes, and changes whenever this log may have lost writes. */
  readonly generation: number;
  /**
   * Entries may be lost after a position with a lower era. Later entries have at least this era: see losses.ts.
   * Default: the era of `lastOffset`.
   */
  readonly eraFloor?: number;
  /** When the latest loss was, in milliseconds since the Unix epoch, if that was before the floor was raised. */
  readonly lostAt?: number | undefined;
  /** Only for a log that is no history: whether it was closed before the latest loss, or created after it. */
  readonly isIntact?: boolean | undefined;
  /** Whether the store is finding out if it has lost writes. Its watchers are told if it has. */
  readonly isCheckingLoss?: boolean | undefined;
  /** The highest `version` of the log's appends. A query that `mayLag` need not get it. */
  readonly version?: string | undefined;
  /** If the store tells: no entry is later than this time, in milliseconds since the Unix epoch. */
  readonly appendedAt?: number | undefined;
  /** The store's time is `Clock.now()` plus this. A store without a clock of its own uses that of each writing node. */
  readonly clockShiftMs?: number | undefined;
}

/** A time lies between these two, which are in milliseconds since the Unix epoch. */
export interface TimeBounds {
  /** By how many ms the store's time is ahead of what most clocks say, if that is known. */
  readonly aheadMs?: number;
  readonly earliest: number;
  readonly latest: number;
}

export interface ListQuery {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
}

export interface LogStore {
  /** Does not wait for a server or a leader. Rejects only if the configuration cannot work. */
  start(): Promise<void>;
  /** Rejects the pending and all later calls. Idempotent. */
  stop(): Promise<void>;
  /** The caller must not modify the entries afterwards. */
  write(name: string, write: Write): Promise<Written>;
  read(name: string, query: Query): Promise<Slice>;
  /** For a query that `mayLag`: returns what `read()` would, if this node has that at hand. Never throws. */
  peek?(name: string, query: Query): Slice | undefined;
  /**
   * Estimates the store's time for a log, which is the same on all nodes. It counts on while the store is away. Undefined
   * until the store has told it.
   */
  timeOf?(name: string): TimeBounds | undefined;
  /**
   * Resolves with the first `limit` names that begin with `prefix` and sort after `after`, in order. Leaves out the
   * names that begin with a slash, which hold the history of channels and users, and those of internal logs unless
   * `prefix` is internal, too.
   */
  list(query: ListQuery): Promise<string[]>;
  /**
   * Calls `changed` some time after each change that a reader could see: entries, creation, closing, failure, a
   * request to stop, deletion and expiry. This includes every change after this call, so read after it. Calls may be
   * merged or needless. `changed` must not throw, and is never called during `watch()` itself.
   */
  watch(name: string, changed: () => void): Unsubscribe;
}

/** Whether a log holds the history of a channel or a user. */
export function isHistory(name: string): boolean {
  return name.startsWith("/");
}

/**
 * The `version` of a history begins with a time of the store, in twelve hexadecimal digits. Returns that, or 0 for "".
 */
export function timeOfVersion(version: string): number {
  return Number.parseInt(version.slice(0, 12), 16) || 0;
}

export const INTERNAL_PREFIX = "./";

/** Whether a log belongs to a part of the library. No application can name it. The rest of the name is any text. */
export function isInternal(name: string): boolean {
  return name.startsWith(INTERNAL_PREFIX);
}

/** Returns a content type without its parameters, in lower case. */
export function mediaTypeOf(contentType: string): string {
  return (contentType.split(";", 1)[0] as string).trim().toLowerCase();
}
