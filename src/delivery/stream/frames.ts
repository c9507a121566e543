/**
 * The frames that two nodes exchange about streams. They travel on lanes, which are ordered channels between
 * the nodes. The caller, which sends the stream, uses the STREAMS lane:
 *
 *   open     1 | stream u32 | flags | total + 1 | stall ms | metadata | count | count × handle
 *   data     2 | stream u32 | payload
 *   end      3 | stream u32 | bytes | chunks | checksum u32
 *   abort    4 | stream u32 | code | reason
 *
 * The owner, which has the connections, answers on the CONTROL lane:
 *
 *   credit   5 | any number of (stream, window, bytes, chunks)
 *   settled  6 | any number of (stream, target, outcome, bytes, chunks, reason)
 *
 * Numbers without a width are varints. A text or byte string is preceded by its length. A handle is the
 * owner's numeric id for a connection, and a target is an index in the list of handles. The caller numbers
 * its streams, and uses each number once in a session.
 *
 * In a credit, `bytes` and `chunks` say how much the clients have consumed since the stream began. `window`
 * is how many bytes may be in flight. Each chunk takes up its length plus CHUNK_OVERHEAD_BYTES of the window.
 *
 * A `data` frame has the same header as in `protocol/sdk/frames.ts`, so the owner can pass it to SDK clients
 * without a copy.
 */
import { DATA_HEADER_BYTES } from "../../protocol/sdk/frames.ts";
import { type Bytes, setUint32 } from "../../lib/bytes.ts";
import { cutText } from "../../lib/codec/cut_text.ts";
import { type ErrorCode, FlotillaError } from "../../lib/errors.ts";
import { type Outcome, OUTCOMES } from "../../lib/outcome.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { METADATA_BYTES_MAX, REASON_BYTES_MAX, STREAM_TARGETS_MAX, type StreamDelivery } from "./contract.ts";

const OPEN = 1;
const DATA = 2;
const END = 3;
const ABORT = 4;
const CREDIT = 5;
const SETTLED = 6;

const TEXT = 1;
const DELIVERIES: readonly (StreamDelivery | undefined)[] = [undefined, "message", "chunks", "framed"];
const CODE_BYTES_MAX = 32;
const HANDLE_MAX = 2 ** 47;

/** The parameters of a new stream. They are sent to the owner: the node that has the target connections. */
export interface Opening {
  readonly text: boolean;
  /**
   * How the clients receive the stream. Undefined means `framed` for SDK clients and `message` for others.
   */
  readonly delivery: StreamDelivery | undefined;
  readonly totalBytes: number | null;
  readonly stallTimeoutMs: number;
  /** The JSON value that the application has attached to the stream. */
  readonly metadata: unknown;
  /** The numeric ids that the receiving node has assigned to the target connections. */
  readonly handles: readonly number[];
}

/** The totals that are sent after the last chunk, so that the stream can be verified. */
export interface Ending {
  readonly bytes: number;
  readonly chunks: number;
  /** The CRC-32 of all payloads together. */
  readonly checksum: number;
}

/** Why a stream ends early. */
export interface Abortion {
  readonly code: ErrorCode;
  readonly reason: string;
}

/**
 * A flow control update: how much data the slowest client has consumed, and how much more may be in flight.
 */
export interface Credit {
  readonly stream: number;
  readonly windowBytes: number;
  readonly bytes: number;
  readonly chunks: number;
}

/** The outcome of a stream for one connection. */
export interface Settlement {
  readonly stream: number;
  /** The index of the connection in `Opening.handles`. */
  readonly target: number;
  readonly outcome: Outcome;
  readonly bytes: number;
  readonly chunks: number;
  readonly reason: string;
}

export type FromCaller =
  | { readonly kind: "open"; readonly stream: number; readonly opening: Opening }
  | { readonly kind: "data"; readonly stream: number; readonly payload: Bytes }
  | { readonly kind: "end"; readonly stream: number; readonly ending: Ending }
  | { readonly kind: "abort"; readonly stream: number; readonly abortion: Abortion };

export type FromOwner =
  | { readonly kind: "credit"; readonly credits: readonly Credit[] }
  | { readonly kind: "settled"; readonly settlements: readonly Settlement[] };

const writer = new ByteWriter();

function begin(kind: number, stream: number): void {
  writer.byte(kind);
  writer.uint32(stream);
}

export function encodeOpen(stream: number, opening: Opening): Bytes {
  const { text, delivery, totalBytes, stallTimeoutMs, metadata, handles } = opening;
  begin(OPEN, stream);
  writer.byte((text ? TEXT : 0) | (DELIVERIES.indexOf(delivery) << 1));
  writer.varint(totalBytes === null ? 0 : totalBytes + 1);
  writer.varint(stallTimeoutMs);
  writer.text(JSON.stringify(metadata));
  writer.varint(handles.length);
  for (const handle of handles) writer.varint(handle);
  return writer.take();
}

