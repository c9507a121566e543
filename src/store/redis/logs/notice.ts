/**
 * A _notice_ is the message that announces a change of a log. A plain one is a number as text: in how many milliseconds
 * the log's next deadline is due. A small append to a history or an internal log gets a notice with its entries instead.
 * Release 0.3 reads that as "no number", so it wakes its readers and keeps its deadline, which an append can only put off.
 */
import { fromUtf8 } from "../../../lib/bytes.ts";
import { offsetOf } from "../../../lib/offset.ts";
import { INTERNAL_PREFIX, type LogInfo, type LogSettings, type StoredEntry } from "../../log/store.ts";

/** The first byte of a notice with entries. Another format needs another letter. */
const FORMAT = 0x41;
/** A notice carries entries of this many bytes at most. Each counts with `LENGTH_BYTES` more. */
export const NOTICE_BYTES_MAX = 32_768;
export const LENGTH_BYTES = 2;
/** Where the texts begin, after the format and six numbers. */
const TEXTS_AT = 49;
const ZERO = 0x30;

export const NOTICE_HEAD: string = `
-- Returns what precedes the entries. start is the id before them, and json has the settings.
local function noticeHead(evicted, messages, bytes, createdAt, start, first, json)
  return struct.pack('>Bddddddsss', ${FORMAT}, call.database or 0, call.generation + evicted, now, messages, bytes,
    createdAt, start, first, json)
end
`;

export const NOTICES: string = `${NOTICE_HEAD}
-- Only histories and internal logs get notices with entries. A history has no log.name.
local function isPublic(log) return log.name and log.name:sub(1, ${INTERNAL_PREFIX.length}) ~= '${INTERNAL_PREFIX}' end

-- Adds the entries of an append to the log's next notice, before they are stored. Returns false if it cannot have them.
local function carry(log, step)
  local head = log.head
  if isPublic(log) or log.isNews or log.isNew or isEraOver(head) or head.isStopRequested or
    step.closes or step.holdMs or #step.sizes == 0 then return false end
  local notice, at = log.notice or { '', head = head, start = idOf(head.era, head.count), bytes = 0 }, step.at
  notice.bytes = notice.bytes + step.bytes + ${LENGTH_BYTES} * #step.sizes
  if notice.bytes > ${NOTICE_BYTES_MAX} then return false end
  for _, size in ipairs(step.sizes) do
    notice[#notice + 1] = struct.pack('>I${LENGTH_BYTES}', size)
    notice[#notice + 1] = newBytes:sub(at + 1, at + size)
    at = at + size
  end
  log.notice = notice
  return true
end

local function announce(log)
  local head, notice = log.head, log.notice
  if notice and notice.head == head and not log.isNews then
    notice[1] = noticeHead(head.evicted or 0, messagesOf(head), head.bytes, head.createdAt, notice.start, head.first,
      head.settings.json)
    redis.call(call.publish, log.key, table.concat(notice))
  elseif notice or log.isNews then
    redis.call(call.publish, log.key, whole(dueInMs(head)))
  end
end
`;

export interface Notice {
  /** The number of the Redis database. All databases of a server share their channels. */
  readonly database: number;
  readonly generation: number;
  /** The position before `entries`. */
  readonly start: string;
  readonly entries: readonly StoredEntry[];
  /** The history after the append. */
  readonly info: LogInfo;
  readonly bytes: number;
}

/** Nearly all histories have the settings of the one before. */
let latest: { readonly json: Uint8Array; readonly settings: LogSettings } | undefined;
/** For the numbers of one notice. A `DataView` for each would cost more than the copy. */
const head = new Uint8Array(TEXTS_AT), view = new DataView(head.buffer);

/** Returns the number of a plain notice, which is NaN for an unknown format. The entries are views of `message`. */
export function decodeNotice(message: Uint8Array): Notice | number {
  try {
    return message[0] === FORMAT ? withEntries(message) : Number(fromUtf8(message));
  } catch {
    return NaN;
  }
}

function withEntries(bytes: Uint8Array): Notice {
  const number = (index: number): number => view.getFloat64(1 + 8 * index);
  const part = (from: number, to: number): Uint8Array =>
    new Uint8Array(bytes.buffer, bytes.byteOffset + from, Math.min(to, bytes.length) - from);
  let at = 0;
  for (; at < TEXTS_AT; at++) head[at] = bytes[at] as number;
  /** Also skips the character after the digits. */
  const digits = (): number => {
    let value = 0;
    for (let byte; (byte = bytes[at++] as number) >= ZERO;) value = value * 10 + (byte - ZERO);
    return value;
  };
  const era = digits(), count = digits(), start = offsetOf(era, count);
  const firstOffset = offsetOf(digits(), digits()), time = number(2);
  if (latest === undefined || !hasAt(bytes, at, latest.json)) {
    const json = new Uint8Array(part(at, bytes.indexOf(0, at) + 1));
    latest = { json, settings: JSON.parse(fromUtf8(json.subarray(0, -1))) as LogSettings };
  }
  at += latest.json.length;
  const entries: StoredEntry[] = [];
  while (at < bytes.length) {
    const end = at + LENGTH_BYTES + ((bytes[at] as number) << 8 | bytes[at + 1] as number);
    entries.push({
      offset: offsetOf(era, count + entries.length + 1),
      time,
      bytes: part(at + LENGTH_BYTES, end),
    });
    at = end;
  }
  const { contentType, ttlMs, expiresAt, idleMs, retain } = latest.settings;
  const info: LogInfo = {
    contentType,
    ttlMs,
    expiresAt,
    idleMs,
    retain,
    state: "open",
    failure: null,
    firstOffset,
    lastOffset: (entries.at(-1) as StoredEntry).offset,
    entries: number(3),
    bytes: number(4),
    createdAt: number(5),
  };
  return { database: number(0), generation: number(1), start, entries, info, bytes: bytes.length };
}

function hasAt(bytes: Uint8Array, at: number, expected: Uint8Array): boolean {
  for (let index = 0; index < expected.length; index++) {
    if (bytes[at + index] !== expected[index]) return false;
  }
  return true;
}
