/**
 * The frames that routers exchange. The MESSAGES lane carries messages; the CONTROL lane carries answers and
 * close requests. Numbers are unsigned and big-endian. Decoders throw `malformed` for frames that do not have
 * one of these forms.
 *
 *   message   1 | flags u8 | length of messageId u8 | remainingMs u32 | first u48 | count u32
 *             | count × (handle × 2 + starts) u48 | messageId | payload
 *   answers   2 | any number of (code u8 | first u48 | count u32)
 *   close     3 | number u48 | handle u48 | code u16 | reason
 *   reply     4 | number u48 | the client's `reply` frame        on the MESSAGES lane, since it may be long
 *
 * The lowest bit of `flags` is 1 for a text message. The other bits say what the client has to do with the
 * message, as an index of WANTS.
 *
 * A target is one connection to which a message is sent. The sending node gives each target the session's
 * next sequence number, and `first` is the sequence number of a frame's first target. A frame has one payload
 * for all its targets. For `handle` and `starts`, see `MessageTarget`.
 *
 * Answers are run-length encoded: consecutive targets with the same answer share one entry (a run), even if
 * the targets were sent in different frames.
 */
import { asText } from "../../lib/codec/peer_text.ts";
import { decodeReply, encodeReply } from "../../protocol/relayed.ts";
import type { ReplyData } from "../../protocol/values.ts";
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import { allocate } from "../../lib/slab.ts";
import { sendableCode } from "../../lib/net/close_frame.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CLOSE_REASON_BYTES_MAX } from "../../lib/limits.ts";
import { OUTCOMES } from "../../lib/outcome.ts";
import { FRAME_TARGETS_MAX, MESSAGE_ID_BYTES_MAX, WANTS, type Wants } from "./contract.ts";

const MESSAGE = 1;
const ANSWERS = 2;
const CLOSE_REQUEST = 3;
const REPLY = 4;

const HEADER_BYTES = 17;
const TARGET_BYTES = 6;
const RUN_BYTES = 11;
const CLOSE_BYTES = 15;
const REPLY_BYTES = 7;

/** The flag bit that marks a text message. */
const TEXT = 1;

/**
 * The control codes with which a connection's owner can answer a call. All other answer codes are indexes
 * into `OUTCOMES`.
 */
export const RUN = {
  /**
   * The owner has not accepted the message, because the client is slow. The caller must send it again after
   * `writable`.
   */
  held: 32,
  /**
   * Tells the caller that a slow client has caught up. The caller can now resend the messages that were
   * answered with `held`. `Run.first` is the handle of the client's connection.
   */
  writable: 33,
  /**
   * Answers a close request: the client's node is closing the connection. `Run.first` identifies the request.
   */
  closing: 34,
  /** Answers a close request: the node does not have the connection. `Run.first` identifies the request. */
  notClosing: 35,
} as const;
const RUN_CODES: ReadonlySet<number> = new Set([...OUTCOMES.keys(), ...Object.values(RUN)]);

export interface MessageTarget {
  /** Below 2^47. */
  readonly handle: number;
  /**
   * True if the sending node has no other message in flight to this connection. After the receiving node has
   * refused a message (`RUN.held`), it refuses all later messages until one has this flag. That keeps the
   * messages in order.
   */
  readonly starts: boolean;
}

export interface MessageHeader {
  readonly text: boolean;
  readonly messageId: string | undefined;
  readonly wants: Wants;
  /** Milliseconds until the caller's deadline. The frame contains this number rounded up. */
  readonly remainingMs: number;
}

/** Returns the maximum size of a message frame excluding its payload, in bytes. */
export function messageOverheadBytes(targets: number): number {
  return HEADER_BYTES + targets * TARGET_BYTES + MESSAGE_ID_BYTES_MAX;
}

/** Encodes a message frame. `first` is the sequence number of the first target. */
export function encodeMessage(
  header: MessageHeader,
  first: number,
  targets: readonly MessageTarget[],
  payload: Uint8Array,
): Bytes {
  const messageId = header.messageId === undefined ? undefined : utf8(header.messageId);
  const idBytes = messageId === undefined ? 0 : messageId.byteLength;
  const payloadAt = HEADER_BYTES + targets.length * TARGET_BYTES + idBytes;
  const frame = allocate(payloadAt + payload.byteLength);
  frame[0] = MESSAGE;
  frame[1] = (header.text ? TEXT : 0) + 2 * WANTS.indexOf(header.wants);
  frame[2] = idBytes;
  put(frame, 3, 4, Math.ceil(header.remainingMs));
  put(frame, 7, 6, first);
  put(frame, 13, 4, targets.length);
  let at = HEADER_BYTES;
  for (const { handle, starts } of targets) {
    put(frame, at, 6, handle * 2 + (starts ? 1 : 0));
    at += TARGET_BYTES;
  }
  if (messageId !== undefined) frame.set(messageId, at);
  frame.set(payload, payloadAt);
  return frame;
}

/** A decoded message. `payload` is a view of the frame. */
export interface MessageFrame extends MessageHeader {
  readonly first: number;
  readonly targets: readonly MessageTarget[];
  readonly payload: Bytes;
}