/** Returns the bytes that precede the payload of a chunk. */
export function dataHead(stream: number): Bytes {
  const head = new Uint8Array(DATA_HEADER_BYTES);
  head[0] = DATA;
  setUint32(head, 1, stream);
  return head;
}

export function encodeEnd(stream: number, { bytes, chunks, checksum }: Ending): Bytes {
  begin(END, stream);
  writer.varint(bytes);
  writer.varint(chunks);
  writer.uint32(checksum);
  return writer.take();
}

export function encodeAbort(stream: number, { code, reason }: Abortion): Bytes {
  begin(ABORT, stream);
  writer.text(code);
  writer.text(cutText(reason, REASON_BYTES_MAX));
  return writer.take();
}

export function encodeCredits(credits: Iterable<Credit>): Bytes {
  writer.byte(CREDIT);
  for (const { stream, windowBytes, bytes, chunks } of credits) {
    for (const value of [stream, windowBytes, bytes, chunks]) writer.varint(value);
  }
  return writer.take();
}

export function encodeSettled(settlements: readonly Settlement[]): Bytes {
  writer.byte(SETTLED);
  for (const { stream, target, outcome, bytes, chunks, reason } of settlements) {
    for (const value of [stream, target, OUTCOMES.indexOf(outcome), bytes, chunks]) writer.varint(value);
    writer.text(cutText(reason, REASON_BYTES_MAX));
  }
  return writer.take();
}

/**
 * Decodes a frame of the STREAMS lane. Payloads are views of the frame.
 *
 * @throws FlotillaError `malformed`
 */
export function decodeFromCaller(frame: Bytes): FromCaller {
  const reader = new ByteReader(frame, "a stream's frame");
  const kind = reader.byte();
  const stream = reader.uint32();
  switch (kind) {
    case DATA:
      if (frame.byteLength === DATA_HEADER_BYTES) throw reader.malformed("has no data");
      return { kind: "data", stream, payload: frame.subarray(DATA_HEADER_BYTES) };
    case OPEN:
      return { kind: "open", stream, opening: readOpening(reader) };
    case END: {
      const [bytes, chunks] = [reader.varint(), reader.varint()];
      const checksum = reader.uint32();
      reader.end();
      return { kind: "end", stream, ending: { bytes, chunks, checksum } };
    }
    case ABORT: {
      // Accepts unknown error codes, such as those of a newer version: they are only forwarded to the client.
      const code = reader.text(CODE_BYTES_MAX) as ErrorCode;
      const reason = reader.text(REASON_BYTES_MAX, 0);
      reader.end();
      return { kind: "abort", stream, abortion: { code, reason } };
    }
    default:
      throw reader.malformed(`is of kind ${kind}`);
  }
}

/**
 * Decodes a frame of the CONTROL lane.
 *
 * @throws FlotillaError `malformed`
 */
export function decodeFromOwner(frame: Bytes): FromOwner {
  const reader = new ByteReader(frame, "an answer about streams");
  const kind = reader.byte();
  if (kind === CREDIT) {
    const credits: Credit[] = [];
    while (!reader.done) {
      const [stream, windowBytes] = [reader.varint(), reader.varint()];
      credits.push({ stream, windowBytes, bytes: reader.varint(), chunks: reader.varint() });
    }
    return { kind: "credit", credits };
  }
  if (kind !== SETTLED) throw reader.malformed(`is of kind ${kind}`);
  const settlements: Settlement[] = [];
  while (!reader.done) {
    const [stream, target, code] = [reader.varint(), reader.varint(), reader.varint()];
    const outcome = OUTCOMES[code];
    if (outcome === undefined) throw reader.malformed(`has outcome ${code}`);
    const [bytes, chunks] = [reader.varint(), reader.varint()];
    settlements.push({
      stream,
      target,
      outcome,
      bytes,
      chunks,
      reason: reader.text(REASON_BYTES_MAX, 0),
    });
  }
  return { kind: "settled", settlements };
}

function readOpening(reader: ByteReader): Opening {
  const flags = reader.byte();
  const delivery = DELIVERIES[flags >> 1];
  if (flags >> 1 >= DELIVERIES.length) throw reader.malformed(`has flags ${flags}`);
  const total = reader.varint();
  const stallTimeoutMs = reader.varint();
  const metadata = jsonOf(reader.text(METADATA_BYTES_MAX, 0));
  const count = reader.varint();
  if (count === 0 || count > STREAM_TARGETS_MAX) throw reader.malformed(`is for ${count} connections`);
  const handles: number[] = [];
  for (let index = 0; index < count; index++) {
    const handle = reader.varint();
    if (handle >= HANDLE_MAX) throw reader.malformed(`has handle ${handle}`);
    handles.push(handle);
  }
  reader.end();
  return {
    text: (flags & TEXT) !== 0,
    delivery,
    totalBytes: total === 0 ? null : total - 1,
    stallTimeoutMs,
    metadata,
    handles,
  };
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new FlotillaError("malformed", "cannot read a stream's frame: its metadata is not JSON", { cause });
  }
}
