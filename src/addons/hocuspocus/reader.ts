import type { Bytes } from "../../lib/bytes.ts";
import { shown } from "../../lib/errors.ts";
import { eraOf } from "../../lib/offset.ts";
import { unknownFormat } from "../../store/log/records.ts";
import type { LogInfo, LogStore, Query, Slice } from "../../store/log/store.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import {
  Assembler,
  CONTENT_TYPE,
  KINDS,
  type LogRecord,
  type Saved,
  savedIn,
  stampIn,
  stateHashIn,
  updatesIn,
} from "./records.ts";

const SLICE = { limit: 1_000, bytesMax: 262_144 } as const;
/** Enough for the two entries of a note. */
const LAST_ENTRIES: Query = { direction: "backward", limit: 2, bytesMax: 256, isFresh: true };

/** What the end of a log says. */
export interface Tail {
  readonly offset: string;
  readonly contentType: string;
  /** The size of the whole log. */
  readonly bytes: number;
  /** Whether the document was erased, or was emptied for a row that is gone. */
  readonly isEmpty: boolean;
  readonly isErased: boolean;
  /** Whether later entries may be lost, as after a restore. */
  readonly mayBeCut: boolean;
  readonly saved: Saved | undefined;
  /** The SHA-256 of the log's document as one update, if `onLoadDocument` has given exactly that. */
  readonly stateHash: string | undefined;
}

/** A tail that was read before a load has had its turn. */
export interface EarlyTail {
  readonly tail: Tail | undefined;
  readonly readAt: number;
}

/** Whether a log ends with an edit that no save has covered. */
export function isUnsaved(tail: Tail | undefined): tail is Tail {
  return tail !== undefined && !tail.isEmpty && tail.saved === undefined;
}

/** Resolves with undefined if there is no log. */
export async function tailOf(store: Pick<LogStore, "read">, name: string): Promise<Tail | undefined> {
  const { info, entries, eraFloor = 0 } = await store.read(name, LAST_ENTRIES);
  if (info === undefined) return undefined;
  demandKnownFormat(name, info);
  const [record, previous] = entries.map((entry) => new Assembler().take(entry, "")).reverse();
  const saved = record && savedIn(record);
  const isErased = record?.kind === KINDS.erased;
  return {
    offset: info.lastOffset,
    contentType: info.contentType,
    bytes: info.bytes,
    isEmpty: entries.length === 0 || isErased,
    isErased,
    mayBeCut: eraOf(info.lastOffset) < eraFloor,
    saved,
    stateHash: saved && previous && stateHashIn(previous),
  };
}

/** Resolves with what `inspect` says of a document that has all of a log. */
export async function inspectLog<Result>(
  store: Pick<LogStore, "read" | "peek">,
  name: string,
  inspect: (doc: Doc, latestDigest: string | undefined) => Result | Promise<Result>,
): Promise<Result> {
  // Keeps what the application's own options have kept.
  const doc = new Y.Doc({ gc: false });
  let latestDigest: string | undefined;
  const take = (records: readonly LogRecord[]): void => {
    for (const record of records) latestDigest = savedIn(record)?.digest ?? latestDigest;
    doc.transact(() => records.flatMap(updatesIn).forEach((update) => Y.applyUpdate(doc, update)));
  };
  try {
    const isWhole = await new Reader(store, name).read(true, take);
    return await (isWhole ? inspect(doc, latestDigest) : inspectLog(store, name, inspect));
  } finally {
    doc.destroy();
  }
}

/** Resolves with a reader that has passed all records of a log to `take`, some perhaps twice. */
export async function readLog(
  store: Pick<LogStore, "read" | "peek">,
  name: string,
  take: (records: readonly LogRecord[]) => void = () => {},
): Promise<Reader> {
  const reader = new Reader(store, name);
  return await reader.read(true, take) ? reader : await readLog(store, name, take);
}

function demandKnownFormat(name: string, { contentType }: LogInfo): void {
  if (`${contentType}.`.startsWith(`${CONTENT_TYPE}.`)) return;
  throw unknownFormat(`read the log ${shown(name)}`, contentType);
}

/** Reads the records of a document's log from its start, once. */
export class Reader {
  /** The position after the latest entry. Undefined while the log does not exist. */
  offset: string | undefined;
  info: LogInfo | undefined;
  /** Whether the log has all that the application had when it began. */
  isFilled = false;
  /** What the latest entry says. */
  saved: Saved | undefined;
  /** That of the last editor. */
  stamp: Bytes | undefined;
  readonly assembler: Assembler = new Assembler();
  readonly #store: Pick<LogStore, "read" | "peek">;
  readonly #name: string;
  #generation: number | undefined;
  #eraFloor: number | undefined;

  constructor(store: Pick<LogStore, "read" | "peek">, name: string) {
    this.#store = store;
    this.#name = name;
  }

  /**
   * Passes on the records up to the end of the log. Resolves with false if this reader cannot go on, because the log
   * was trimmed beyond it, was erased, or may have lost entries.
   */
  async read(isFresh: boolean, take: (records: readonly LogRecord[]) => void): Promise<boolean> {
    for (;; isFresh = false) {
      const { offset } = this;
      const query: Query = {
        direction: "forward",
        offset,
        ...SLICE,
        isFresh,
        isLive: true,
        mayLag: !isFresh,
      };
      const slice = (isFresh ? undefined : this.#store.peek?.(this.#name, query)) ??
        await this.#store.read(this.#name, query);
      if (!this.#continuesWith(slice)) return false;
      const { info, entries } = slice, records: LogRecord[] = [];
      [this.info, this.#generation] = [info, slice.generation];
      if (info === undefined) return true;
      demandKnownFormat(this.#name, info);
      this.#eraFloor = slice.eraFloor;
      this.offset = slice.start;
      for (const entry of entries) {
        const record = this.assembler.take(entry, this.offset);
        if (record !== undefined) records.push(record);
        this.saved = record && savedIn(record);
        // The entries before a snapshot are trimmed, and that of release 0.6 has no stamp.
        if (record?.kind === KINDS.snapshot) this.stamp = undefined;
        this.stamp = (record && stampIn(record)) ?? this.stamp;
        // Release 0.5 has written no `filled` for a document that began empty.
        this.isFilled ||= record?.kind === KINDS.filled || record?.kind === KINDS.snapshot ||
          this.saved !== undefined;
        this.offset = entry.offset;
      }
      if (records.length > 0) take(records);
      if (entries.length === 0 || this.offset >= info.lastOffset) return true;
    }
  }

  #continuesWith({ info, generation, eraFloor, isCompacted }: Slice): boolean {
    if (generation !== (this.#generation ?? generation)) return false;
    return this.info === undefined ||
      (!isCompacted && info?.contentType === this.info.contentType && eraFloor === this.#eraFloor);
  }
}
