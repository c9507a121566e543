/** The _head_ of a log is all that a node knows of it besides its entries. It stays in memory. */
import { type Codec, FLAG, list, nullable, record, whole } from "../../lib/codec/codec.ts";
import { countOf, eraOf, offsetOf } from "../../lib/offset.ts";
import { LEASE_TABLE } from "../log/backlogs.ts";
import { type LogInfo, type LogSettings, PASSING_PRODUCER_MS } from "../log/store.ts";
import type { Block } from "./blocks.ts";
import { extended, NUMBER, optional, SETTINGS, STATE, TEXT } from "./codecs.ts";

/** What the store's limits count for a head, for a producer, and for an entry besides its content. */
export const HEAD_BYTES = 1_024;
export const PRODUCER_BYTES = 256;
export const ENTRY_BYTES = 16;
/** A cleared history counts less, so that clearing makes room for new ones at once. */
const CLEARED_HEAD_BYTES = 256;
/** Old entries are dropped this much later at most, so that a steady log does not need a command for each one. */
const AGE_SLACK_MS_MAX = 60_000;

/** The names of the heads that have the `once` keys of a history, a consumer's backlog, and a presence record. */
export const ONCE_PREFIX = "/once";
export const BACKLOG_PREFIX: string = `${LEASE_TABLE}/backlogs/`;
export const PRESENCE_PREFIX: string = `${LEASE_TABLE}/claims/`;

export interface Producer {
  readonly id: string;
  readonly epoch: number;
  readonly sequence: number;
  readonly checksum: number;
  /** That of sequence 0 in this epoch. */
  readonly firstChecksum?: number | undefined;
  /** The log's `count` after the producer's latest append. */
  readonly position: number;
  /** When a passing producer last wrote; 0 for the others. */
  readonly passedAt: number;
}

export interface Era {
  readonly era: number;
  /** The position of the era's first entry. */
  readonly from: number;
}

/** The replicated part of a head. Times are in milliseconds since the Unix epoch. */
export interface HeadFields extends Partial<Deletions> {
  readonly name: string;
  settings: LogSettings;
  /** Oldest first. Empty if the log does not exist, and the head only remembers a request to stop. */
  eras: readonly Era[];
  state: LogInfo["state"];
  failure: string | null;
  isStopRequested: boolean;
  /** The log keeps the entries after position `dropped`, up to position `count`. */
  dropped: number;
  count: number;
  bytes: number;
  readonly createdAt: number;
  oldestAt: number;
  appendedAt: number;
  writtenAt: number;
  order: string | undefined;
  holdMs: number;
  /** The index of the Raft entry that last set `holdMs`; 0 if there is none. */
  heldAt: number;
  /** Least recently used first. */
  producers: Map<string, Producer> | undefined;
}

/** See ../log/deletions.ts. A head without deletions is stored without these fields. */
export interface Deletions {
  /** How many of the kept entries are tombstones, and how many are notices. */
  tombstones: number;
  notices: number;
  /** A copy with fewer entries than this may have messages that were deleted since. 0 if there was no deletion. */
  editedAt: number;
}

export interface Head extends Omit<HeadFields, keyof Deletions>, Deletions {
  key: number;
  /** Follows from the name. Only a `log` is listed, lingers and counts as a log; a backlog has a limit of its own. */
  readonly role: "log" | "once" | "consumers";
  blocks: Block[] | undefined;
  /** This node has the entries after this position. Those up to `dropped` linger. */
  freed: number;
  /** This node's blocks have no bytes of the entries up to this position. */
  wiped: number;
  /** When this node learned of `heldAt`, by its monotonic clock. */
  heardAt: number;
}

const PRODUCER_FIELDS = {
  id: TEXT,
  epoch: NUMBER,
  sequence: NUMBER,
  checksum: NUMBER,
  position: NUMBER,
  passedAt: NUMBER,
};
/** A byte says which of these lists follows: none, one without `firstChecksum`, or one with it. */
const PRODUCERS = list(record<Producer>({ ...PRODUCER_FIELDS, firstChecksum: optional(NUMBER) }));
const PRODUCER_LISTS = [undefined, list(record<Omit<Producer, "firstChecksum">>(PRODUCER_FIELDS)), PRODUCERS];
const PRODUCER_LIST = whole("a kind of list", 0, PRODUCER_LISTS.length - 1);

/** This encoding is stored. */
export const HEAD: Codec<HeadFields> = extended(
  record<Omit<HeadFields, keyof Deletions>>({
    name: TEXT,
    settings: SETTINGS,
    eras: list(record<Era>({ era: NUMBER, from: NUMBER })),
    state: STATE,
    failure: nullable(TEXT),
    isStopRequested: FLAG,
    dropped: NUMBER,
    count: NUMBER,
    bytes: NUMBER,
    createdAt: NUMBER,
    oldestAt: NUMBER,
    appendedAt: NUMBER,
    writtenAt: NUMBER,
    order: optional(TEXT),
    holdMs: NUMBER,
    heldAt: NUMBER,
    producers: {
      write(writer, producers) {
        PRODUCER_LIST.write(writer, PRODUCER_LISTS.indexOf(producers && PRODUCERS));
        if (producers !== undefined) PRODUCERS.write(writer, [...producers.values()]);
      },
      read(reader) {
        const producers = PRODUCER_LISTS[PRODUCER_LIST.read(reader)]?.read(reader);
        return producers && new Map(producers.map((producer) => [producer.id, producer]));
      },
    },
  }),
  record<Deletions>({ tombstones: NUMBER, notices: NUMBER, editedAt: NUMBER }),
  ({ editedAt = 0 }) => editedAt > 0,
);

