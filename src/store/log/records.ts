/**
 * A _record_ takes one entry of a log, or several _pieces_ if it is longer than an append may be. Actors and documents
 * store their records so, each with a head of its own. Numbers are varints.
 *
 *   entry = head | index | number of pieces | piece of the body
 *
 * The content type of the log names the version of the format.
 */
import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import { type ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { allocate } from "../../lib/slab.ts";

export interface RecordPiece {
  readonly index: number;
  readonly count: number;
  readonly bytes: Uint8Array;
}

const writer = new ByteWriter();

/** Cuts a body into pieces of at most `bytesMax`, without copying it. An empty body has one piece. */
export function cutRecord(body: Uint8Array, bytesMax: number): RecordPiece[] {
  const size = Math.max(bytesMax, 1);
  const count = Math.max(Math.ceil(body.length / size), 1);
  const pieces: RecordPiece[] = [];
  for (let index = 0; index < count; index++) {
    pieces.push({ index, count, bytes: body.subarray(index * size, (index + 1) * size) });
  }
  return pieces;
}

export function entryOfPiece(writeHead: (entry: ByteWriter) => void, piece: RecordPiece): Bytes {
  writeHead(writer);
  writer.varint(piece.index);
  writer.varint(piece.count);
  writer.rest(piece.bytes);
  return writer.take(allocate);
}

/** Reads what follows the head of an entry. Throws `malformed`. */
export function readPiece(entry: ByteReader): RecordPiece {
  const index = entry.varint();
  const count = entry.varint();
  return { index, count, bytes: entry.rest() };
}

export function isLastPiece({ index, count }: RecordPiece): boolean {
  return index === count - 1;
}

/** Joins the pieces of one writer. */
export class Joiner {
  #parts: Uint8Array[] = [];

  /** Returns the body that `piece` completes. A first piece cancels the record before it, if that is unfinished. */
  add(piece: RecordPiece): Uint8Array | undefined {
    if (piece.index === 0) this.#parts = [];
    // A piece is repeated if its first append had no answer.
    if (piece.index !== this.#parts.length) return undefined;
    this.#parts.push(piece.bytes);
    if (!isLastPiece(piece)) return undefined;
    return piece.count === 1 ? piece.bytes : joinBytes(this.#parts);
  }
}

/** Returns the error for a log whose content type this release does not know. `action` completes "cannot …". */
export function unknownFormat(action: string, contentType: string): FlotillaError {
  const why = `its format ${shown(contentType)} is of a later release; upgrade this node`;
  return new FlotillaError("unsupported", `cannot ${action}: ${why}`);
}
