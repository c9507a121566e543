/** Checks the arguments of `consume()`, and translates between its events and the stored ones. */
import { utf8 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CHANNEL_BYTES_MAX, TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, entriesOf, listOf, type OptionRules, whole } from "../../lib/option_rules.ts";
import type { StoredEvent } from "../log/backlogs.ts";
import { dataOf, decodeEntry } from "../log/entry.ts";
import { decodeEvent, KINDS, type Terms } from "../log/events.ts";
import type { ConsumeOptions, ConsumerEvent, ConsumerEventType, EventSummary, GapEvent } from "./contract.ts";

export const BACKLOG_BYTES_DEFAULT: number = 64 * 1_048_576;
export const HANDLER_MS_DEFAULT = 60_000;
export const PATTERNS_MAX = 100;

const KINDS_OF: Readonly<Record<ConsumerEventType, string>> = {
  message: KINDS.kept + KINDS.passed,
  deleted: KINDS.deleted,
  online: KINDS.online,
  offline: KINDS.offline,
  join: KINDS.join,
  leave: KINDS.leave,
  occupied: KINDS.occupied,
  vacated: KINDS.vacated,
};
const TYPES = Object.keys(KINDS_OF) as ConsumerEventType[];
const TYPE_OF = new Map(TYPES.flatMap((type) => Array.from(KINDS_OF[type], (kind) => [kind, type] as const)));

const RULES: OptionRules<ConsumeOptions> = {
  // Every consumer gets `gap`, so asking for it does no harm.
  events: [
    listOf((type) => type === "gap" || Object.hasOwn(KINDS_OF, type)),
    `a list of ${TYPES.join(", ")}`,
  ],
  channels: [
    listOf((pattern) => pattern.isWellFormed() && pattern.length <= CHANNEL_BYTES_MAX),
    'a list of patterns such as ["room:*"]',
  ],
  backlogBytesMax: [whole(1_024, Number.MAX_SAFE_INTEGER), "a number of bytes from 1,024"],
  timeoutMs: [whole(1, TIMER_MS_MAX), "milliseconds"],
  skipAfterMs: [whole(1, Number.MAX_SAFE_INTEGER), "a whole number of milliseconds above 0"],
};

/** Throws `invalid-option`. */
export function checkConsumerName(name: unknown): asserts name is string {
  if (typeof name === "string" && /^\w[\w.:-]{0,63}$/.test(name)) return;
  const rule = 'use a name such as "archive", of up to 64 letters, digits and the characters _ . : -';
  throw new FlotillaError("invalid-option", `cannot use the consumer ${shown(name)}: ${rule}`);
}

/** Returns the terms as JSON. The order of the lists does not matter. Throws `invalid-option`. */
export function termsOf(name: string, options: ConsumeOptions): string {
  checkOptions<ConsumeOptions>(options, RULES);
  const events = entriesOf(options.events ?? []),
    channels = [...new Set(entriesOf(options.channels ?? ["*"]))];
  const kinds = TYPES.filter((type) => events.includes(type)).map((type) => KINDS_OF[type]).join("");
  const fault = kinds === ""
    ? `events must have at least one of ${TYPES.join(", ")}`
    : channels.length === 0 || channels.length > PATTERNS_MAX
    ? `channels must have 1 to ${PATTERNS_MAX} patterns, not ${channels.length}; leave it out for all channels`
    : undefined;
  if (fault !== undefined) {
    throw new FlotillaError("invalid-option", `cannot use the consumer ${shown(name)}: ${fault}`);
  }
  const bytesMax = options.backlogBytesMax ?? BACKLOG_BYTES_DEFAULT;
  return JSON.stringify({ kinds, channels: channels.sort(), bytesMax } satisfies Terms);
}

export function typesOf({ kinds }: Terms): ConsumerEventType[] {
  return TYPES.filter((type) => kinds.includes(KINDS_OF[type]));
}

export function gapOf(id: string, time: number, dropped: number | null): GapEvent {
  return { id, type: "gap", time, channel: null, userId: null, offset: null, data: null, dropped };
}

export function summaryOf({ id, type, channel, userId, offset, data }: ConsumerEvent): EventSummary {
  const bytes = (typeof data === "string" ? utf8(data) : data)?.byteLength ?? 0;
  return { id, type, channel, userId, offset, bytes };
}

/** Returns the gap that takes the place of a skipped event. */
export function gapFor(event: ConsumerEvent): GapEvent {
  return { ...gapOf(`gap_skipped_${event.id}`, event.time, 1), skipped: summaryOf(event) };
}

/** Returns undefined for an event that earlier terms have recorded, and that `wants` does not accept. */
export function eventOf(
  { id, time, bytes }: StoredEvent,
  wants: (kind: string, channel: string) => boolean,
): ConsumerEvent | undefined {
  const { kind, channel, text, rest } = decodeEvent(bytes), type = TYPE_OF.get(kind);
  if (!wants(kind, channel)) return undefined;
  if (type === undefined) return gapOf(text, time, null);
  if (type === "message") {
    const entry = decodeEntry(rest), isKept = kind === KINDS.kept, userId = entry.userId || null;
    return {
      id: isKept ? id : text,
      type,
      time,
      channel,
      userId,
      offset: isKept ? text : null,
      data: dataOf(entry),
    };
  }
  const [userId, offset] = type === "deleted" ? [null, text || null] : [text || null, null];
  return { id, type, time, channel: channel || null, userId, offset, data: null } as ConsumerEvent;
}
