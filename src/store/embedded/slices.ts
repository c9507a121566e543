import { restoring } from "../../lib/errors.ts";
import { countOf, ZERO_OFFSET } from "../../lib/offset.ts";
import type { Exported, LogImage, LogSummary } from "../log/archive.ts";
import { isHistory, type ListQuery, type Query, type Slice, type StoredEntry } from "../log/store.ts";
import { exists, type Head, infoOf, messagesOf, offsetAt, positionAt } from "./head.ts";
import { demandLogs } from "./move.ts";
import type { LogTable } from "./table.ts";

/** Answers a query from this node's copy of the logs. Throws `storage-failed`. */
export function sliceOf(table: LogTable, name: string, query: Query, generation: number): Slice {
  if (table.hold !== undefined) throw restoring("read a log");
  demandLogs(table, "read a log");
  const head = table.get(name), isStopRequested = head?.isStopRequested ?? false;
  const { offset } = query, isForward = query.direction === "forward";
  const hasOffset = isForward && offset !== undefined && (offset !== ZERO_OFFSET || (head?.dropped ?? 0) > 0);
  if (head === undefined || !exists(head)) {
    return { info: undefined, isStopRequested, entries: [], start: "", isCompacted: hasOffset, generation };
  }
  const lingering = isForward && query.isLive === true ? lingeringAt(head, offset) : undefined;
  const { before, entries } = isForward
    ? forward(table, head, query, lingering)
    : backward(table, head, query);
  const start = offsetAt(head, before),
    isCompacted = hasOffset && lingering === undefined && start !== offset;
  const { eraFloor } = table.counters;
  return {
    info: infoOf(head),
    isStopRequested,
    entries,
    start,
    isCompacted,
    generation,
    eraFloor,
    version: head.order,
  };
}

interface Run {
  /** The position before `entries`. */
  readonly before: number;
  readonly entries: StoredEntry[];
}

/** Returns the position of `offset` if the entry after it lingers. */
function lingeringAt(head: Head, offset: string | undefined): number | undefined {
  if (offset === undefined) return undefined;
  const position = countOf(offset);
  if (position < head.freed || position >= head.dropped) return undefined;
  return offset === ZERO_OFFSET || offset === offsetAt(head, position) ? position : undefined;
}

function forward(
  table: LogTable,
  head: Head,
  { offset, limit, bytesMax }: Query,
  lingering: number | undefined,
): Run {
  const before = lingering ?? (offset === undefined ? head.dropped : positionAt(head, offset));
  const entries: StoredEntry[] = [];
  let size = 0;
  table.blocks.visit(head, before + 1, Math.min(before + limit, head.count), (position, time, bytes) => {
    size += bytes.byteLength;
    if (size > bytesMax && entries.length > 0) return false;
    entries.push({ offset: offsetAt(head, position), time, bytes });
    return size <= bytesMax;
  });
  return { before, entries };
}

function backward(table: LogTable, head: Head, { offset, limit, bytesMax }: Query): Run {
  let before = offset === undefined ? head.count : positionAt(head, offset);
  if (before > head.dropped && offsetAt(head, before) === offset) before--;
  const lowest = Math.max(before - limit, head.dropped), entries: StoredEntry[] = [];
  for (let size = 0; before > lowest && size <= bytesMax;) {
    const block: StoredEntry[] = [], from = Math.max(table.blocks.blockAt(head, before).first, lowest + 1);
    table.blocks.visit(head, from, before, (position, time, bytes) => {
      block.push({ offset: offsetAt(head, position), time, bytes });
      return true;
    });
    for (const entry of block.reverse()) {
      size += entry.bytes.byteLength;
      if (size > bytesMax && entries.length > 0) break;
      entries.push(entry);
      before--;
    }
  }
  return { before, entries: entries.reverse() };
}

/** See `LogArchive.survey`. */
export function surveyOf(table: LogTable, query: ListQuery): readonly LogSummary[] {
  demandLogs(table, "list the logs");
  const names = isHistory(query.prefix) ? table.listUnlisted(query) : table.list(query);
  return names.map((name) => summaryOf(table.get(name) as Head));
}

function summaryOf(head: Head): LogSummary {
  const { name, bytes, appendedAt, settings: { retain } } = head;
  const firstOffset = offsetAt(head, head.dropped);
  const offsets = { firstOffset, lastOffset: offsetAt(head, head.count), wipedOffset: firstOffset };
  return { name, entries: messagesOf(head), bytes, appendedAt, retain, offsets };
}

/** See `LogArchive.export`. The entries follow `offset`, if that is given. Throws `storage-failed`. */
export function exportOf(
  table: LogTable,
  name: string,
  limit: number,
  bytesMax: number,
  offset?: string,
): Exported | undefined {
  if (table.hold !== undefined) throw restoring("take a backup");
  demandLogs(table, "take a backup");
  const head = table.get(name);
  if (head === undefined || !exists(head)) return undefined;
  const { settings, state, failure, isStopRequested, createdAt, appendedAt, writtenAt, order } = head;
  const image: LogImage = {
    settings,
    state,
    failure,
    isStopRequested,
    createdAt,
    appendedAt,
    writtenAt,
    order,
    isHeld: head.heldAt > 0,
    firstOffset: offsetAt(head, head.dropped),
    lastOffset: offsetAt(head, head.count),
    producers: Array.from(
      head.producers?.values() ?? [],
      (each) => ({ ...each, offset: offsetAt(head, each.position) }),
    ),
  };
  const query: Query = { direction: "forward", offset, limit, bytesMax, isFresh: true };
  const { entries } = forward(table, head, query, undefined);
  // An export passes each log once. Its blocks would displace those of readers, and outlive a garbage collection.
  table.blocks.uncache(head);
  return { image, entries };
}
