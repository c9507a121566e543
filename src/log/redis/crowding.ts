/** Keeps one history from filling Redis: see "Crowding" in README.md. */
import type { Clock } from "../../lib/clock.ts";
import { HISTORY_PREFIXES, type LogArchive, type LogSummary, surveyAll } from "../archive.ts";
import { WARNING_SHARE } from "../fullness.ts";
import type { ServerLink } from "./server_link.ts";

/** A server counts as full for this many milliseconds after it has said so. */
const FULL_MS = 5_000;
/** In a crowded server, a history may keep this share of `maxmemory`, or these bytes if that is unknown. */
const HISTORY_SHARE = 1 / 16;
const HISTORY_SHARE_BYTES = 16_777_216;
/** Redis itself takes more than this, so smaller histories are not what fills it. */
const HISTORY_SHARE_BYTES_MIN = 262_144;
/** One call shortens a history by this many bytes, so that it blocks Redis only briefly. */
export const SHED_BYTES = 2_097_152;
/** A node asks for the used memory again when it has written or dropped this share of `maxmemory`. */
const UNSAMPLED_SHARE = 1 / 128;
/**
 * A _flood_ of one bucket counts as if it went on for so many ms, but for at most this share of `maxmemory`. It also
 * fills Redis's buffers, by megabytes at a time, for which a small server that stays at 80% has no room.
 */
const FLOOD = { aheadMs: 2_000, shareMin: 1 / 32, shareMax: 0.3 };
/** The pause between two searches for large histories: at least so many ms, and so many times as long as the last took. */
const SEARCH_PAUSE = { ms: 10_000, factor: 50 };

/** What a node knows of the memory of a master. */
export interface Memory {
  readonly link: ServerLink;
  /** The share of `maxmemory` that is used; 0 without that limit. */
  fullness: number;
  /** 0 if there is no such limit, or the server does not tell. */
  maxmemory: number;
  /** When a call last found the server out of memory, by `Clock.now()`. */
  fullAt: number;
  /** See `countChange()`. */
  unsampledBytes: number;
}

/** Returns the share of its memory that a server uses. */
export function fullnessOf({ fullness, fullAt }: Memory, now: number): number {
  return Math.max(fullness, fullAt > now - FULL_MS ? 1 : 0);
}

/** Returns the size above which a history must drop entries, or undefined unless the server is crowded. For `floodShare`, see `Inflow`. */
export function shareBytesOf(master: Memory, now: number, floodShare = 0): number | undefined {
  if (fullnessOf(master, now) + floodShare <= WARNING_SHARE) return undefined;
  const { maxmemory } = master;
  return maxmemory === 0
    ? HISTORY_SHARE_BYTES
    : Math.max(Math.ceil(maxmemory * HISTORY_SHARE), HISTORY_SHARE_BYTES_MIN);
}

/** Counts bytes that this node has written or dropped. One client could fill a small Redis between two regular checks. */
export function countChange(master: Memory, bytes: number): void {
  if (master.maxmemory === 0 || (master.unsampledBytes += bytes) < master.maxmemory * UNSAMPLED_SHARE) return;
  master.unsampledBytes = 0;
  master.link.check();
}

/** What this node's clients have lately published in one bucket. An import by the application is no flood. */
export class Inflow {
  /** Fades, so that a steady flow keeps it at the bytes of `FLOOD.aheadMs`. */
  #bytes = 0;
  #at = 0;

  /** Counts the bytes of a call. Returns the share of `maxmemory` that a flood is about to take, or 0. */
  add(bytes: number, now: number, { maxmemory }: Memory): number {
    if (maxmemory === 0) return 0;
    const share = (this.#bytes = this.#bytes * Math.exp((this.#at - now) / FLOOD.aheadMs) + bytes) /
      maxmemory;
    this.#at = now;
    return share < FLOOD.shareMin ? 0 : Math.min(share, FLOOD.shareMax);
  }
}

interface Parts {
  readonly clock: Clock;
  readonly archive: Pick<LogArchive, "survey">;
  /** The lowest of all masters. */
  shareBytes(): number | undefined;
  /** Has the script look at a history, which shortens it. */
  visit(name: string): Promise<LogSummary | undefined>;
}

/** Shortens the large histories that nobody uses. */
export class QuietHistories {
  readonly #parts: Parts;
  /** Those that the last search has found, the largest last. */
  #large: LogSummary[] = [];
  #searchAt = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `LogArchive.relieve`. */
  async relieve(): Promise<void> {
    const { clock, shareBytes, visit } = this.#parts;
    for (let share; (share = shareBytes()) !== undefined;) {
      if (this.#large.length === 0 && clock.now() >= this.#searchAt) await this.#search(share);
      const before = this.#large.pop();
      if (before === undefined) return;
      const after = await visit(before.name);
      // In a Redis Cluster, its own master may have room.
      if (after !== undefined && after.bytes > share && after.bytes < before.bytes) this.#large.push(after);
    }
  }

  async #search(shareBytes: number): Promise<void> {
    const { archive, clock } = this.#parts, startedAt = clock.now();
    this.#searchAt = startedAt + SEARCH_PAUSE.ms;
    for await (const page of surveyAll(archive, clock, HISTORY_PREFIXES)) {
      this.#large.push(...page.filter(({ bytes }) => bytes > shareBytes));
    }
    this.#large.sort((one, other) => one.bytes - other.bytes);
    this.#searchAt = Math.max(this.#searchAt, startedAt + SEARCH_PAUSE.factor * (clock.now() - startedAt));
  }
}
