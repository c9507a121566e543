/**
 * The SDK's HTTP transport: see README.md. Both directions are a sequence of _records_: one byte for the kind,
 * four for the length of the payload (big-endian), and the payload.
 */
import { type Bytes, concatBytes, fromUtf8, getUint32, setUint32, utf8 } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { PostDecoder, Signal } from "../http.ts";

/** Has the offers in the request that opens a session, like `Sec-WebSocket-Protocol`, and the choice in its response. */
export const PROTOCOL_HEADER = "flotilla-protocol";
/** Has the secret address of the session, in that response and in each POST. */
export const SESSION_HEADER = "flotilla-session";
/** Numbers the POSTs of a session, from 1. A repeated POST keeps its number. */
export const SEQUENCE_HEADER = "flotilla-sequence";
/** Has how many bytes of records the client has, in a poll and its answer. With 0, the opening and its response offer polls. */
export const POLL_HEADER = "flotilla-poll";
/** The longest body of a POST. A longer record spans several. */
export const POST_BYTES_MAX = 262_144;
/** The statuses of a POST. After `waiting`, the client repeats the number without a body, until it gets `taken`. */
export const POST_STATUS = { taken: 204, waiting: 202, gone: 410 } as const;

export const RECORD = { text: 1, bytes: 2, close: 8, ping: 9, pong: 10 } as const;
const HEAD_BYTES = 5;
/** As in a WebSocket. */
const CONTROL_BYTES_MAX = 125;
/** What a chunk takes in addition to its length, in bytes. */
const CHUNK_OVERHEAD_BYTES = 256;

export function recordHead(kind: number, length: number): Bytes {
  const head = new Uint8Array(HEAD_BYTES);
  head[0] = kind;
  setUint32(head, 1, length);
  return head;
}

/** `reason` must have at most 123 bytes. */
export function closeRecord(code: number, reason: string): Bytes {
  const text = utf8(reason);
  return concatBytes(recordHead(RECORD.close, 2 + text.length), Uint8Array.of(code >> 8, code), text);
}

/** Decodes records from chunks that may end anywhere. Checks each length before it waits for the payload. */
export class RecordReader implements PostDecoder {
  readonly #messageBytesMax: number;
  readonly #chunks = new Deque<Bytes>();
  /** How much of the first chunk was read. */
  #at = 0;
  #unreadBytes = 0;
  /** The head of the record whose payload is awaited. */
  #head: Bytes | undefined;

  constructor(messageBytesMax: number) {
    this.#messageBytesMax = messageBytesMax;
  }

  get heldBytes(): number {
    return this.#at + this.#unreadBytes + this.#chunks.size * CHUNK_OVERHEAD_BYTES;
  }

  push(bytes: Bytes): void {
    if (bytes.length > 0) this.#chunks.pushBack(bytes);
    this.#unreadBytes += bytes.length;
  }

  next(): Signal | undefined {
    const head = this.#head ??= this.#take(HEAD_BYTES);
    if (head === undefined) return undefined;
    const kind = head[0] as number, length = getUint32(head, 1);
    if (kind === RECORD.text || kind === RECORD.bytes) {
      if (length > this.#messageBytesMax) {
        throw new FlotillaError("too-large", `a message is longer than ${this.#messageBytesMax} bytes`);
      }
    } else if (kind < RECORD.close || kind > RECORD.pong || length > CONTROL_BYTES_MAX) {
      throw malformed(`there is none of kind ${kind} with ${length} bytes`);
    }
    const payload = this.#take(length);
    if (payload === undefined) return undefined;
    this.#head = undefined;
    return signalOf(kind, payload);
  }

  /** Returns a copy of the next bytes, if all have arrived. */
  #take(length: number): Bytes | undefined {
    if (this.#unreadBytes < length) return undefined;
    this.#unreadBytes -= length;
    const taken = new Uint8Array(length);
    for (let filled = 0; filled < length;) {
      const chunk = this.#chunks.popFront() as Bytes,
        part = chunk.subarray(this.#at, this.#at + length - filled);
      taken.set(part, filled);
      filled += part.length;
      this.#at += part.length;
      if (this.#at < chunk.length) this.#chunks.pushFront(chunk);
      else this.#at = 0;
    }
    return taken;
  }
}

function signalOf(kind: number, payload: Bytes): Signal {
  if (kind === RECORD.bytes) return { kind: "message", data: payload };
  if (kind === RECORD.text) return { kind: "message", data: textOf(payload) };
  if (kind !== RECORD.close) return { kind: kind === RECORD.ping ? "ping" : "pong" };
  const code = (payload[0] as number) * 256 + (payload[1] as number);
  if (!(code >= 1_000 && code < 5_000)) throw malformed("a close needs a code from 1000 to 4999");
  return { kind: "close", code, reason: textOf(payload.subarray(2)) };
}

function textOf(bytes: Bytes): string {
  try {
    return fromUtf8(bytes);
  } catch {
    throw malformed("its text is not UTF-8");
  }
}

function malformed(why: string): FlotillaError {
  return new FlotillaError("malformed", `cannot read a record: ${why}`);
}
