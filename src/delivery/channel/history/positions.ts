/**
 * Finds positions in a history. A history that does not exist yet has a position, too, so that subscribing needs no
 * write. That _empty_ position has the store's generation in place of an era, and the time in place of a count. It
 * stands for the beginning, unless the store may have lost a whole history since.
 *
 * After a loss, the end of a history is a raised position: see ../../../store/log/losses.ts. The positions before the end stay as
 * they are, because SDKs compare them with the offsets of messages.
 */
import type { Clock } from "../../../lib/clock.ts";
import { countOf, eraOf, ERAS_PER_MS, offsetOf, raised, ZERO_OFFSET } from "../../../lib/offset.ts";
import { hasDeletions, isClearing, isMessage } from "../../../store/log/deletions.ts";
import { floorOf, readAfter } from "../../../store/log/losses.ts";
import { PAGE_BYTES_MAX } from "../../../store/log/options.ts";
import { endOf, SLICE_BYTES, SLICE_ENTRIES } from "../../../store/log/reading.ts";
import type { LogStore, Query, Slice, StoredEntry } from "../../../store/log/store.ts";

/**
 * A search for the end that takes longer than this many milliseconds may have been overtaken by publications. It is
 * shorter than the pause after which a store tries a call again.
 */
const PROMPT_MS = 15;
const END: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: false };

/** A reader that stays connected gets a newer empty position after this many milliseconds, long before its own is too old. */
export const EMPTY_RENEWAL_MS = 21_600_000;

/** What follows a position. */
export interface Step {
  /** The positions before and after `entries`. */
  readonly start: string;
  readonly end: string;
  readonly entries: readonly StoredEntry[];
  /** The position at the end of the history, and the same before it was raised. */
  readonly tail: string;
  readonly lastOffset: string;
  /** Whether entries between the given position and `start` are gone. */
  readonly isGap: boolean;
  /** As in `Slice`. There is no floor if the history does not exist. */
  readonly generation: number;
  readonly eraFloor?: number | undefined;
  readonly isCheckingLoss?: boolean | undefined;
  readonly version?: string | undefined;
  /** Set by `end()` if entries before `start` may be from after the given time, too. */
  readonly isCut?: boolean;
}

export interface AfterOptions extends Pick<Query, "limit" | "isLive" | "awaitsLossCheck"> {
  /** Default `SLICE_BYTES`. */
  readonly bytesMax?: number;
  /** Given if the history has been watched since the offset was found: the step that has found it. */
  readonly watched?: Pick<Step, "tail" | "lastOffset"> | undefined;
}

export function isEmpty(position: string): boolean {
  return position.startsWith("0");
}

