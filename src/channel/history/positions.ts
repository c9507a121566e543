/**
 * Finds positions in a history. A history that does not exist yet has a position, too, so that subscribing needs no
 * write. That _empty_ position has the store's generation in place of an era, and the time in place of a count. It
 * stands for the beginning, unless the store may have lost a whole history since.
 */
import type { Clock } from "../../lib/clock.ts";
import { countOf, eraOf, ERAS_PER_MS, offsetOf, ZERO_OFFSET } from "../../lib/offset.ts";
import { hasDeletions, isClearing, isMessage } from "../../log/deletions.ts";
import { PAGE_BYTES_MAX } from "../../log/options.ts";
import { SLICE_BYTES, SLICE_ENTRIES } from "../../log/reading.ts";
import type { LogStore, Query, Slice, StoredEntry } from "../../log/store.ts";

/**
 * A search for the end that takes longer than this many milliseconds may have been overtaken by publications. It is
 * shorter than the pause after which a store tries a call again.
 */
const PROMPT_MS = 15;
const END: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: false };

/** What follows a position. */
export interface Step {
  /** The position before `entries`. */
  readonly start: string;
  readonly entries: readonly StoredEntry[];
  /** The position at the end of the history. */
  readonly tail: string;
  /** Whether something is missing between the given position and `start`. */
  readonly isGap: boolean;
  /** Whether the only reason for `isGap` is that the store may have lost writes, in this generation or before. */
  readonly isMereDoubt?: boolean;
  readonly generation: number;
}

type Watched = Pick<Step, "tail" | "generation">;

export class Positions {
  readonly #store: LogStore;
  readonly #clock: Pick<Clock, "now" | "wallTime">;
  readonly #name: string;
  readonly #ttlMs: number;

  constructor(
    store: LogStore,
    clock: Pick<Clock, "now" | "wallTime">,
    name: string,
    ttlMs: number = Infinity,
  ) {
    this.#store = store;
    this.#clock = clock;
    this.#name = name;
    this.#ttlMs = ttlMs;
  }

  /** Finds the end that the history had at the time `since`, by `Clock.now()`. */
  async end(since: number): Promise<Step> {
    const slice = await this.#store.read(this.#name, END), lateMs = this.#clock.now() - since;
    if (lateMs <= PROMPT_MS || slice.info === undefined) return this.#stepOf(slice);
    const time = this.#clock.wallTime() - lateMs;
    // Nearly always, the newest entry is older.
    for (let limit = 1;; limit = SLICE_ENTRIES) {
      const recent = await this.#store.read(this.#name, { ...END, limit, bytesMax: SLICE_BYTES });
      const older = recent.entries.findLast((entry) => entry.time < time);
      if (older === undefined && limit === 1 && recent.entries.length > 0) continue;
      // The store's clock may be behind this node's, and so make later entries seem older.
      const start = older?.offset ?? recent.start;
      return this.#stepOf({ ...recent, start: start < slice.start ? start : slice.start, entries: [] });
    }
  }

  /** Finds the end, after every publication that any node has acknowledged. */
  async newest(): Promise<Step> {
    return this.#stepOf(await this.#store.read(this.#name, { ...END, isFresh: true }));
  }

  /** Finds the position before the last `count` entries. */
  async last(count: number): Promise<Step> {
    const slice = await this.#store.read(this.#name, END), { info } = slice;
    if (info === undefined || info.entries <= count) {
      return this.#stepOf({ ...slice, start: info?.firstOffset ?? "" });
    }
    if (hasDeletions(info)) {
      return this.#stepOf({ ...await this.before(undefined, count, PAGE_BYTES_MAX), entries: [] });
    }
    const era = eraOf(info.lastOffset);
    if (eraOf(info.firstOffset) === era) {
      return this.#stepOf({ ...slice, start: offsetOf(era, countOf(info.lastOffset) - count) });
    }
    const page = await this.#store.read(this.#name, { ...END, limit: count, bytesMax: PAGE_BYTES_MAX });
    return this.#stepOf({ ...page, entries: [] });
  }

  /**
   * Finds the position after entry number `count`, for a reader that knows only that and an `earlier` position: an empty
   * one, one in the era that it has seen last, or `ZERO_OFFSET` for any. Resolves with undefined if there is none.
   * If the entry `mayBeLater` than that era, it is found unless the store is known to have lost writes since.
   */
  async atCount(count: number, earlier: string, mayBeLater = false): Promise<string | undefined> {
    const isEmpty = earlier.startsWith("0");
    if (isEmpty && count === 0) return earlier;
    const isBehind = ({ info }: Slice): boolean =>
      info === undefined || countOf(info.lastOffset) < count || eraOf(info.lastOffset) < eraOf(earlier);
    let slice = await this.#store.read(this.#name, END);
    if (isBehind(slice)) slice = await this.#store.read(this.#name, { ...END, isFresh: true });
    const { info, generation } = slice;
    if (info === undefined || isBehind(slice)) return undefined;
    const mayBeAnother = eraOf(earlier) !== generation || info.createdAt - countOf(earlier) >= this.#ttlMs;
    if (isEmpty && earlier !== ZERO_OFFSET && mayBeAnother) return undefined;
    let era = eraOf(info.lastOffset);
    while (era !== eraOf(info.firstOffset)) {
      const { start } = await this.#store.read(this.#name, { ...END, offset: offsetOf(era, 0) });
      if (countOf(start) < count || eraOf(start) >= era) break;
      era = eraOf(start);
    }
    const isUnbroken = eraOf(earlier) >= Math.max(slice.eraFloor ?? Infinity, info.createdAt * ERAS_PER_MS);
    return offsetOf(isEmpty || (mayBeLater && isUnbroken) ? era : Math.min(era, eraOf(earlier)), count);
  }

