/**
 * Translates between offsets and the protocol's positions, which are an _epoch_ and the count of an entry. A client takes
 * the epoch only from a reply. It is the era of the history's end at that time. For a history that does not exist yet, it
 * is the whole empty position, which `Positions.atCount()` can still relate to the entries that follow.
 */
import { type Publication, publicationOf } from "../channel/history/page.ts";
import type { Positions, Step } from "../channel/history/positions.ts";
import { type FlotillaError, shown } from "../lib/errors.ts";
import { countOf, DIGITS, isOffset, offsetOf, ZERO_OFFSET } from "../lib/offset.ts";
import { isMessage } from "../log/deletions.ts";
import { PAGE_ENTRIES_MAX } from "../log/options.ts";
import { endOf } from "../log/reading.ts";
import type { StoredEntry } from "../log/store.ts";
import { refusal } from "./codes.ts";
import type { HistoryRequest, StreamPosition } from "./schema.ts";

export function isEmpty(offset: string): boolean {
  return offset.startsWith("0");
}

export function epochOf(tail: string): string {
  return isEmpty(tail) ? tail : tail.slice(0, DIGITS);
}

export function positionOf(offset: string, tail: string = offset): Required<StreamPosition> {
  return { epoch: epochOf(tail), offset: isEmpty(offset) ? 0 : countOf(offset) };
}

/** Finds what follows a position, without reading it. Resolves with undefined if the history never had it. Some SDKs ignore
 * a new epoch for a subscription of the server, so there the entry `mayBeLater` than its epoch. */
export async function stepAt(
  positions: Positions,
  { epoch = "", offset = 0 }: StreamPosition,
  mayBeLater = false,
): Promise<Step | undefined> {
  const earlier = epoch === ""
    ? ZERO_OFFSET
    : /^[1-8]\d{15}$/.test(epoch)
    ? offsetOf(Number(epoch), 0)
    : epoch;
  const found = isOffset(earlier) ? await positions.atCount(offset, earlier, mayBeLater) : undefined;
  if (found === undefined) return undefined;
  const step = await positions.after(found, 0);
  // `ZERO_OFFSET` stands for the oldest entry that is left, but the client has asked for the first.
  return found === ZERO_OFFSET && positionOf(step.start).offset > 0 ? { ...step, isGap: true } : step;
}

export function unrecoverable(channel: string): FlotillaError {
  return refusal(
    "unrecoverablePosition",
    `the history of ${shown(channel)} no longer has all that follows this position`,
  );
}

/** Returns the messages among `entries` that a connection may get. */
export function messagesIn(entries: readonly StoredEntry[], connectionId?: string): Publication[] {
  return entries.filter(isMessage).map(publicationOf).filter(({ except }) => except !== connectionId);
}

/** Answers `history` with at most about `bytesMax` bytes. A negative limit stands for the highest. Resolves with undefined if `since` is lost. */
export async function readHistory(
  positions: Positions,
  { limit = 0, since, reverse }: HistoryRequest,
  bytesMax: number,
): Promise<{ readonly entries: readonly StoredEntry[]; readonly tail: string } | undefined> {
  const count = limit < 0 ? PAGE_ENTRIES_MAX : Math.min(limit, PAGE_ENTRIES_MAX);
  const { tail } = await positions.newest();
  const step = since && await stepAt(positions, since);
  if (since !== undefined && step === undefined) return undefined;
  if (count === 0) return { entries: [], tail };
  if (reverse === true) {
    const before = step && (isEmpty(step.start) ? ZERO_OFFSET : step.start);
    return { entries: (await positions.before(before, count, bytesMax)).entries.toReversed(), tail };
  }
  if (step?.isGap === true && step.isMereDoubt !== true && (since?.offset ?? 0) > 0) return undefined;
  const entries: StoredEntry[] = [];
  for (let at = step?.start ?? ZERO_OFFSET; entries.length < count && bytesMax > 0 && at < tail;) {
    const next = await positions.after(at, count - entries.length);
    if (next.entries.length === 0) break;
    for (const entry of next.entries) {
      bytesMax -= entry.bytes.byteLength;
      if (isMessage(entry)) entries.push(entry);
    }
    at = endOf(next);
  }
  return { entries, tail };
}