/** Returns where a reader goes on that has been told of the gap before a step. */
export function restartOf({ start, eraFloor = 0 }: Step): string {
  return raised(start, eraFloor);
}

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

  /** Finds the end that the history had at the time `since`, by `Clock.now()`. For `awaitsLossCheck`, see `Query`. */
  async end(since: number, awaitsLossCheck?: boolean): Promise<Step> {
    const slice = await this.#store.read(
      this.#name,
      awaitsLossCheck === true ? { ...END, awaitsLossCheck } : END,
    );
    const lateMs = this.#clock.now() - since;
    if (lateMs <= PROMPT_MS || slice.info === undefined) return this.#stepOf(slice);
    const time = Math.floor(this.#timeOf(slice) - lateMs);
    // Nearly always, the newest entry is older.
    if ((slice.appendedAt ?? time) < time) return this.#stepOf(slice);
    for (let limit = slice.appendedAt === undefined ? 1 : SLICE_ENTRIES;; limit = SLICE_ENTRIES) {
      const recent = await this.#store.read(this.#name, { ...END, limit, bytesMax: SLICE_BYTES });
      const older = recent.entries.findLast((entry) => entry.time < time);
      if (older === undefined && limit === 1 && recent.entries.length > 0) continue;
      // The clock of a writing node may be behind this one's, and so make later entries seem older.
      const start = older?.offset ?? recent.start;
      const isCut = older === undefined && recent.entries.length > 0 && countOf(start) > 0;
      return { ...this.#stepOf({ ...slice, start: start < slice.start ? start : slice.start }), isCut };
    }
  }

  /** Finds the end, after every publication that any node has acknowledged. */
  async newest(): Promise<Step> {
    return this.#stepOf(await this.#store.read(this.#name, { ...END, isFresh: true }));
  }

  /** Finds the position before the last `count` messages. The step has them, too, if they fit into one slice. */
  async last(count: number): Promise<Step> {
    const query = { ...END, limit: Math.min(count, SLICE_ENTRIES), bytesMax: SLICE_BYTES };
    const newest = await this.#store.read(this.#name, query), { info } = newest;
    if (
      info === undefined || newest.start === info.firstOffset ||
      newest.entries.filter(isMessage).length === count
    ) {
      return this.#stepOf(newest);
    }
    const slice = { ...newest, entries: [] };
    if (info.entries <= count) return this.#stepOf({ ...slice, start: info.firstOffset });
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
   * one, one in an era that it has seen, or `ZERO_OFFSET` for any. If the number may stand for another entry by now, the
   * result is not sure, and is the latest position that the reader has certainly had.
   */
  async atCount(count: number, earlier: string): Promise<{ offset: string; isSure: boolean }> {
    const isBehind = (slice: Slice): boolean =>
      slice.info === undefined || countOf(slice.info.lastOffset) < count ||
      Math.max(eraOf(slice.info.lastOffset), floorOf(slice)) < eraOf(earlier);
    if (isEmpty(earlier) && earlier !== ZERO_OFFSET && count === 0) return { offset: earlier, isSure: true };
    let slice = await this.#store.read(this.#name, { ...END, awaitsLossCheck: true });
    if (isBehind(slice)) slice = await this.#store.read(this.#name, { ...END, isFresh: true });
    const { info, generation, lostAt } = slice;
    if (info === undefined) return { offset: ZERO_OFFSET, isSure: earlier === ZERO_OFFSET && count === 0 };
    const isAnother = isEmpty(earlier)
      ? earlier !== ZERO_OFFSET && info.createdAt - countOf(earlier) >= this.#ttlMs
      : eraOf(earlier) < info.createdAt * ERAS_PER_MS;
    if (isAnother) return { offset: ZERO_OFFSET, isSure: false };
    const isLost = isEmpty(earlier)
      ? earlier !== ZERO_OFFSET && eraOf(earlier) !== generation
      : eraOf(earlier) < floorOf(slice);
    const endBefore = async (era: number): Promise<string> =>
      (await this.#store.read(this.#name, { ...END, offset: offsetOf(era, 0) })).start || ZERO_OFFSET;
    // Nodes whose folders were put back cannot tell what they have lost, but they lack the era.
    const lacksEra = async (era: number): Promise<boolean> =>
      era > Math.max(eraOf(info.firstOffset), floorOf(slice)) && era !== eraOf(info.lastOffset) &&
      eraOf(await endBefore(era + 1)) !== era;
    const isSure = !isLost && !isBehind(slice) && !await lacksEra(eraOf(earlier));
    const eraOfLoss = lostAt === undefined ? floorOf(slice) : lostAt * ERAS_PER_MS;
    let end = isSure ? info.lastOffset : await endBefore(isLost ? eraOfLoss : eraOf(earlier) + 1);
    while (countOf(end) > count && eraOf(end) !== eraOf(info.firstOffset)) {
      const before = await endBefore(eraOf(end));
      if (countOf(before) < count || eraOf(before) >= eraOf(end)) break;
      end = before;
    }
    return { offset: offsetOf(eraOf(end), Math.min(count, countOf(end))), isSure };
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

  /** Reads the entries after a position. */
  async after(offset: string, options: AfterOptions): Promise<Step> {
    const slice = await readAfter(this.#store, this.#name, forward(offset, options)), { info } = slice;
    if (offset === ZERO_OFFSET) return this.#stepOf(slice);
    if (slice.isCompacted && info !== undefined && hasDeletions(info) && slice.start === info.firstOffset) {
      // Whatever the reader has missed before a history was cleared is deleted, and no gap.
      const first = slice.entries[0] ??
        (await this.#store.read(this.#name, forward(slice.start, { limit: 1, bytesMax: 0 }))).entries[0];
      if (first !== undefined && isClearing(first)) return await this.after(slice.start, options);
    }
    return this.#stepAfter(offset, options, slice);
  }

  /** Like `after()` for a live reader, if the store has the entries at hand, and none are missing. */
  peekAfter(offset: string, options: AfterOptions): Step | undefined {
    if (offset === ZERO_OFFSET) return undefined;
    const slice = this.#store.peek?.(this.#name, forward(offset, options));
    return slice === undefined || slice.isCompacted ? undefined : this.#stepAfter(offset, options, slice);
  }

  #stepAfter(offset: string, { watched }: AfterOptions, slice: Slice): Step {
    const { info, isCompacted } = slice;
    if (!isEmpty(offset)) {
      const hasExpired = info === undefined && watched?.tail === offset;
      // A raised position stays raised.
      return this.#stepOf(slice, isCompacted && !hasExpired, isCompacted ? undefined : offset);
    }
    const ageMs = (info?.createdAt ?? this.#timeOf(slice)) - countOf(offset);
    // An earlier history may have been written and deleted since.
    const step = this.#stepOf(slice, isCompacted || (watched === undefined && ageMs >= this.#ttlMs));
    const isSame = info === undefined && !step.isGap && watched !== undefined &&
      eraOf(offset) === slice.generation && ageMs < EMPTY_RENEWAL_MS;
    return isSame ? { ...step, start: offset, end: offset, tail: offset, lastOffset: offset } : step;
  }

  #stepOf(slice: Slice, isGap = false, from: string = slice.start): Step {
    const { info, entries, generation, isCheckingLoss, version } = slice, eraFloor = info && floorOf(slice);
    const lastOffset = info?.lastOffset ?? offsetOf(generation, Math.floor(this.#timeOf(slice)));
    const tail = raised(lastOffset, eraFloor ?? 0),
      isAtEnd = info === undefined || endOf(slice) === lastOffset;
    const start = isAtEnd && entries.length === 0 ? tail : from;
    const end = isAtEnd ? tail : entries.at(-1)?.offset ?? start;
    return { start, end, entries, tail, lastOffset, isGap, generation, eraFloor, isCheckingLoss, version };
  }

  /** Returns the store's time. */
  #timeOf({ clockShiftMs }: Slice): number {
    return clockShiftMs === undefined ? this.#clock.wallTime() : this.#clock.now() + clockShiftMs;
  }
}

function forward(
  offset: string,
  { limit, bytesMax = SLICE_BYTES, isLive = false, awaitsLossCheck, watched }: AfterOptions,
): Query {
  // Only the offset of an entry finds what lingers, or what the store has at hand.
  if (offset === watched?.tail) offset = watched.lastOffset;
  if (isEmpty(offset)) offset = ZERO_OFFSET;
  return {
    direction: "forward",
    offset,
    limit,
    bytesMax,
    isFresh: false,
    isLive,
    mayLag: isLive,
    awaitsLossCheck,
  };
}