  /** Whether `atCount()` can find the entries of a history that begins now by this empty position. */
  isRecent(empty: string): boolean {
    return this.#clock.wallTime() - countOf(empty) < this.#ttlMs;
  }

  /** Reads the last `count` messages before `offset`, without tombstones and notices. */
  async before(offset: string | undefined, count: number, bytesMax: number, isFresh = false): Promise<Slice> {
    let messages: StoredEntry[] = [];
    for (let limit = count;; limit = Math.max(count - messages.length, SLICE_ENTRIES)) {
      const slice = await this.#store.read(this.#name, { ...END, offset, limit, bytesMax, isFresh }),
        { entries } = slice;
      if (slice.info === undefined || (messages.length === 0 && !hasDeletions(slice.info))) return slice;
      const found: StoredEntry[] = [];
      let at = entries.length - 1;
      for (; at >= 0 && messages.length + found.length < count; at--) {
        const entry = entries[at] as StoredEntry;
        if (!isMessage(entry)) continue;
        bytesMax -= entry.bytes.byteLength;
        if (bytesMax < 0 && messages.length + found.length > 0) break;
        found.push(entry);
      }
      messages = [...found.reverse(), ...messages];
      if (
        messages.length === count || bytesMax <= 0 || entries.length === 0 ||
        slice.start === slice.info.firstOffset
      ) {
        return { ...slice, start: entries[at]?.offset ?? slice.start, entries: messages };
      }
      offset = entries[0]?.offset;
    }
  }

  /**
   * Reads up to `limit` entries after `offset`. `watched` is given if the history has been watched since the offset was
   * found: it is the step that has found it. For `isLive`, see `Query`.
   */
  async after(
    offset: string,
    limit: number,
    watched?: Watched,
    isLive = false,
  ): Promise<Step> {
    const slice = await this.#store.read(this.#name, forward(offset, limit, isLive)), { info } = slice;
    if (offset === ZERO_OFFSET) return this.#stepOf(slice);
    if (slice.isCompacted && info !== undefined && hasDeletions(info) && slice.start === info.firstOffset) {
      // Whatever the reader has missed before a history was cleared is deleted, and no gap.
      const first = slice.entries[0] ??
        (await this.#store.read(this.#name, { ...forward(offset, 1, false), bytesMax: 0 })).entries[0];
      if (first !== undefined && isClearing(first)) {
        return await this.after(slice.start, limit, watched, isLive);
      }
    }
    return this.#stepAfter(offset, limit, watched, slice);
  }

  /** Like `after()` for a live reader, if the store has the entries at hand, and none are missing. */
  peekAfter(offset: string, limit: number, watched: Watched | undefined): Step | undefined {
    if (offset === ZERO_OFFSET) return undefined;
    const slice = this.#store.peek?.(this.#name, forward(offset, limit, true));
    return slice === undefined || slice.isCompacted
      ? undefined
      : this.#stepAfter(offset, limit, watched, slice);
  }

  #stepAfter(offset: string, limit: number, watched: Watched | undefined, slice: Slice): Step {
    const { info } = slice;
    if (!offset.startsWith("0")) {
      // An acknowledged publication may have been lost after the offset, although nobody here has seen it.
      const reached = (limit === 0 ? info?.lastOffset : slice.entries.at(-1)?.offset) ?? offset;
      const era = eraOf(offset);
      const mayHaveLost = (eraOf(reached) !== era && era < (slice.eraFloor ?? Infinity)) ||
        (watched ?? slice).generation !== slice.generation;
      const hasExpired = info === undefined && watched?.tail === offset;
      const isGap = slice.isCompacted && !hasExpired;
      return isGap || !mayHaveLost
        ? this.#stepOf(slice, isGap)
        : { ...this.#stepOf(slice, true), isMereDoubt: true };
    }
    // An earlier history may have been written and deleted since.
    const ageMs = watched === undefined ? (info?.createdAt ?? this.#clock.wallTime()) - countOf(offset) : 0;
    const isGap = slice.isCompacted || ageMs >= this.#ttlMs;
    if (!isGap && eraOf(offset) !== slice.generation) {
      return { ...this.#stepOf(slice, true), isMereDoubt: true };
    }
    const isSame = info === undefined && !isGap && watched !== undefined;
    return isSame ? { ...this.#stepOf(slice), start: offset, tail: offset } : this.#stepOf(slice, isGap);
  }

  #stepOf({ info, start, entries, generation }: Slice, isGap = false): Step {
    if (info !== undefined) return { start, entries, tail: info.lastOffset, isGap, generation };
    const empty = offsetOf(generation, Math.floor(this.#clock.wallTime()));
    return { start: empty, entries, tail: empty, isGap, generation };
  }
}

function forward(offset: string, limit: number, isLive: boolean): Query {
  if (offset.startsWith("0")) offset = ZERO_OFFSET;
  return {
    direction: "forward",
    offset,
    limit,
    bytesMax: SLICE_BYTES,
    isFresh: false,
    isLive,
    mayLag: isLive,
  };
}
