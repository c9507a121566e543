/** The encodings of writes and their results. Those of writes and settings are stored, so they must never change. */
import {
  BYTES,
  checked,
  type Codec,
  FLAG,
  list,
  nullable,
  oneOf,
  record,
  repeating,
  union,
  whole,
} from "../../lib/codec/codec.ts";
import { wrong } from "../../lib/codec/shape.ts";
import type { ByteReader } from "../../lib/codec/varint.ts";
import { isOffset } from "../../lib/offset.ts";
import type { LogImage, LogSummary, Piece } from "../log/archive.ts";
import type { NoteChange } from "../log/backlogs.ts";
import {
  type Append,
  type Closing,
  type Create,
  type LatestAppend,
  type LogInfo,
  type LogSettings,
  OUTCOMES,
  type ProducerMark,
  type Query,
  type Retention,
  type Slice,
  type StoredEntry,
  type Write,
  type Written,
} from "../log/store.ts";

/**
 * A write, or the leader's reminder to apply what is due in a log. The log fails if `heldAt` still is the index of its
 * latest append with `holdMs`.
 */
export type Change = Write | { readonly kind: "expire"; readonly heldAt: number } | RestoreStep | {
  readonly kind: "move";
  readonly stage: Stage;
};

/** The stages of a move to Redis, in order: see move.ts. */
export const STAGES = ["begun", "frozen", "moved"] as const;
export type Stage = typeof STAGES[number];

/** See `LogArchive`. The outcome is `done`, `full`, or `fenced` if another restore has taken over. */
export type RestoreStep =
  | { readonly kind: "hold" | "claim" | "release"; readonly token: number }
  | { readonly kind: "load"; readonly token: number; readonly piece: Piece | null };

export interface NamedChange {
  readonly name: string;
  readonly change: Change;
}

/** The encoding of a change lacks this. It travels as the capacity of a batch, or as the topic of a call. */
export function makesRoom({ change }: NamedChange): boolean {
  return (change.kind === "append" || change.kind === "create") && change.makesRoom === true;
}

/** What the store may hold. */
export interface Capacity {
  /** For the entries of all logs. */
  readonly bytesMax: number;
  /** For what stays in memory of each log, even with a disk. */
  readonly headBytesMax: number;
}

/** One command in Raft's log. It carries the proposer's time and limits, so that all nodes decide alike. */
export interface Batch extends Capacity {
  /** A random number, by which the proposer recognizes its batch. */
  readonly id: number;
  readonly time: number;
  readonly changes: readonly NamedChange[];
  /** Set once the cluster has enabled `UPKEEP`. A full store then makes room as eviction.ts says. */
  readonly hasUpkeep?: boolean;
}

export const NUMBER: Codec<number> = whole("a number", 0);
export const TEXT: Codec<string> = {
  write: (writer, value) => writer.text(value),
  read: (reader) => reader.text(Infinity, 0),
};
export const STATE: Codec<LogInfo["state"]> = oneOf("state", ["open", "closed", "failed"]);
/** A whole number from -1. */
const PREVIOUS: Codec<number> = {
  write: (writer, value) => writer.varint(value + 1),
  read: (reader) => reader.varint() - 1,
};

export function optional<Value>(codec: Codec<Value>): Codec<Value | undefined> {
  return {
    write: (writer, value) => {
      FLAG.write(writer, value !== undefined);
      if (value !== undefined) codec.write(writer, value);
    },
    read: (reader) => FLAG.read(reader) ? codec.read(reader) : undefined,
  };
}

/** Appends `fields` to the values that `has` accepts. The others keep their encoding. Must end the whole encoding. */
export function extended<Base extends object, More extends object>(
  base: Codec<Base>,
  fields: Codec<More>,
  has: (value: Base & Partial<More>) => boolean,
): Codec<Base & Partial<More>> {
  return {
    write(writer, value) {
      base.write(writer, value);
      if (has(value)) fields.write(writer, value as Base & More);
    },
    read(reader) {
      const value = base.read(reader);
      return reader.done ? value : Object.assign(value, fields.read(reader));
    },
  };
}

const LIMIT = optional(NUMBER);
const SETTINGS_FIELDS = {
  contentType: TEXT,
  ttlMs: LIMIT,
  expiresAt: LIMIT,
  idleMs: LIMIT,
  retain: optional(record<Retention>({ entries: LIMIT, bytes: LIMIT, ageMs: LIMIT })),
};
export const SETTINGS: Codec<LogSettings> = record<LogSettings>(SETTINGS_FIELDS);
const CLOSE = optional(record<Closing>({ failure: nullable(TEXT) }));
const MARK = { epoch: NUMBER, sequence: NUMBER, checksum: NUMBER };

const OFFSET = checked(TEXT, (value) => {
  if (!isOffset(value)) throw wrong("an offset", value);
});

/** Backups have this encoding, too. */
export const PIECE: Codec<Piece> = record<Piece>({
  image: optional(record<LogImage>({
    settings: SETTINGS,
    state: STATE,
    failure: nullable(TEXT),
    isStopRequested: FLAG,
    isHeld: FLAG,
    firstOffset: OFFSET,
    lastOffset: OFFSET,
    createdAt: NUMBER,
    appendedAt: NUMBER,
    writtenAt: NUMBER,
    order: optional(TEXT),
    producers: list(
      record<LogImage["producers"][number]>({ id: TEXT, ...MARK, offset: OFFSET, firstChecksum: LIMIT }),
    ),
  })),
  era: NUMBER,
  from: NUMBER,
  entries: list({
    write(writer, { time, bytes }) {
      writer.varint(time);
      writer.bytes(bytes);
    },
    read: (reader) => ({ time: reader.varint(), bytes: reader.bytes(Infinity) }),
  }),
  isLast: FLAG,
});

