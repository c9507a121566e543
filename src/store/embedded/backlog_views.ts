/** Answers the queries of ../log/backlogs.ts from a copy of the logs, for this node and for its peers. */
import { BYTES, FLAG, list, record } from "../../lib/codec/codec.ts";
import {
  type BacklogSize,
  type BacklogViews,
  type Census,
  type CensusQuery,
  type LeaseTable,
  NOT_ENROLLED,
  type Pending,
  type PendingQuery,
  type StoredEvent,
} from "../log/backlogs.ts";
import { isMessage } from "../log/deletions.ts";
import { consumerOf, notesOf, positionOf, sizeOf } from "./backlog_heads.ts";
import type { Topic } from "../../peers/rpc/log_calls.ts";
import { NUMBER, TEXT } from "./codecs.ts";
import type { LogCopy } from "./copy.ts";
import { BACKLOG_PREFIX, type Head, messagesOf, offsetAt } from "./head.ts";
import { demandLogs } from "./move.ts";
import type { LogTable } from "./table.ts";

const action = "read the backlogs of the consumers";

export const LEASE_TABLE_TOPIC: Topic<boolean, LeaseTable> = {
  number: 24,
  action,
  argument: FLAG,
  result: record<Omit<LeaseTable, "generation">>({
    shards: NUMBER,
    notes: list(record({ key: TEXT, value: TEXT })),
  }),
};
export const PENDING: Topic<PendingQuery, Pending> = {
  number: 25,
  action,
  argument: record<PendingQuery>({
    shard: NUMBER,
    consumer: TEXT,
    after: TEXT,
    limit: NUMBER,
    bytesMax: NUMBER,
  }),
  result: record<Pending>({
    terms: TEXT,
    dropped: NUMBER,
    start: TEXT,
    events: list(record<StoredEvent>({ id: TEXT, cursor: TEXT, time: NUMBER, bytes: BYTES })),
    end: TEXT,
  }),
};
export const CENSUS: Topic<CensusQuery, Census> = {
  number: 26,
  action,
  argument: record<CensusQuery>({ shard: NUMBER, withHolders: FLAG }),
  result: record<Census>({
    generation: NUMBER,
    backlogs: list(record<BacklogSize>({
      consumer: TEXT,
      terms: TEXT,
      events: NUMBER,
      bytes: NUMBER,
      oldestAt: NUMBER,
      dropped: NUMBER,
    })),
    holders: list(TEXT),
  }),
};

export const EMPTY_LEASE_TABLE: LeaseTable = { shards: 1, notes: [] };

export function viewsOf(copy: LogCopy): BacklogViews {
  return {
    leaseTable: async (isFresh) => isFresh ? await copy.current(leaseTableOf) : leaseTableOf(copy.table),
    pending: (query) => copy.current((table) => pendingOf(table, query)),
    census: ({ withHolders }) =>
      copy.current((table) => {
        demandLogs(table, action);
        return {
          generation: copy.generation,
          backlogs: table.backlogs.map(summaryOf),
          holders: withHolders ? table.presenceIndex.holders : [],
        };
      }),
  };
}

export function leaseTableOf(table: LogTable): LeaseTable {
  demandLogs(table, action);
  return { shards: 1, notes: Array.from(notesOf(table), ([key, value]) => ({ key, value })) };
}

/** Throws `storage-failed`. */
export function pendingOf(table: LogTable, { consumer, after, limit, bytesMax }: PendingQuery): Pending {
  demandLogs(table, action);
  const backlog = table.get(BACKLOG_PREFIX + consumer), events: StoredEvent[] = [];
  if (backlog === undefined) return NOT_ENROLLED;
  const handled = Math.max(backlog.holdMs, positionOf(backlog, after));
  const start = Math.max(handled, backlog.dropped);
  let end = start, size = 0;
  table.blocks.visit(backlog, start + 1, Math.min(start + limit, backlog.count), (position, time, bytes) => {
    size += bytes.byteLength;
    if (size > bytesMax && end > start) return false;
    const cursor = offsetAt(backlog, end = position);
    if (isMessage({ bytes })) events.push({ id: cursor, cursor, time, bytes });
    return true;
  });
  const terms = backlog.order as string;
  return {
    terms,
    dropped: start - handled,
    start: offsetAt(backlog, start),
    events,
    end: offsetAt(backlog, end),
  };
}

function summaryOf(backlog: Head): BacklogSize {
  const events = messagesOf(backlog);
  return {
    consumer: consumerOf(backlog),
    terms: backlog.order as string,
    events,
    bytes: sizeOf(backlog),
    oldestAt: events === 0 ? 0 : backlog.oldestAt,
    dropped: backlog.dropped - backlog.holdMs,
  };
}
