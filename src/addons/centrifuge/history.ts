/**
 * Translates between offsets and the protocol's positions, which are an _epoch_ and the count of an entry. A client takes
 * the epoch only from a reply. It is the era of the history's end at that time. For a history that does not exist yet, it
 * is the whole empty position, which `Positions.atCount()` can still relate to the entries that follow.
 */
import type { Histories } from "../../delivery/channel/history/histories.ts";
import type { From } from "../../delivery/channel/history/open.ts";
import { type Publication, publicationOf } from "../../delivery/channel/history/page.ts";
import { isEmpty } from "../../delivery/channel/history/positions.ts";
import { type FlotillaError, shown } from "../../lib/errors.ts";
import { countOf, DIGITS, isOffset, offsetOf, ZERO_OFFSET } from "../../lib/offset.ts";
import { isMessage } from "../../store/log/deletions.ts";
import { PAGE_ENTRIES_MAX } from "../../store/log/options.ts";
import type { StoredEntry } from "../../store/log/store.ts";
import { refusal } from "./codes.ts";
import type { HistoryRequest, StreamPosition } from "./schema.ts";

export function epochOf(tail: string): string {
  return isEmpty(tail) ? tail : tail.slice(0, DIGITS);
}

export function positionOf(offset: string, tail: string = offset): Required<StreamPosition> {
  return { epoch: epochOf(tail), offset: isEmpty(offset) ? 0 : countOf(offset) };
}

/** Translates the position of a client. One that no node has made stands for the beginning, after a gap. */
export function fromOf({ epoch = "", offset: count = 0 }: StreamPosition): From {
  const earlier = epoch === ""
    ? ZERO_OFFSET
    : /^[1-8]\d{15}$/.test(epoch)
    ? offsetOf(Number(epoch), 0)
    : epoch;
  return isOffset(earlier) ? { count, earlier } : { after: ZERO_OFFSET, hasMissed: true };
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
  histories: Histories,
  audience: string,
  { limit = 0, since, reverse }: HistoryRequest,
  bytesMax: number,
): Promise<{ readonly entries: readonly StoredEntry[]; readonly tail: string } | undefined> {
  const count = limit < 0 ? PAGE_ENTRIES_MAX : Math.min(limit, PAGE_ENTRIES_MAX);
  const positions = histories.positionsOf(audience), { tail } = await positions.newest();
  const step = since && await histories.open(audience, fromOf(since));
  // A client may ask for the beginning of what is left, and for what precedes a dropped entry.
  const isLenient = count === 0 || reverse === true || (since?.offset ?? 0) === 0;
  if (step?.isGap === true && !(isLenient && step.isKnown)) return undefined;
  if (count === 0) return { entries: [], tail };
  if (reverse === true) {
    const before = step && (isEmpty(step.start) ? ZERO_OFFSET : step.start);
    return { entries: (await positions.before(before, count, bytesMax)).entries.toReversed(), tail };
  }
  const entries: StoredEntry[] = [];
  for (let at = step?.start ?? ZERO_OFFSET; entries.length < count && bytesMax > 0 && at !== tail;) {
    const next = await positions.after(at, { limit: count - entries.length });
    if (next.entries.length === 0) break;
    for (const entry of next.entries) {
      bytesMax -= entry.bytes.byteLength;
      if (isMessage(entry)) entries.push(entry);
    }
    at = next.end;
  }
  return { entries, tail };
}