export const SUMMARY: Codec<LogSummary> = record<Omit<LogSummary, "offsets">>({
  name: TEXT,
  entries: NUMBER,
  bytes: NUMBER,
  appendedAt: NUMBER,
  retain: SETTINGS_FIELDS.retain,
});

const APPEND = {
  entries: list(BYTES),
  settings: optional(repeating(SETTINGS)),
  replacesSettings: optional(FLAG),
  mediaType: optional(TEXT),
  producer: optional(record<ProducerMark>({ id: TEXT, ...MARK, previous: optional(PREVIOUS) })),
  version: optional(TEXT),
  holdMs: LIMIT,
  close: CLOSE,
};
const APPEND_KIND = Uint8Array.of(0);
/** An append with `once` begins with this byte and that field. */
const ONCE_KIND = Uint8Array.of(255);
const ONCE = record({ key: TEXT, checksum: NUMBER });
const OF_BACKLOG = { shard: NUMBER, consumer: TEXT };
type Encoded =
  | Exclude<Change, Append | Create>
  | Omit<Append, "once" | "isFromClient" | "makesRoom">
  | Omit<Create, "makesRoom">;
const CHANGE = union<Encoded, "kind">("kind", {
  append: APPEND,
  create: { settings: SETTINGS, entries: list(BYTES), close: CLOSE },
  touch: {},
  stop: {},
  delete: {},
  expire: { heldAt: NUMBER },
  erase: { offsets: list(OFFSET) },
  clear: {},
  configure: { settings: SETTINGS },
  hold: { token: NUMBER },
  claim: { token: NUMBER },
  load: { token: NUMBER, piece: nullable(PIECE) },
  release: { token: NUMBER },
  move: { stage: oneOf("stage", STAGES) },
  post: { notes: list(record<NoteChange>({ key: TEXT, expected: TEXT, value: TEXT })) },
  enrol: { consumer: TEXT, terms: TEXT },
  tell: { holder: TEXT, entries: list(BYTES) },
  sweep: { shard: NUMBER, holder: TEXT },
  ack: { ...OF_BACKLOG, cursor: OFFSET },
  shed: { ...OF_BACKLOG, bytesMax: NUMBER },
  redact: { ...OF_BACKLOG, cursors: list(OFFSET) },
  trim: { offset: OFFSET },
});

/** Every node reads every append, and a literal is several times as fast as the loop of `union()`. */
function readChange(reader: ByteReader): Change {
  if (!reader.skip(APPEND_KIND)) {
    return reader.skip(ONCE_KIND)
      ? { once: ONCE.read(reader), ...readChange(reader) as Append }
      : CHANGE.read(reader);
  }
  return {
    kind: "append",
    entries: APPEND.entries.read(reader),
    settings: APPEND.settings.read(reader),
    replacesSettings: APPEND.replacesSettings.read(reader),
    mediaType: APPEND.mediaType.read(reader),
    producer: APPEND.producer.read(reader),
    version: APPEND.version.read(reader),
    holdMs: APPEND.holdMs.read(reader),
    close: APPEND.close.read(reader),
  };
}

export const CHANGES: Codec<readonly NamedChange[]> = list<NamedChange>({
  write(writer, { name, change }) {
    TEXT.write(writer, name);
    if (change.kind === "append" && change.once !== undefined) {
      writer.rest(ONCE_KIND);
      ONCE.write(writer, change.once);
    }
    CHANGE.write(writer, change);
  },
  read: (reader) => ({ name: TEXT.read(reader), change: readChange(reader) }),
});

export const BATCH: Codec<Batch> = extended(
  record<Omit<Batch, "hasUpkeep">>({
    id: NUMBER,
    time: NUMBER,
    bytesMax: NUMBER,
    headBytesMax: NUMBER,
    changes: CHANGES,
  }),
  record({ hasUpkeep: FLAG }),
  ({ hasUpkeep }) => hasUpkeep === true,
);

export const WRITTEN: Codec<Written> = record<Omit<Written, "deleted" | "isCrowded" | "isOutOfMemory">>({
  outcome: oneOf("outcome", OUTCOMES),
  offset: TEXT,
  isClosed: FLAG,
  producer: optional(record<LatestAppend>({ ...MARK, offset: TEXT, firstChecksum: optional(NUMBER) })),
});

export const QUERY: Codec<Query> = record<Omit<Query, "mayLag" | "awaitsLossCheck">>({
  direction: oneOf("direction", ["forward", "backward"]),
  offset: optional(TEXT),
  limit: NUMBER,
  bytesMax: NUMBER,
  isFresh: FLAG,
  isLive: optional(FLAG),
});

type OnlyInRedis = "appendedAt" | "lostAt" | "isIntact" | "isCheckingLoss" | "clockShiftMs";
const FIRST_SLICE = record<Omit<Slice, "eraFloor" | "version" | OnlyInRedis>>({
  info: optional(record<LogInfo>({
    ...SETTINGS_FIELDS,
    state: STATE,
    failure: nullable(TEXT),
    firstOffset: TEXT,
    lastOffset: TEXT,
    entries: NUMBER,
    bytes: NUMBER,
    createdAt: NUMBER,
  })),
  isStopRequested: FLAG,
  entries: list(record<StoredEntry>({ offset: TEXT, time: NUMBER, bytes: BYTES })),
  start: TEXT,
  isCompacted: FLAG,
  generation: NUMBER,
});
/** Only nodes with `ERA_FLOOR` can read that field. */
export const SLICE: Codec<Slice> = extended(
  FIRST_SLICE,
  extended(record({ eraFloor: NUMBER }), record({ version: TEXT }), ({ version }) => version !== undefined),
  (slice) => "eraFloor" in slice,
);
