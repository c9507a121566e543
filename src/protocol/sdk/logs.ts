/**
 * What histories, inboxes and logs add to the protocol of frames.ts. Numbers are varints, and each text has
 * its length in front. A _feed_ is `c` and a channel, `u` and a userId, or `r` and the number of a log's reader.
 *
 *   entries   48 | feed | from | to | entries          what lies between the offsets `from` and `to`
 *   position  49 | feed | from | to | tail | token | 1 if something is missing | start, if any
 *                                                      the feed goes on after `to`. Without `from`, it begins there.
 *                                                      `token` is that of the `resume` request, or 0
 *   over      50 | feed | code | message | offset      a reader has ended; in good order if the code is empty.
 *                                                      A history goes on, but its store has long been out of service
 *
 * An entry is `flags | offset | time | connectionId | userId | payload`. It leaves out an offset that follows from the
 * one before, and the two ids if it has neither. The payload of a _notice_ has the offsets of deleted
 * messages, separated by spaces, or nothing if all earlier messages are deleted.
 *
 * A client accepts `entries` only if `from` is its own offset, and otherwise asks to `resume` there. So whatever
 * happens to connections and nodes, it gets each entry once.
 */
import { aligned, type Bytes, fromUtf8 } from "../../lib/bytes.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { nextOffset } from "../../lib/offset.ts";
import type { Over, Position, WireEntry } from "../values.ts";

/** The capability for these frames in channels, and for the topic `publishOnce`. A node names it only if it has histories. */
export const HISTORY = "history";
/** The capability of an SDK for notices of deletions in `entries`. */
export const DELETED = "deleted";
/** The capability of an SDK for the `start` of a position. */
export const START = "start";
/** The reply to a subscribe request in a channel with history. */
export const HAS_HISTORY = "history";
/**
 * The flags in the `number` of a `history` request. `AS_SUBSCRIBER` asks for as much as a subscriber may have, as with
 * `last`. `FORWARD` asks for the messages after the offset; a subscriber then gets the notices, too.
 */
export const AS_SUBSCRIBER = 1;
export const FORWARD = 2;

export const LOG_KIND = { entries: 48, position: 49, over: 50 } as const;

/** The payload of each request is a `LogRequest`. */
export const LOG_TOPIC = {
  /** Makes the feed `name` go on after `offset`, or else with its last `count` entries. `number` is the token, and `data` a start. */
  resume: 16,
  /** Asks for the last `count` publications before `offset` in the channel `name`. The reply is `entries`, or `over` after a gap. */
  history: 17,
  /**
   * Publishes `data` once in the channel `name`. `number` is its sequence, and `count` is 1 more than the sequence that must
   * come before it, or 0. `offset` is not empty if an earlier attempt may have succeeded.
   */
  publishOnce: 18,
  /** Opens the reader `number` in the log `name`, after `offset`. With a `count` of 1, it ends at the log's present end. */
  read: 19,
  /** Lets the reader `number` have `count` more bytes of frames. A `count` of 0 ends the reader. */
  credit: 20,
  /** Like `history`, for the log `name`. */
  last: 21,
  /** Appends `data` to the log `name`. The reply is the offset. */
  append: 22,
  stop: 23,
} as const;

const [TEXT, HAS_OFFSET, HAS_SENDER, NOTICE] = [1, 2, 4, 8];
const NAME_BYTES_MAX = 1_024;

export interface LogRequest {
  readonly name: string;
  readonly offset: string;
  readonly number: number;
  readonly count: number;
  readonly data: string | Uint8Array;
}

export interface ReceivedEntry {
  readonly data: string | Bytes;
  readonly offset: string;
  readonly time: number;
  readonly connectionId: string | null;
  readonly userId: string | null;
  readonly isNotice?: true;
}

export type FeedFrame =
  | {
    readonly kind: "entries";
    readonly feed: string;
    readonly from: string;
    readonly to: string;
    readonly entries: readonly ReceivedEntry[];
    readonly bytes: number;
  }
  | Position & { readonly kind: "position" }
  | Over & { readonly kind: "over" };

let shared: ByteWriter | undefined;

/** Returns an empty writer that has written `kind`, if given, and `texts`. */
function writerWith(kind: number | undefined, ...texts: readonly string[]): ByteWriter {
  const writer = shared ??= new ByteWriter();
  if (kind !== undefined) writer.byte(kind);
  for (const text of texts) writer.text(text);
  return writer;
}

