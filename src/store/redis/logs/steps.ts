/**
 * Translates the calls of `LogStore` into the steps of the script, and its answers back. A text that the script only
 * keeps or compares travels as JSON within JSON, because Lua's parser refuses half a surrogate pair.
 */
import { getUint48 } from "../../../lib/bytes.ts";
import { countOf, eraOf, offsetOf, ZERO_OFFSET } from "../../../lib/offset.ts";
import type { BacklogWrite } from "../../log/backlogs.ts";
import {
  type Append,
  type Edit,
  isHistory,
  isInternal,
  type ListQuery,
  type LogInfo,
  type LogSettings,
  mediaTypeOf,
  type Query,
  type Slice,
  type StoredEntry,
  type Write,
  type Written,
} from "../../log/store.ts";
import { onceKey, TIME_BYTES } from "../calls/keys.ts";
import { type PlainAppend, plainStep, type Reply, type Step } from "../calls/step.ts";

/** A slice, and in how many milliseconds its log expires or fails without a write; -1 if never. */
export interface DueSlice extends Slice {
  readonly dueInMs: number;
  /** The `generation` that the log's notices have until the next boundary. */
  readonly noticeGeneration: number;
}

type WriteAnswer = [outcome: Written["outcome"], id: string, isClosed: boolean, producerJson?: string];
export type ProducerAnswer = [
  epoch: number,
  sequence: number,
  checksum: number,
  id: string,
  firstChecksum?: number,
];
type LogAnswer = [
  settingsJson: string,
  isClosed: boolean,
  failureJson: string,
  firstId: string,
  lastId: string,
  entries: number,
  bytes: number,
  createdAt: number,
];
interface ReadAnswer {
  readonly dueInMs: number;
  readonly isStopRequested?: true;
  /** If Redis has evicted the whole log: when that would have expired. Added to the generation of the bucket. */
  readonly evicted?: number;
  /** Whether Redis has evicted the beginning of a log that should keep all entries. */
  readonly isCut?: true;
  readonly isIntact?: boolean;
  readonly appendedAt?: number;
  readonly order?: string;
  readonly log?: LogAnswer;
  readonly start?: string;
  /** Those of the entries, in the direction of the query. If all entries have one era, only the first has an id. */
  readonly ids?: readonly string[];
  readonly sizes?: readonly number[];
}

export class WriteStep implements Step<Written> {
  readonly name: string;
  readonly isWrite = true;
  readonly plain: PlainAppend | undefined;
  readonly entries: readonly Uint8Array[];
  readonly bytes: number;
  readonly decode: Step<Written>["decode"] = decodeWritten;
  readonly #write: Exclude<Write, BacklogWrite>;

  constructor(name: string, write: Exclude<Write, BacklogWrite>) {
    this.name = name;
    this.plain = write.kind === "append" && isPlain(name, write) ? write : undefined;
    this.entries = "entries" in write ? write.entries : [];
    this.bytes = this.entries.reduce((sum, { length }) => sum + length, 0);
    this.#write = write;
  }

  get isFromClient(): boolean {
    return this.#write.kind === "append" && this.#write.isFromClient === true;
  }

  get ownKey(): string | undefined {
    return this.#write.kind === "append" && this.#write.once !== undefined ? onceKey(this.name) : undefined;
  }

  /** Made on demand, because the short script does not need them. */
  get fields(): object {
    return "entries" in this.#write ? appendFields(this.#write, this.bytes) : { kind: this.#write.kind };
  }
}

function isPlain(name: string, append: Append): append is PlainAppend {
  const { entries, settings, mediaType, version, holdMs, close } = append;
  if (entries.length !== 1 || settings === undefined || (version ?? holdMs ?? close) !== undefined) {
    return false;
  }
  if (isHistory(name)) return mediaType === undefined;
  if (!isInternal(name)) return mediaType === undefined && append.replacesSettings !== true;
  return mediaType === undefined || mediaType === cachedFields(settings).mediaType;
}