/** Lists all properties, so that all heads have one compact shape. */
export function headOf(
  fields: Pick<HeadFields, "name" | "settings" | "createdAt"> & Partial<HeadFields>,
  key: number,
  heardAt: number,
): Head {
  const { name, settings, createdAt } = fields;
  return {
    name,
    settings,
    eras: fields.eras?.slice() ?? [],
    state: fields.state ?? "open",
    failure: fields.failure ?? null,
    isStopRequested: fields.isStopRequested ?? false,
    dropped: fields.dropped ?? 0,
    count: fields.count ?? 0,
    bytes: fields.bytes ?? 0,
    createdAt,
    oldestAt: fields.oldestAt ?? createdAt,
    appendedAt: fields.appendedAt ?? createdAt,
    writtenAt: fields.writtenAt ?? createdAt,
    order: fields.order,
    holdMs: fields.holdMs ?? 0,
    heldAt: fields.heldAt ?? 0,
    producers: fields.producers,
    tombstones: fields.tombstones ?? 0,
    notices: fields.notices ?? 0,
    editedAt: fields.editedAt ?? 0,
    key,
    role: name.startsWith(LEASE_TABLE) ? "consumers" : name.startsWith(ONCE_PREFIX) ? "once" : "log",
    blocks: undefined,
    freed: fields.dropped ?? 0,
    wiped: 0,
    heardAt,
  };
}

export function exists(head: HeadFields | undefined): boolean {
  return head !== undefined && head.eras.length > 0;
}

export function entryBytesOf({ bytes, count, dropped }: HeadFields): number {
  return bytes + (count - dropped) * ENTRY_BYTES;
}

/** Requests to stop a missing log have a limit of their own. */
export function headBytesOf(head: HeadFields): number {
  if (!exists(head)) return 0;
  const isCleared = head.notices === 1 && head.count - head.dropped === 1;
  return (isCleared ? CLEARED_HEAD_BYTES : HEAD_BYTES) + (head.producers?.size ?? 0) * PRODUCER_BYTES;
}

export function messagesOf({ count, dropped, tombstones = 0, notices = 0 }: HeadFields): number {
  return count - dropped - tombstones - notices;
}

export function offsetAt({ eras }: HeadFields, position: number): string {
  let at = eras.length - 1;
  while (at > 0 && (eras[at] as Era).from > position) at--;
  return offsetOf((eras[at] as Era).era, position);
}

/** Returns the highest position, from `dropped` on, whose offset does not sort after `offset`; else `dropped`. */
export function positionAt({ eras, dropped, count }: HeadFields, offset: string): number {
  const wanted = eraOf(offset), at = eras.findLastIndex(({ era }) => era <= wanted), found = eras[at];
  if (found === undefined) return dropped;
  const end = (eras[at + 1]?.from ?? count + 1) - 1;
  const position = found.era < wanted ? end : Math.min(Math.max(countOf(offset), found.from - 1), end);
  return Math.max(position, dropped);
}

export function infoOf(head: HeadFields): LogInfo {
  const { settings, state, failure, dropped, count, bytes, createdAt } = head;
  return {
    contentType: settings.contentType,
    ttlMs: settings.ttlMs,
    expiresAt: settings.expiresAt,
    idleMs: settings.idleMs,
    retain: settings.retain,
    state,
    failure,
    firstOffset: offsetAt(head, dropped),
    lastOffset: offsetAt(head, count),
    entries: messagesOf(head),
    bytes,
    createdAt,
  };
}

export function deletedAt(
  { settings: { ttlMs = Infinity, expiresAt = Infinity }, writtenAt }: HeadFields,
): number {
  return Math.min(writtenAt + ttlMs, expiresAt);
}

export function idleAt({ settings: { idleMs = Infinity }, state, appendedAt }: HeadFields): number {
  return state === "open" ? appendedAt + idleMs : Infinity;
}

/** When the oldest producer may be forgotten. */
export function forgetsAt({ producers }: HeadFields): number {
  return (producers?.values().next().value?.passedAt || Infinity) + PASSING_PRODUCER_MS;
}

/** When time alone will next change the log, apart from `holdMs`. Infinity if it never will. */
export function dueAt(head: HeadFields): number {
  const ageMs = head.count > head.dropped ? head.settings.retain?.ageMs ?? Infinity : Infinity;
  const agedAt = head.oldestAt + ageMs + Math.min(ageMs / 10, AGE_SLACK_MS_MAX);
  return Math.min(deletedAt(head), idleAt(head), forgetsAt(head), agedAt);
}
