/**
 * The stored form of a document's log: the records of ../../store/log/records.ts. Those of other writers may lie between
 * the pieces of one.
 *
 *   head = kind: 1 byte | writer: varint
 */
import type { Bytes } from "../../lib/bytes.ts";
import { concatBytes, hex, unhex } from "../../lib/bytes.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { countOf, nextOffset } from "../../lib/offset.ts";
import { cutRecord, entryOfPiece, isLastPiece, Joiner, readPiece } from "../../store/log/records.ts";
import type { StoredEntry } from "../../store/log/store.ts";

export const PREFIX = "./documents/";
/** Such a log has one snapshot: what a document had before the database replaced it. */
export const REPLACED_PREFIX = "./replaced/";
/**
 * Each erasure gives the log a new type, with a random suffix. So the store refuses the appends of earlier copies. A
 * replacement does the same with a further suffix, which begins with `r`.
 */
export const CONTENT_TYPE = "application/x-flotilla-document.1";

export const KINDS = {
  /** Updates of Yjs, each behind its length. The last one may be `EMPTY_UPDATE` with a stamp behind it: see stamps.ts. */
  updates: 1,
  /** Like `updates`, with the whole document. It cancels the records whose last piece is still missing. */
  snapshot: 2,
  /**
   * The count of the offset up to which the application has stored the log. `SAVED_VERSION` may follow, with a byte that
   * is 1 for a closed document, and perhaps a digest. Or else `HASH_VERSION` may follow, with a `Tail.stateHash`. That
   * is a record of its own before the one with the digest, which has no room for more. A release reads only the count
   * of a version that it does not know.
   */
  saved: 3,
  /** Nothing. The only entry of an erased document. */
  erased: 4,
  /** Like `updates`, with what `onLoadDocument` has put into an empty log, which may be nothing. */
  filled: 5,
} as const;

const HEAD_BYTES_MAX = 24;
/** No authors, and no deletions. Yjs reads no further, so release 0.6 ignores a stamp. */
const EMPTY_UPDATE = Uint8Array.of(0, 0);
const SAVED_VERSION = 2;
const HASH_VERSION = 3;
const REPLACEMENT = /\.r\w+$/;
const WHAT = "an entry of a document";

export interface LogRecord {
  readonly kind: number;
  readonly writer: number;
  readonly body: Uint8Array;
  /** That of its last piece. */
  readonly offset: string;
}

/** The state of a log whose content the application has stored. */
export interface Saved {
  /** Whether the node that has written this was closing the document. */
  readonly isClosed: boolean;
  /** That of what `onLoadDocument` has given, if that is known to have had the same text. */
  readonly digest: string | undefined;
}

/** Whether a change in the database wins over a log that ends like this. */
export function isSealed(saved: Saved | undefined): boolean {
  return saved?.isClosed === true && saved.digest !== undefined;
}

export function typeAfterReplacement(contentType: string, id: string): string {
  return `${contentType.replace(REPLACEMENT, "")}.r${id}`;
}

/** Whether the document was erased between two types of its log. */
export function wasErasedBetween(earlier: string, later: string): boolean {
  const erasure = later.replace(REPLACEMENT, "");
  return erasure !== CONTENT_TYPE && erasure !== earlier.replace(REPLACEMENT, "");
}

export function piecesOf(kind: number, writer: number, body: Uint8Array, entryBytesMax: number): Bytes[] {
  const writeHead = (entry: ByteWriter): void => {
    entry.byte(kind);
    entry.varint(writer);
  };
  return cutRecord(body, entryBytesMax - HEAD_BYTES_MAX).map((piece) => entryOfPiece(writeHead, piece));
}

export function bodyOf(updates: readonly Uint8Array[], stamp?: Bytes): Bytes {
  const body = new ByteWriter();
  for (const update of updates) body.bytes(update);
  if (stamp !== undefined) body.bytes(concatBytes(EMPTY_UPDATE, stamp));
  return body.take();
}

export function updatesIn(record: LogRecord): Uint8Array[] {
  return partsOf(record).filter((part) => !hasStamp(part));
}

