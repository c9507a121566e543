/**
 * Holds the entries of notices until their history's feed reads them, which is usually in the same turn. Each entry is
 * given out once, like an answer of Redis that was on its way. Whoever comes later, or after a gap, reads from Redis.
 */
import type { Clock } from "../../lib/clock.ts";
import type { Query, Slice, StoredEntry } from "../store.ts";
import type { Notice } from "./notice.ts";
import type { DueSlice } from "./steps.ts";

/** All tails are dropped when they have this many bytes, and this often, in milliseconds. */
const TAILS_BYTES_MAX = 8 * 1_048_576;
const TAILS_MS = 1_000;
/** What a tail, a notice and an entry each count besides their content. */
const OBJECT_BYTES = 256;

/** What a notice does not say about its history. */
export type Standing = Pick<
  DueSlice,
  "noticeGeneration" | "generation" | "eraFloor" | "lostAt" | "isInDoubt" | "clockShiftMs"
>;

interface Tail extends Pick<Notice, "generation"> {
  info: Notice["info"];
  /** Consecutive, up to the end that `info` has. */
  readonly unread: Notice[];
}

export class Tails {
  readonly #clock: Pick<Clock, "timer">;
  /** By the name of the history. */
  #tails = new Map<string, Tail>();
  #bytes = 0;
  #hasTimer = false;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  add(name: string, notice: Notice): void {
    if (this.#bytes > TAILS_BYTES_MAX) this.#dropAll();
    const { start, info, generation } = notice, tail = this.#tails.get(name);
    this.#bytes += sizeOf(notice);
    if (tail?.info.lastOffset === start && tail.generation === generation) {
      tail.unread.push(notice);
      tail.info = info;
    } else {
      this.#bytes += OBJECT_BYTES;
      this.#tails.set(name, { generation, info, unread: [notice] });
    }
    if (this.#hasTimer) return;
    this.#hasTimer = true;
    this.#clock.timer(TAILS_MS, () => {
      this.#hasTimer = false;
      this.#dropAll();
    }).unref?.();
  }

  /** Answers a forward query, if the tail continues at its offset, and no boundary has passed since `standing` was read. */
  take(name: string, { offset, limit, bytesMax }: Query, standing: Standing): Slice | undefined {
    const tail = this.#tails.get(name);
    if (tail?.generation !== standing.noticeGeneration || offset === undefined) return undefined;
    const { unread, info } = tail,
      { generation, eraFloor = 0, lostAt, isInDoubt, clockShiftMs } = standing,
      entries: StoredEntry[] = [],
      isAtEnd = offset === info.lastOffset;
    let at = isAtEnd ? unread.length : unread.findIndex(({ start }) => start === offset);
    for (let notice; (notice = unread[at]) !== undefined; at++) {
      if (entries.length + notice.entries.length > limit || (bytesMax -= notice.bytes) < 0) break;
      entries.push(...notice.entries);
    }
    if (entries.length === 0 && !isAtEnd) return undefined;
    for (const notice of unread.splice(0, at)) this.#bytes -= sizeOf(notice);
    return {
      info,
      isStopRequested: false,
      entries,
      start: offset,
      isCompacted: false,
      generation,
      eraFloor,
      lostAt,
      isInDoubt,
      clockShiftMs,
    };
  }

  /** Drops a tail if Redis has answered with a later state, in which its entries may be erased. */
  compare(name: string, { info, noticeGeneration: generation }: DueSlice): void {
    const tail = this.#tails.get(name);
    if (info === undefined || tail?.generation !== generation || tail.info.lastOffset < info.lastOffset) {
      this.drop(name);
    }
  }

  drop(name: string): void {
    this.#tails.delete(name);
  }

  #dropAll(): void {
    this.#tails = new Map();
    this.#bytes = 0;
  }
}

/** Leaves out the entries, which would stay in memory. */
export function standingOf({ info: _info, entries: _entries, ...standing }: DueSlice): Standing {
  return standing;
}

function sizeOf({ bytes, entries }: Notice): number {
  return bytes + OBJECT_BYTES * (1 + entries.length);
}