export function encodeLogRequest(request: Partial<LogRequest>): Bytes {
  const { name = "", offset = "", number = 0, count = 0, data = "" } = request;
  const writer = writerWith(typeof data === "string" ? TEXT : 0, name, offset);
  writer.varint(number);
  writer.varint(count);
  if (typeof data === "string") writer.text(data);
  else writer.bytes(data);
  return writer.take();
}

/** @throws FlotillaError `malformed` */
export function decodeLogRequest(payload: string | Bytes): LogRequest {
  const reader = new ByteReader(typeof payload === "string" ? new Uint8Array() : payload, "a request");
  const isText = reader.byte() === TEXT,
    name = reader.text(NAME_BYTES_MAX, 0),
    offset = reader.text(NAME_BYTES_MAX, 0);
  const number = reader.varint(), count = reader.varint();
  return { name, offset, number, count, data: isText ? reader.text(Infinity, 0) : reader.bytes(Infinity) };
}

/** Encodes an `entries` frame. The reply to `history` and `last` is such a frame without `feed` and `from`. For a history, `to` has the era to which offsets are raised as positions. */
export function encodeEntries(
  feed: string,
  from: string,
  to: string,
  entries: readonly WireEntry[],
  allocate?: (length: number) => Bytes,
): Bytes {
  const writer = writerWith(LOG_KIND.entries, feed, from, to);
  let before = from;
  for (const { offset, time, connectionId, userId, isText, payload, isNotice } of entries) {
    const hasOffset = offset !== nextOffset(before), hasSender = connectionId !== "" || userId !== "";
    writer.byte(
      (isNotice ? NOTICE | TEXT : isText ? TEXT : 0) | (hasOffset ? HAS_OFFSET : 0) |
        (hasSender ? HAS_SENDER : 0),
    );
    if (hasOffset) writer.text(offset);
    writer.varint(time);
    if (hasSender) { for (const text of [connectionId, userId]) writer.text(text); }
    writer.bytes(payload);
    before = offset;
  }
  return writer.take(allocate);
}

export function encodePosition({ feed, from, to, tail, token, isGap, start }: Position): Bytes {
  const writer = writerWith(LOG_KIND.position, feed, from, to, tail);
  writer.varint(token);
  writer.byte(isGap ? 1 : 0);
  if (start) writer.text(start);
  return writer.take();
}

export function encodeOver({ feed, code, message, offset }: Over): Bytes {
  return writerWith(LOG_KIND.over, feed, code, message, offset).take();
}

/** Returns undefined for a frame of another kind. Binary data may be views of `frame`. @throws FlotillaError `malformed` */
export function decodeFeedFrame(frame: Bytes): FeedFrame | undefined {
  const kind = frame[0] as number;
  if (!(kind >= LOG_KIND.entries && kind <= LOG_KIND.over)) return undefined;
  const reader = new ByteReader(frame.subarray(1), "a binary message"),
    text = (): string => reader.text(Infinity, 0);
  const feed = text();
  if (kind === LOG_KIND.over) return { kind: "over", feed, code: text(), message: text(), offset: text() };
  const from = text(), to = text();
  if (kind === LOG_KIND.position) {
    return {
      kind: "position",
      feed,
      from,
      to,
      tail: text(),
      token: reader.varint(),
      isGap: reader.byte() === 1,
      start: reader.done ? "" : text(),
    };
  }
  const entries: ReceivedEntry[] = [];
  for (let offset = from; !reader.done;) {
    const flags = reader.byte();
    offset = flags & HAS_OFFSET ? text() : nextOffset(offset);
    const time = reader.varint();
    const connectionId = flags & HAS_SENDER ? text() || null : null,
      userId = flags & HAS_SENDER ? text() || null : null;
    const payload = reader.bytes(Infinity) as Bytes;
    const entry = {
      data: flags & TEXT ? fromUtf8(payload) : aligned(payload),
      offset,
      time,
      connectionId,
      userId,
    };
    entries.push(flags & NOTICE ? { ...entry, isNotice: true } : entry);
  }
  return { kind: "entries", feed, from, to, entries, bytes: frame.byteLength };
}