/** Its result has the number of the copy that `wipeStep()` must complete, or 0: see script_edits.ts. */
export function editStep(name: string, edit: Edit): Step<Written & { readonly wipeGoal: number }> {
  const fields = edit.kind === "erase"
    ? { ...edit, ids: edit.offsets.map(idOfOffset) }
    : edit.kind === "trim"
    ? { kind: edit.kind, era: eraOf(edit.offset), count: countOf(edit.offset) }
    : { ...edit, settings: edit.kind === "configure" ? settingsFields(edit.settings) : undefined };
  const step = plainStep(name, fields, (answer) => {
    const [written, deleted, wipeGoal] = answer as [WriteAnswer, number, number];
    return { ...decodeWritten(written), deleted, wipeGoal };
  });
  return { ...step, isWrite: true, usesSpare: true };
}

/** Its result says whether the copy is complete. */
export function wipeStep(name: string, goal: number): Step<boolean> {
  return {
    ...plainStep(name, { kind: "wipe", goal, passesHold: true }, (answer) => answer === 1),
    usesSpare: true,
  };
}

/** A step without entries, which may run twice. */
export function readStep(
  name: string,
  { direction, offset, limit, bytesMax, isLive }: Query,
): Step<DueSlice> {
  const isBackward = direction === "backward";
  const id = offset === undefined ? undefined : idOfOffset(offset);
  return {
    name,
    isWrite: false,
    fields: { kind: "read", isBackward, isLive, id, limit: finite(limit), bytesMax: finite(bytesMax) },
    entries: [],
    bytes: 0,
    decode(answer, reply) {
      const { dueInMs, isStopRequested = false, log, start: startId = "" } = answer as ReadAnswer;
      const entries = entriesOf(answer as ReadAnswer, reply, isBackward);
      const start = offsetOfId(startId), info = log === undefined ? undefined : decodeInfo(log);
      const continues = offset === ZERO_OFFSET ? start === "" || countOf(start) === 0 : offset === start;
      const { isCut = false, evicted = 0, isIntact, appendedAt, order } = answer as ReadAnswer,
        { checkResult } = reply;
      const isCompacted = !isBackward && (offset === undefined ? isCut : !continues);
      return {
        info,
        isStopRequested,
        entries,
        start,
        isCompacted,
        generation: checkResult.generation + evicted,
        eraFloor: checkResult.eraFloor,
        lostAt: checkResult.lostAt,
        isCheckingLoss: checkResult.isCheckingLoss,
        isIntact,
        appendedAt,
        version: order,
        clockShiftMs: reply.clockShiftMs,
        noticeGeneration: reply.generation + evicted,
        dueInMs,
      };
    },
  };
}

function entriesOf({ ids = [], sizes = [] }: ReadAnswer, reply: Reply, isBackward: boolean): StoredEntry[] {
  const values = reply.take(sizes.reduce((sum, size) => sum + size, 0));
  let era = 0;
  let count = 0;
  let at = 0;
  const entries = sizes.map((size, index): StoredEntry => {
    const id = ids[index];
    if (id === undefined) count += isBackward ? -1 : 1;
    else [era, count] = partsOfId(id);
    const start = at;
    at += size;
    const bytes = values.subarray(start + TIME_BYTES, at);
    return { offset: offsetOf(era, count), time: getUint48(values, start), bytes };
  });
  return isBackward ? entries.reverse() : entries;
}

/** Lists the names of one bucket. It finds fewer than `limit` only if there are no more. */
export function listStep({ prefix, after, limit }: ListQuery, ofHistories: boolean): Step<readonly string[]> {
  const from = compareNames(after, prefix) < 0 ? `[${prefix}` : `(${after}`;
  return {
    name: undefined,
    isWrite: false,
    fields: { kind: "list", from: from.toWellFormed(), prefix: prefix.toWellFormed(), limit, ofHistories },
    entries: [],
    bytes: 0,
    decode: (answer) => (answer as { readonly names?: readonly string[] }).names ?? [],
  };
}

