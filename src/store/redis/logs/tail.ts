/**
 * A _tail_ holds the notices of a history or an internal log until its one follower reads them, which is usually in the
 * same turn. Each entry is given out once, like an answer of Redis that was on its way. Whoever comes later, or after a
 * gap, reads from Redis. Until the next notice, the tail also knows where the latest read has found the end.
 */
import { ZERO_OFFSET } from "../../../lib/offset.ts";
import type { LogInfo, Query, Slice, StoredEntry } from "../../log/store.ts";
import type { Notice } from "./notice.ts";
import type { DueSlice } from "./steps.ts";

/** What a notice and an entry each count besides their content. */
const OBJECT_BYTES = 256;

/** What a notice does not say about its history. */
export type Standing = Pick<
  DueSlice,
  "noticeGeneration" | "generation" | "eraFloor" | "lostAt" | "isIntact" | "isCheckingLoss" | "clockShiftMs"
>;

export class Tail {
  /** As of the latest read. */
  standing: Standing | undefined;
  /** Set while nothing was announced since the latest read began. */
  #quiet: { readonly info: LogInfo | undefined } | undefined;
  /** Consecutive, and never empty. */
  #unread: Notice[] | undefined;

  get isEmpty(): boolean {
    return this.#unread === undefined;
  }

  add(notice: Notice): void {
    const last = this.#unread?.at(-1);
    this.#quiet = undefined;
    if (last?.info.lastOffset === notice.start && last.generation === notice.generation) {
      this.#unread?.push(notice);
    } else this.#unread = [notice];
  }

  /** Answers a forward query, if the tail continues at its offset, and no boundary has passed since the latest read. */
  take({ offset, limit, bytesMax, awaitsLossCheck }: Query): Slice | undefined {
    const { standing } = this, quiet = this.#quiet, unread = this.#unread, last = unread?.at(-1);
    if (standing === undefined || offset === undefined || awaitsLossCheck === true) return undefined;
    if (quiet !== undefined && offset === (quiet.info?.lastOffset ?? ZERO_OFFSET)) {
      return sliceOf(standing, quiet.info, offset, []);
    }
    if (unread === undefined || last?.generation !== standing.noticeGeneration) return undefined;
    const entries: StoredEntry[] = [], { info } = last;
    let at = unread.findIndex(({ start }) => start === offset);
    if (at < 0 && offset === info.lastOffset) at = unread.length;
    for (let notice; (notice = unread[at]) !== undefined; at++) {
      if (entries.length + notice.entries.length > limit || (bytesMax -= notice.bytes) < 0) break;
      entries.push(...notice.entries);
    }
    if (entries.length === 0 && at < unread.length) return undefined;
    this.#unread = at < unread.length ? unread.slice(at) : undefined;
    return sliceOf(standing, info, offset, entries);
  }

  /** Notes an answer of Redis. Drops the notices if it has a later state, in which their entries may be erased. */
  compare({ info, entries: _entries, ...standing }: DueSlice, isQuiet: boolean): void {
    const last = this.#unread?.at(-1);
    this.standing = standing;
    if (
      info === undefined || last?.generation !== standing.noticeGeneration ||
      last.info.lastOffset < info.lastOffset
    ) {
      this.drop();
    }
    this.#quiet = isQuiet && !standing.isStopRequested ? { info } : undefined;
  }

  drop(): void {
    this.#unread = this.#quiet = undefined;
  }
}

function sliceOf(
  { generation, eraFloor = 0, lostAt, isIntact, isCheckingLoss, clockShiftMs }: Standing,
  info: LogInfo | undefined,
  offset: string,
  entries: readonly StoredEntry[],
): Slice {
  return {
    info,
    isStopRequested: false,
    entries,
    start: info === undefined ? "" : offset,
    isCompacted: false,
    generation,
    eraFloor,
    lostAt,
    isIntact,
    isCheckingLoss,
    clockShiftMs,
  };
}

export function sizeOf({ bytes, entries }: Notice): number {
  return bytes + OBJECT_BYTES * (1 + entries.length);
}
