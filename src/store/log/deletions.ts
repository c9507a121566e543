/**
 * The entries of a history that are no messages. A _tombstone_ takes the place of a deleted message, so that all
 * offsets stay valid. A _notice_ is appended for each deletion, so that readers learn of it in order, whenever they
 * return. Its payload has the offsets, separated by spaces, or nothing if the history was cleared.
 *
 * Neither counts in `LogInfo` or for `Retention.bytes`, and a notice does not count for `Retention.entries`. So a
 * deletion never pushes another message out.
 */
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import { countOf } from "../../lib/offset.ts";
import type { LogInfo, StoredEntry } from "./store.ts";

/** The first byte of such an entry, in place of the flags of entry.ts. */
export const TOMBSTONE = 4;
export const NOTICE = 8;

export function noticeOf(offsets: readonly string[]): Bytes {
  return utf8(String.fromCharCode(NOTICE) + offsets.join(" "));
}

export function isMessage({ bytes }: Pick<StoredEntry, "bytes">): boolean {
  return bytes[0] !== TOMBSTONE && bytes[0] !== NOTICE;
}

export function isClearing({ bytes }: Pick<StoredEntry, "bytes">): boolean {
  return bytes[0] === NOTICE && bytes.byteLength === 1;
}

/** Whether a log keeps tombstones or notices. */
export function hasDeletions({ firstOffset, lastOffset, entries }: LogInfo): boolean {
  return countOf(lastOffset) - countOf(firstOffset) > entries;
}