/** Compares by code points, as Redis does. The operator `<` compares UTF-16, in which surrogates sort too early. */
export function compareNames(a: string, b: string): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1);
}

function appendFields(write: Omit<Append, "kind"> & Pick<Write, "kind">, bytes: number): object {
  const { kind, entries, settings, replacesSettings, mediaType, producer, once, version, holdMs, close } =
    write;
  return {
    kind,
    sizes: entries.map(({ length }) => length),
    bytes,
    settings: settings && cachedFields(settings),
    replacesSettings,
    mediaType: mediaType?.toWellFormed(),
    producer: producer &&
      {
        ...producer,
        id: JSON.stringify(producer.id),
        previous: producer.previous ?? producer.sequence - 1,
        claims: producer.previous === -1,
      },
    once,
    order: version,
    holdMs: finite(holdMs),
    makesRoom: write.makesRoom,
    closes: close && true,
    failure: close && JSON.stringify(close.failure),
  };
}

interface SettingsFields extends Omit<LogSettings, "contentType"> {
  readonly json: string;
  readonly mediaType: string;
}

/** All publications under one rule have the same object as their settings. */
const fieldsBySettings = new WeakMap<LogSettings, SettingsFields>();

export function cachedFields(settings: LogSettings): SettingsFields {
  let fields = fieldsBySettings.get(settings);
  if (fields === undefined) fieldsBySettings.set(settings, fields = settingsFields(settings));
  return fields;
}

export function settingsFields(
  { contentType, ttlMs, expiresAt, idleMs, retain }: LogSettings,
): SettingsFields {
  const limits = {
    ttlMs: finite(ttlMs),
    expiresAt: finite(expiresAt),
    idleMs: finite(idleMs),
    retain: retain &&
      { entries: finite(retain.entries), bytes: finite(retain.bytes), ageMs: finite(retain.ageMs) },
  };
  const json = JSON.stringify({ contentType, ...limits });
  return { json, mediaType: mediaTypeOf(contentType).toWellFormed(), ...limits };
}

/** JSON has no `Infinity`. */
function finite(limit: number | undefined): number | undefined {
  return limit === Infinity ? Number.MAX_SAFE_INTEGER : limit;
}

function decodeWritten(answer: unknown, reply?: Reply): Written {
  const [outcome, id, isClosed, producerJson] = answer as WriteAnswer;
  const written = { outcome, offset: offsetOfId(id), isClosed };
  if (outcome === "full" && reply?.isOutOfMemory === true) return { ...written, isOutOfMemory: true };
  if (producerJson === undefined) return written;
  const [epoch, sequence, checksum, latestId, firstChecksum] = JSON.parse(producerJson) as ProducerAnswer;
  return { ...written, producer: { epoch, sequence, checksum, firstChecksum, offset: offsetOfId(latestId) } };
}

function decodeInfo(
  [settings, isClosed, failureJson, firstId, lastId, entries, bytes, createdAt]: LogAnswer,
): LogInfo {
  const failure = JSON.parse(failureJson) as string | null;
  return {
    ...JSON.parse(settings) as LogSettings,
    state: failure !== null ? "failed" : isClosed ? "closed" : "open",
    failure,
    firstOffset: offsetOfId(firstId),
    lastOffset: offsetOfId(lastId),
    entries,
    bytes,
    createdAt,
  };
}

/** The id of an entry in a Redis Stream is `era-count`. An empty id stands for no log. */
export function offsetOfId(id: string): string {
  return id === "" ? "" : offsetOf(...partsOfId(id));
}

function partsOfId(id: string): [era: number, count: number] {
  const dash = id.indexOf("-");
  return [Number(id.slice(0, dash)), Number(id.slice(dash + 1))];
}

export function idOfOffset(offset: string): string {
  return `${eraOf(offset)}-${countOf(offset)}`;
}
