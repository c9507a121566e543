/**
 * How a copy of the logs keeps what ../log/backlogs.ts describes. All of it is in heads, so it is stored and
 * transferred like any log.
 *
 * - The lease table is one head. Its `order` has the notes as JSON.
 * - A backlog is a log of events, whose offsets are their ids and cursors. Its `order` has the terms, and its `holdMs` is
 *   the position that was acknowledged. An erased event is a tombstone.
 * - A presence record is a head whose name says who is present. Its `order` has the holders, separated by spaces.
 */
import { countOf } from "../../lib/offset.ts";
import { EVENT_BYTES, LEASE_TABLE } from "../log/backlogs.ts";
import { type EventFields, type Filter, filterOf, type Terms } from "../log/events.ts";
import { BACKLOG_PREFIX, type Head, messagesOf, offsetAt, PRESENCE_PREFIX } from "./head.ts";
import type { LogTable } from "./table.ts";

interface Rules {
  readonly terms: string;
  readonly wants: Filter;
  readonly bytesMax: number;
}

const rulesByBacklog = new WeakMap<Head, Rules>();

export function rulesOf(backlog: Head): Rules {
  let rules = rulesByBacklog.get(backlog);
  if (rules === undefined || rules.terms !== backlog.order) {
    const terms = backlog.order as string, parsed = JSON.parse(terms) as Terms;
    rules = { terms, wants: filterOf(consumerOf(backlog), parsed), bytesMax: parsed.bytesMax };
    rulesByBacklog.set(backlog, rules);
  }
  return rules;
}

export function consumerOf({ name }: Head): string {
  return name.slice(BACKLOG_PREFIX.length);
}

export function sizeOf(backlog: Head): number {
  return backlog.bytes + messagesOf(backlog) * EVENT_BYTES;
}

/** Returns 0 for a cursor that the backlog does not know. */
export function positionOf(backlog: Head, cursor: string): number {
  const position = countOf(cursor);
  return position <= backlog.count && offsetAt(backlog, position) === cursor ? position : 0;
}

export function notesOf(table: LogTable): Map<string, string> {
  return new Map(JSON.parse(table.get(LEASE_TABLE)?.order ?? "[]") as [string, string][]);
}

/** No userId has a control character. */
export function presenceName({ kind, channel, text }: EventFields): string {
  return `${PRESENCE_PREFIX}${kind.toLowerCase()}${text}\0${channel}`;
}

export function arrivalOf({ name }: Pick<Head, "name">): EventFields {
  const at = PRESENCE_PREFIX.length, end = name.indexOf("\0");
  return { kind: name.charAt(at), text: name.slice(at + 1, end), channel: name.slice(end + 1) };
}

export function holdersOf(presence: Head | undefined): string[] {
  return presence?.order?.split(" ") ?? [];
}

/** In no particular order. */
export function presenceIn(table: LogTable): Head[] {
  return table.all().filter(({ role, name }) => role === "consumers" && name.startsWith(PRESENCE_PREFIX));
}