export function decodeMessage(frame: Bytes): MessageFrame {
  if (frame.byteLength < HEADER_BYTES || frame[0] !== MESSAGE) throw malformed("a message", frame);
  const flags = take(frame, 1, 1);
  const wants = WANTS[flags >> 1];
  const idBytes = take(frame, 2, 1);
  const count = take(frame, 13, 4);
  if (count > FRAME_TARGETS_MAX) throw malformed(`a message for ${count} targets`, frame);
  const idAt = HEADER_BYTES + count * TARGET_BYTES;
  const payloadAt = idAt + idBytes;
  if (
    wants === undefined || idBytes > MESSAGE_ID_BYTES_MAX || count === 0 || payloadAt > frame.byteLength
  ) {
    throw malformed("a message", frame);
  }
  const targets: MessageTarget[] = [];
  for (let at = HEADER_BYTES; at < idAt; at += TARGET_BYTES) {
    const field = take(frame, at, 6);
    targets.push({ handle: Math.floor(field / 2), starts: field % 2 === 1 });
  }
  return {
    text: (flags & TEXT) !== 0,
    wants,
    messageId: idBytes === 0 ? undefined : asText(frame.subarray(idAt, payloadAt), "a messageId"),
    remainingMs: take(frame, 3, 4),
    first: take(frame, 7, 6),
    targets,
    payload: frame.subarray(payloadAt),
  };
}

/** Encodes a client's reply. `number` identifies the call that carried the request. */
export function encodeClientReply(number: number, data: ReplyData): Bytes {
  const reply = encodeReply(0, data);
  const frame = allocate(REPLY_BYTES + reply.byteLength);
  frame[0] = REPLY;
  put(frame, 1, 6, number);
  frame.set(reply, REPLY_BYTES);
  return frame;
}

/** Decodes a client's reply. Returns undefined for all other frames. */
export function decodeClientReply(frame: Bytes): { number: number; data: ReplyData } | undefined {
  if (frame[0] !== REPLY) return undefined;
  const { data } = decodeReply(frame.subarray(REPLY_BYTES));
  return { number: take(frame, 1, 6), data };
}

/**
 * One answer for `count` consecutively numbered requests, starting at number `first`. A request is either a
 * call or a request to close a connection.
 */
export interface Run {
  /** The answer as a number: an index into `OUTCOMES`, or one of the `RUN` constants. */
  readonly code: number;
  readonly first: number;
  count: number;
}

export function encodeAnswers(runs: readonly Run[]): Bytes {
  const frame = allocate(1 + runs.length * RUN_BYTES);
  frame[0] = ANSWERS;
  let at = 1;
  for (const { code, first, count } of runs) {
    frame[at] = code;
    put(frame, at + 1, 6, first);
    put(frame, at + 7, 4, count);
    at += RUN_BYTES;
  }
  return frame;
}

export interface CloseRequest {
  readonly number: number;
  readonly handle: number;
  readonly code: number;
  readonly reason: string;
}

export function encodeClose(request: CloseRequest): Bytes {
  const reason = utf8(request.reason);
  const frame = allocate(CLOSE_BYTES + reason.byteLength);
  frame[0] = CLOSE_REQUEST;
  put(frame, 1, 6, request.number);
  put(frame, 7, 6, request.handle);
  put(frame, 13, 2, request.code);
  frame.set(reason, CLOSE_BYTES);
  return frame;
}

/** A frame of the CONTROL lane. */
export type ControlFrame =
  | { readonly kind: "answers"; readonly runs: readonly Run[] }
  | { readonly kind: "close"; readonly request: CloseRequest };

export function decodeControl(frame: Bytes): ControlFrame {
  if (frame[0] === ANSWERS) return { kind: "answers", runs: decodeRuns(frame) };
  if (frame[0] === CLOSE_REQUEST) return { kind: "close", request: decodeClose(frame) };
  throw malformed("a control frame", frame);
}

function decodeRuns(frame: Bytes): Run[] {
  if ((frame.byteLength - 1) % RUN_BYTES !== 0) throw malformed("answers", frame);
  const runs: Run[] = [];
  for (let at = 1; at < frame.byteLength; at += RUN_BYTES) {
    const code = take(frame, at, 1);
    if (!RUN_CODES.has(code)) throw malformed(`answers with code ${code}`, frame);
    runs.push({ code, first: take(frame, at + 1, 6), count: take(frame, at + 7, 4) });
  }
  return runs;
}

function decodeClose(frame: Bytes): CloseRequest {
  if (frame.byteLength < CLOSE_BYTES || frame.byteLength > CLOSE_BYTES + CLOSE_REASON_BYTES_MAX) {
    throw malformed("a close request", frame);
  }
  const code = take(frame, 13, 2);
  if (!isCloseCode(code)) throw malformed(`a close request with code ${code}`, frame);
  return {
    number: take(frame, 1, 6),
    handle: take(frame, 7, 6),
    code,
    reason: asText(frame.subarray(CLOSE_BYTES), "a close reason"),
  };
}

/** Whether an application may close a WebSocket with `code`. */
export function isCloseCode(code: number): boolean {
  return sendableCode(code) === code;
}

function malformed(what: string, frame: Bytes): FlotillaError {
  return new FlotillaError(
    "malformed",
    `cannot read ${what} from a peer: its frame of ${frame.byteLength} bytes has the wrong shape`,
  );
}

/**
 * Writes `value` as `width` bytes, big-endian. A DataView would take more time than the rest of the encoding.
 */
function put(bytes: Bytes, at: number, width: number, value: number): void {
  let rest = value;
  for (let index = at + width - 1; index >= at; index--) {
    bytes[index] = rest & 0xff;
    rest = Math.floor(rest / 256);
  }
}

function take(bytes: Bytes, at: number, width: number): number {
  let value = 0;
  for (let index = at; index < at + width; index++) value = value * 256 + (bytes[index] ?? 0);
  return value;
}
