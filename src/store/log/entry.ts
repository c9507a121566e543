/**
 * The stored form of an entry. Its first byte has flags, which say whether the payload is text, and whether three
 * texts come before the payload: the connectionId and userId of a publishing client, and a connection to leave out.
 */
import { type Bytes, fromUtf8, utf8 } from "../../lib/bytes.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";

const TEXT = 1;
const ADDRESSED = 2;

/** Who has published an entry of a history, and who must not get it. An empty text stands for nobody. */
export interface Addressing {
  readonly connectionId: string;
  readonly userId: string;
  readonly except: string;
}

export interface Content extends Addressing {
  readonly isText: boolean;
  /** A view of the stored bytes. */
  readonly payload: Uint8Array;
}

const writer = new ByteWriter();

/** Copies `data` into a new entry. For `allocate`, see `ByteWriter.take()`. */
export function encodeEntry(
  data: string | Uint8Array,
  isText: boolean = typeof data === "string",
  addressing?: Addressing,
  allocate?: (length: number) => Bytes,
): Bytes {
  const flags = (isText ? TEXT : 0) | (addressing === undefined ? 0 : ADDRESSED);
  // One buffer instead of two.
  if (typeof data === "string" && addressing === undefined) return utf8(String.fromCharCode(flags) + data);
  writer.byte(flags);
  if (addressing !== undefined) {
    for (const text of [addressing.connectionId, addressing.userId, addressing.except]) writer.text(text);
  }
  writer.rest(typeof data === "string" ? utf8(data) : data);
  return writer.take(allocate);
}

export function decodeEntry(bytes: Uint8Array): Content {
  const flags = bytes[0] as number, isText = (flags & TEXT) !== 0;
  if ((flags & ADDRESSED) === 0) {
    return { isText, connectionId: "", userId: "", except: "", payload: bytes.subarray(1) };
  }
  const reader = new ByteReader(bytes, "an entry of a log");
  reader.byte();
  const connectionId = reader.text(Infinity, 0);
  const userId = reader.text(Infinity, 0);
  const except = reader.text(Infinity, 0);
  return { isText, connectionId, userId, except, payload: reader.rest() };
}

/** Returns what was appended: a text, or a copy of the bytes. */
export function dataOf({ isText, payload }: Pick<Content, "isText" | "payload">): string | Bytes {
  return isText ? fromUtf8(payload) : new Uint8Array(payload);
}
