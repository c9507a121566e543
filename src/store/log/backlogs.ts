/**
 * What a store does for consumers: see ../consumer/README.md. Calls fail as in store.ts, and also work during a restore.
 *
 * A store has one _lease table_, and one or more _shards_. Each shard has a _backlog_ for each enrolled consumer, and
 * the _presence records_ of its channels and users. A write that appends to a channel's history, or deletes from it,
 * adds the events to the backlogs of the channel's shard in the same atomic step. A backlog drops its oldest events to
 * stay within its terms.
 */
import { bucketOf } from "./buckets.ts";

/** A `post` under this name tells the watchers of this name. */
export const LEASE_TABLE = "/consumers";
/** The name for all other writes that belong to no channel and no user. */
export const QUIETLY = "/consumers/quietly";
const EVENTS_PREFIX = "/consumers/events/";
/** What a backlog counts for an event besides its bytes. */
export const EVENT_BYTES = 48;

/** The watchers of this name are told at least when an empty backlog of the shard gets an event. */
export function eventsName(shard: number): string {
  return EVENTS_PREFIX + shard;
}

/** The reverse of `eventsName()`. Undefined for any other name. */
export function watchedShard(name: string): number | undefined {
  return name.startsWith(EVENTS_PREFIX) ? Number(name.slice(EVENTS_PREFIX.length)) : undefined;
}

export function shardOf(logName: string, shards: number): number {
  return bucketOf(logName) % shards;
}

/** Replaces a note in the lease table if it still is `expected`. An empty text stands for no note. */
export interface NoteChange {
  readonly key: string;
  readonly expected: string;
  readonly value: string;
}

interface OfBacklog {
  readonly shard: number;
  readonly consumer: string;
}

/** A _cursor_ is a position in a backlog. One that the backlog may not have given out is ignored. */
export type BacklogWrite =
  /** Each note changes or stays on its own. */
  | { readonly kind: "post"; readonly notes: readonly NoteChange[] }
  /**
   * Gives a consumer these terms in all shards. It gets an arrival for each presence record that only the new terms
   * cover. Empty terms delete its backlogs. The presence records go with the last consumer.
   */
  | { readonly kind: "enrol"; readonly consumer: string; readonly terms: string }
  /**
   * Adds events, under the name `homeOf()` them. An arrival adds a presence record of `holder`, and is recorded only if
   * it is the first. A departure withdraws that presence record, and is recorded only if it was the last. The outcome
   * is `done` or `full`.
   */
  | { readonly kind: "tell"; readonly holder: string; readonly entries: readonly Uint8Array[] }
  /** Withdraws some presence records of a holder. The outcome is `done` if none is left, and otherwise `gap`. */
  | { readonly kind: "sweep"; readonly shard: number; readonly holder: string }
  /** Deletes the events up to a cursor. They do not count as dropped. */
  | OfBacklog & { readonly kind: "ack"; readonly cursor: string }
  /** Drops some of the oldest events while the backlog is larger. */
  | OfBacklog & { readonly kind: "shed"; readonly bytesMax: number }
  /** Erases single events. The outcome is `done`, or `gap` if a cursor was ignored. */
  | OfBacklog & { readonly kind: "redact"; readonly cursors: readonly string[] };

const WRITE_KINDS: ReadonlySet<string> = new Set(["post", "enrol", "tell", "sweep", "ack", "shed", "redact"]);

export function isBacklogWrite(write: { readonly kind: string }): write is BacklogWrite {
  return write.kind !== "append" && WRITE_KINDS.has(write.kind);
}

export interface LeaseTable {
  /** Changes whenever the lease table may have lost writes, if it can do so while its nodes run. */
  readonly generation?: number;
  readonly shards: number;
  readonly notes: readonly { readonly key: string; readonly value: string }[];
}

export interface PendingQuery extends OfBacklog {
  /** Skips the events up to this cursor. May be empty. */
  readonly after: string;
  readonly limit: number;
  /** One event is read even if it is longer. */
  readonly bytesMax: number;
}

export interface StoredEvent {
  readonly id: string;
  /** The position after the event. */
  readonly cursor: string;
  readonly time: number;
  /** See events.ts. Must not be modified. */
  readonly bytes: Uint8Array;
}

export interface Pending {
  /** Empty if the consumer is not enrolled. */
  readonly terms: string;
  /** How many events were dropped just before `start`. */
  readonly dropped: number;
  readonly start: string;
  readonly events: readonly StoredEvent[];
  /** Where the next query continues. Equals `start` only if no event follows. */
  readonly end: string;
}

export interface BacklogSize {
  readonly consumer: string;
  readonly terms: string;
  readonly events: number;
  readonly bytes: number;
  /** The time of the oldest event; 0 if there is none. */
  readonly oldestAt: number;
  readonly dropped: number;
}

export interface CensusQuery {
  readonly shard: number;
  readonly withHolders: boolean;
}

export interface Census {
  /** As in `Slice`. */
  readonly generation: number;
  readonly backlogs: readonly BacklogSize[];
  /** Those that have presence records. */
  readonly holders: readonly string[];
}

/** The results include every write that was acknowledged before the call. */
export interface BacklogViews {
  /** Unless it `isFresh`, the lease table only includes what `watch` has reported, and needs no leader. */
  leaseTable(isFresh: boolean): Promise<LeaseTable>;
  pending(query: PendingQuery): Promise<Pending>;
  census(query: CensusQuery): Promise<Census>;
}

export const NOT_ENROLLED: Pending = { terms: "", dropped: 0, start: "", events: [], end: "" };
