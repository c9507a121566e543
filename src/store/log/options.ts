/** Checks the options and arguments of logs. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isConnectionId } from "../../lib/ids.ts";
import { isOffset, ZERO_OFFSET } from "../../lib/offset.ts";
import { type Check, checkOptions, oneOf, type OptionRules, whole } from "../../lib/option_rules.ts";
import { memoryBytes } from "../../lib/runtime/memory.ts";
import type { LogOptions, LogProducer, LogsOptions, Retention } from "./contract.ts";
import type { LogSettings } from "./store.ts";

const MIB = 1_048_576;
export const APPEND_BYTES_DEFAULT: number = MIB;
export const APPEND_BYTES_LIMIT: number = 8 * MIB;
export const STORE_BYTES_DEFAULT: number = 4_096 * MIB;
export const LOG_MEMORY_BYTES_MAX: number = 512 * MIB;
/** How many entries and bytes `last()` and `history()` return at most. */
export const PAGE_ENTRIES_MAX = 10_000;
export const PAGE_BYTES_MAX: number = 8 * MIB;
/** A hundred years. */
const DURATION_MS_MAX = 3_155_760_000_000;

export const TEXT_TYPE = "text/plain; charset=utf-8";
export const BYTES_TYPE = "application/octet-stream";

export type ResolvedLogsOptions = {
  readonly [Name in keyof LogsOptions]-?: Exclude<LogsOptions[Name], undefined>;
};

const COUNT: readonly [Check, string] = [whole(1, Number.MAX_SAFE_INTEGER), "a whole number above 0"];
const DURATION: readonly [Check, string] = [whole(1, DURATION_MS_MAX), "whole milliseconds above 0"];

const LOGS_RULES: OptionRules<LogsOptions> = {
  store: [
    (value) =>
      value === "embedded" || (typeof value === "string" && /^\W*rediss?(\+sentinel)?:\/\//i.test(value)),
    '"embedded" or a URL redis://host:port',
  ],
  clients: [oneOf(true, false), "true or false"],
  bytesMax: COUNT,
  countMax: [whole(1, 1e9), "a whole number from 1 to 1000000000"],
  appendBytesMax: [whole(1, APPEND_BYTES_LIMIT), `bytes from 1 to ${APPEND_BYTES_LIMIT}`],
};

const LOG_RULES: OptionRules<LogOptions> = {
  contentType: [
    (value) =>
      typeof value === "string" && /^[\w.+-]+\/[\w.+-]+( *;[ -~]*)?$/.test(value) && value.length <= 256,
    'a media type such as "application/json"',
  ],
  ttlMs: DURATION,
  idleMs: DURATION,
  retain: [isObject, "an object such as { entries: 1_000 }"],
};

/** How much memory the embedded store may use by default: once for the heads of logs, and once for their entries. */
export function logMemoryBytes(): number {
  return Math.min(Math.floor(memoryBytes() / 8), LOG_MEMORY_BYTES_MAX);
}

/** Throws `invalid-option`. */
export function resolveLogsOptions(logs: LogsOptions, dataDir: string | undefined): ResolvedLogsOptions {
  checkOptions<LogsOptions>(logs, LOGS_RULES, ["store"], "logs.");
  const { store = "embedded", clients = false, appendBytesMax = APPEND_BYTES_DEFAULT } = logs;
  const {
    bytesMax = store === "embedded" && dataDir === undefined ? logMemoryBytes() : STORE_BYTES_DEFAULT,
    countMax = Math.floor(logMemoryBytes() / 1_024),
  } = logs;
  return { store, clients, bytesMax, countMax, appendBytesMax };
}

/** Returns a copy. Throws `invalid-option`, also if no limit is given. `what` is the name of the option. */
export function retentionOf(retain: unknown, what: string): Retention {
  if (isObject(retain)) {
    checkOptions<Retention>(retain, { entries: COUNT, bytes: COUNT, ageMs: DURATION });
    const { entries, bytes, ageMs } = retain;
    if ((entries ?? bytes ?? ageMs) !== undefined) return { entries, bytes, ageMs };
  }
  const rule = "have entries, bytes or ageMs, as in { entries: 1_000 }";
  throw new FlotillaError("invalid-option", `${what} must ${rule}; got ${shown(retain)}`);
}

/** Throws `invalid-option`. */
export function settingsOf(options: LogOptions): LogSettings {
  checkOptions<LogOptions>(options, LOG_RULES);
  const { contentType = TEXT_TYPE, ttlMs, idleMs, retain } = options;
  return { contentType, ttlMs, idleMs, retain: retain && retentionOf(retain, "retain") };
}

/** Throws `invalid-option`. */
export function checkProducer(producer: LogProducer): void {
  const number = whole(0, Number.MAX_SAFE_INTEGER);
  if (
    isObject(producer) && isConnectionId(producer.id) && number(producer.epoch) && number(producer.sequence)
  ) return;
  const rule = 'be like { id: "billing", epoch: 0, sequence: 0 }, with whole numbers from 0';
  throw new FlotillaError("invalid-option", `producer must ${rule}; got ${shown(producer)}`);
}

/** Returns an offset, or undefined for none and for the beginning. Throws `invalid-option`. `what` names the option. */
export function offsetIn(value: unknown, what: string): string | undefined {
  // `localStorage.getItem()` and `searchParams.get()` return null for a value that was never set.
  if (value === undefined || value === null || value === ZERO_OFFSET) return undefined;
  if (isOffset(value)) return value;
  throw new FlotillaError("invalid-option", `${what} must be the offset of an entry, not ${shown(value)}`);
}

/** Throws `invalid-option` unless `count` can be the size of a page. `what` names the argument. */
export function checkPageSize(count: unknown, what: string): asserts count is number {
  if (whole(1, PAGE_ENTRIES_MAX)(count)) return;
  const rule = `a whole number from 1 to ${PAGE_ENTRIES_MAX}`;
  throw new FlotillaError("invalid-option", `${what} must be ${rule}, not ${shown(count)}`);
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
