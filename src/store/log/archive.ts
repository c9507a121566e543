/** The contract of a store as a whole: what it has, and how its logs are copied out and in. Calls fail as in store.ts. */
import type { Clock } from "../../lib/clock.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { BacklogViews } from "./backlogs.ts";
import type { Fullness } from "./fullness.ts";
import { patiently } from "./patience.ts";
import {
  INTERNAL_PREFIX,
  type LatestAppend,
  type ListQuery,
  type LogInfo,
  type LogSettings,
  type Retention,
  type StoredEntry,
} from "./store.ts";

/** The prefixes of a survey of all that applications have stored. */
export const CHANNELS_PREFIX = "/channels/";
export const USERS_PREFIX = "/users/";
export const HISTORY_PREFIXES: readonly string[] = [CHANNELS_PREFIX, USERS_PREFIX];
export const ALL_PREFIXES: readonly string[] = ["", INTERNAL_PREFIX, ...HISTORY_PREFIXES];
export const ACTORS_PREFIX = "./actors/";
/** The empty log that a restore adds to the logs of actors, as the earliest wake-up: see ../../addons/actors/README.md. */
export const ACTORS_RESTORED = "./wake-ups/0000000000000000-restored/";
/** The lowest `Unreached.withinMs`. In Redis, only what a history has dropped in the last seconds outlasts an erasure. */
export const ERASED_WITHIN_MS = 60_000;
const SURVEY_LOGS = 1_000;
/** What the scheduler counts for the summary of a log. */
const SUMMARY_STEPS = 5;

export interface LogSummary extends Pick<LogInfo, "entries" | "bytes"> {
  readonly name: string;
  /** The time of the latest entry, or else of the log's creation. */
  readonly appendedAt: number;
  readonly retain: Retention | undefined;
  /** A peer's copy does not tell them. */
  readonly offsets?: SummaryOffsets | undefined;
}

export interface SummaryOffsets extends Pick<LogInfo, "firstOffset" | "lastOffset"> {
  /**
   * While this is the `firstOffset`, the log needs no `Erase` without offsets. Either it has no traces of what it has
   * dropped, or the store removes the traces of all logs after an `Erase` of any.
   */
  readonly wipedOffset: string;
}

/** All of a log besides its entries. */
export interface LogImage
  extends Pick<LogInfo, "state" | "failure" | "firstOffset" | "lastOffset" | "createdAt"> {
  readonly settings: LogSettings;
  readonly isStopRequested: boolean;
  /** Whether the log has a `holdMs`. */
  readonly isHeld: boolean;
  readonly appendedAt: number;
  /** From when `ttlMs` counts. */
  readonly writtenAt: number;
  readonly order: string | undefined;
  /** Least recently used first. */
  readonly producers: readonly (LatestAppend & { readonly id: string })[];
}

/** A log at one moment, with its oldest entries. */
export interface Exported {
  readonly image: LogImage;
  readonly entries: readonly StoredEntry[];
}

/** Consecutive entries of one era. A log travels as a sequence of pieces. */
export interface Piece {
  /** Only the first piece has this. It replaces the log. */
  readonly image: LogImage | undefined;
  readonly era: number;
  /** The count in the offset of the first entry. */
  readonly from: number;
  readonly entries: readonly Pick<StoredEntry, "time" | "bytes">[];
  readonly isLast: boolean;
}

/** What erasing does not reach. */
export interface Unreached {
  readonly absentMembers: readonly string[];
  readonly filesSetAside: readonly { readonly nodeId: string; readonly path: string }[];
  /** When the bytes have left everything else, in ms. */
  readonly withinMs: number;
}

/** Whether a restore has called `LogArchive.hold()`, and also `lock()`. */
export type Holding = "free" | "held" | "claimed";

/**
 * A restore _holds_ the store with a random token. Until `release()`, all reads and writes of logs reject with
 * `unavailable`. The calls with a token can be repeated, and resolve with false if another restore has taken over.
 */
export interface LogArchive {
  readonly fullness: Fullness;
  readonly backlogs: BacklogViews;
  /** Like `LogStore.list`, but lists histories if the prefix begins with a slash. Also works during a restore. */
  survey(query: ListQuery): Promise<readonly LogSummary[]>;
  /** The limits are those of `Query`. Resolves with undefined if there is no such log. */
  export(name: string, limit: number, bytesMax: number): Promise<Exported | undefined>;
  holding(): Promise<Holding>;
  /** Holds the store, or takes it over. */
  hold(token: number): Promise<void>;
  /** Notes that the store has nothing but what restores have loaded, so that a later restore may delete it. */
  lock(token: number): Promise<boolean>;
  /** Null deletes the log. A loaded log begins a new era with its next entry. Also rejects with `store-full`. */
  load(token: number, name: string, piece: Piece | null): Promise<boolean>;
  release(token: number): Promise<boolean>;
  unreached(): Promise<Unreached>;
  /** While the store is nearly full, shortens the largest histories. One node should call it regularly. */
  relieve?(): Promise<void>;
}

/** Yields the summaries of the logs with one of `prefixes`, in pages. Waits while the store is out of service. */
export async function* surveyAll(
  archive: Pick<LogArchive, "survey">,
  clock: Clock,
  prefixes: readonly string[],
  start = "",
): AsyncGenerator<readonly LogSummary[], void> {
  const scheduler = Scheduler.of(clock);
  for (const prefix of prefixes) {
    for (let after: string | undefined = start; after !== undefined;) {
      const query: ListQuery = { prefix, after, limit: SURVEY_LOGS };
      const page = await patiently(clock, () => archive.survey(query));
      if (page.length > 0) yield page;
      after = page[SURVEY_LOGS - 1]?.name;
      scheduler.spend(page.length * SUMMARY_STEPS);
      await scheduler.pause();
    }
  }
}