/** Returns a copy, which does not keep the record in memory. */
export function stampIn(record: LogRecord): Bytes | undefined {
  const last = partsOf(record).at(-1);
  return last !== undefined && hasStamp(last)
    ? new Uint8Array(last.subarray(EMPTY_UPDATE.length))
    : undefined;
}

function hasStamp(part: Uint8Array): boolean {
  return part.length > EMPTY_UPDATE.length && part[0] === 0 && part[1] === 0;
}

function partsOf({ kind, body }: LogRecord): Uint8Array[] {
  const updates: Uint8Array[] = [], reader = new ByteReader(body, WHAT);
  if (kind === KINDS.saved || kind === KINDS.erased) return updates;
  while (!reader.done) updates.push(reader.bytes(Infinity));
  return updates;
}

export function savedUpTo(offset: string, details: Uint8Array = new Uint8Array()): Bytes {
  const body = new ByteWriter();
  body.varint(countOf(offset));
  body.rest(details);
  return body.take();
}

/** Returns the entries of one append that notes the state of a log which ends at `offset`. */
export function entriesOfNote(offset: string, { isClosed, digest }: Saved, stateHash?: string): Bytes[] {
  const entriesOf = (after: string, head: number[], hash = ""): Bytes[] =>
    piecesOf(KINDS.saved, 0, savedUpTo(after, Uint8Array.of(...head, ...unhex(hash))), Infinity);
  const head = [SAVED_VERSION, isClosed ? 1 : 0];
  if (stateHash === undefined) return entriesOf(offset, head, digest);
  return [...entriesOf(offset, [HASH_VERSION], stateHash), ...entriesOf(nextOffset(offset), head, digest)];
}

/** Returns undefined unless the application has stored all entries before this record. */
export function savedIn(record: LogRecord): Saved | undefined {
  const details = detailsIn(record);
  if (details === undefined) return undefined;
  if (details[0] !== SAVED_VERSION) return { isClosed: false, digest: undefined };
  return { isClosed: details[1] === 1, digest: details.length > 2 ? hex(details.subarray(2)) : undefined };
}

export function stateHashIn(record: LogRecord): string | undefined {
  const details = detailsIn(record);
  return details?.[0] === HASH_VERSION ? hex(details.subarray(1)) : undefined;
}

/** Returns what follows the count of a `saved` record, unless another entry has come before it. */
function detailsIn({ kind, body, offset }: LogRecord): Uint8Array | undefined {
  const reader = new ByteReader(body, WHAT);
  return kind === KINDS.saved && reader.varint() === countOf(offset) - 1 ? reader.rest() : undefined;
}

/** Joins the pieces of one log. */
export class Assembler {
  /** By writer, oldest first. */
  readonly #unfinished = new Map<number, { readonly after: string; readonly joiner: Joiner }>();

  /** The position before the oldest record whose last piece is missing. The log must not be trimmed beyond it. */
  get unfinishedAfter(): string | undefined {
    return this.#unfinished.values().next().value?.after;
  }

  /** Takes the entry after the position `after`. Returns the record that it completes. Throws `malformed`. */
  take({ bytes, offset }: StoredEntry, after: string): LogRecord | undefined {
    const reader = new ByteReader(bytes, WHAT);
    const kind = reader.byte();
    const writer = reader.varint();
    const piece = readPiece(reader);
    const isFirst = piece.index === 0;
    const isLast = isLastPiece(piece);
    const begun = isFirst ? { after, joiner: new Joiner() } : this.#unfinished.get(writer);
    if (isFirst || isLast) this.#unfinished.delete(writer);
    // Otherwise a writer that has crashed between two pieces would hold back every trim.
    if (isLast && kind === KINDS.snapshot) this.#unfinished.clear();
    if (begun === undefined) return undefined;
    if (!isLast) this.#unfinished.set(writer, begun);
    const body = begun.joiner.add(piece);
    return body === undefined ? undefined : { kind, writer, body, offset };
  }
}
