/**
 * The frames of Hocuspocus, as far as a session looks into them. y-websocket's are the same without the address.
 *
 *   frame = address: the document's name, and perhaps \0 and a session | type | body
 */
import { type Bytes, concatBytes } from "../../lib/bytes.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";

export const TYPES = { sync: 0, awareness: 1, auth: 2, close: 7, saved: 8 } as const;
/** The first byte in the body of `sync`: a state vector, what its sender lacks, or an edit. */
export const SYNC = { request: 0, answer: 1, update: 2 } as const;
/** The first byte in the body of `auth`. A `token` from the server asks for one. */
export const AUTH = { token: 0, denied: 1, accepted: 2 } as const;
/** What a frame may have besides an update, in bytes. */
export const ADDRESS_BYTES_MAX = 4_096;

export interface Frame {
  readonly address: string;
  readonly type: number;
  readonly body: Uint8Array;
}

const writer = new ByteWriter();

/** Throws `malformed`. */
export function decodeFrame(bytes: Uint8Array): Frame {
  const reader = new ByteReader(bytes, "a frame of Hocuspocus");
  return { address: reader.text(ADDRESS_BYTES_MAX, 0), type: reader.varint(), body: reader.rest() };
}

/** Encodes texts behind their lengths, and numbers as varints. */
export function frameOf(...parts: readonly (string | number)[]): Bytes {
  for (const part of parts) {
    if (typeof part === "string") writer.text(part);
    else writer.varint(part);
  }
  return writer.take();
}

/** Whether a client asks for the whole document: its state vector is the one byte 0. */
export function isFirstRequest({ type, body }: Frame): boolean {
  return type === TYPES.sync && body[0] === SYNC.request && body[1] === 1 && body[2] === 0;
}

/** Returns undefined unless the frame is a client's request for what it lacks. Throws `malformed`. */
export function stateVectorIn({ type, body }: Frame): Uint8Array | undefined {
  if (type !== TYPES.sync || body[0] !== SYNC.request) return undefined;
  return new ByteReader(body.subarray(1), "a state vector").bytes(Infinity);
}

export function requestAfter(address: string, stateVector: Uint8Array): Bytes {
  return concatBytes(frameOf(address, TYPES.sync, SYNC.request, stateVector.length), stateVector);
}

/** Returns the token of a client's `auth`, or the reason in a frame that closes or denies a document. Throws `malformed`. */
export function textIn({ type, body }: Frame): string {
  return new ByteReader(body.subarray(type === TYPES.auth ? 1 : 0), "a token or a reason").text(Infinity, 0);
}
