/** Adds up the shards of the backlogs, and says what an operator must know of them. */
import { shown } from "../../lib/errors.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { Census } from "../log/backlogs.ts";
import type { Terms } from "../log/events.ts";
import { WARNING_SHARE } from "../log/fullness.ts";
import type { ConsumerInfo } from "./contract.ts";
import type { Notes, Sizes } from "../leases/notes.ts";
import { typesOf } from "./options.ts";

/** A consumer is behind when an event has waited for so many ms. */
export const BEHIND_MS = 60_000;
/** An event is warned of when it has failed alone for so many ms. A shorter failure may be a restart of the backend. */
export const BLOCKING_MS = 5_000;

/** `now` is in milliseconds since the Unix epoch. */
export function sizesOf({ consumers }: Notes, counts: readonly Census[], now: number): Sizes {
  const all = counts.flatMap(({ backlogs }) => backlogs);
  return Object.fromEntries(Array.from(consumers, ([name, { terms }]) => {
    const parts = all.filter(({ consumer }) => consumer === name), { bytesMax } = JSON.parse(terms) as Terms;
    const sum = (field: "events" | "bytes" | "dropped"): number =>
      parts.reduce((sum, part) => sum + part[field], 0);
    const ageMs = Math.floor(now - Math.min(now, ...parts.map(({ oldestAt }) => oldestAt || now)));
    return [name, { events: sum("events"), bytes: sum("bytes"), bytesMax, ageMs, dropped: sum("dropped") }];
  }));
}

/** Returns the largest size to which `parts` can be cut, so that they have at most `limit` together. */
export function shareOf(parts: readonly number[], limit: number): number {
  let left = parts.length;
  for (const part of parts.toSorted((a, b) => a - b)) {
    if (part * left > limit) return Math.floor(limit / left);
    limit -= part;
    left--;
  }
  return Infinity;
}

export function infosOf(notes: Notes, sizes: Sizes): ConsumerInfo[] {
  return Array.from(notes.consumers, ([name, registration]) => {
    const terms = JSON.parse(registration.terms) as Terms, heartbeat = notes.tenantOf(name);
    const backlog = Object.hasOwn(sizes, name) ? sizes[name] : undefined;
    const failure = notes.failureOf(name);
    return {
      name,
      events: typesOf(terms),
      channels: terms.channels.includes("*") ? null : terms.channels,
      nodeId: heartbeat?.nodeId ?? null,
      failure: failure?.reason ?? null,
      failingEvent: failure?.event ?? null,
      backlog: backlog ?? { events: 0, bytes: 0, bytesMax: terms.bytesMax, ageMs: 0, dropped: 0 },
    };
  });
}

/** Anybody may see a warning, so it has no text of the handler, and only the id of an event. */
export function warningOf(
  { name, nodeId, failingEvent, backlog }: ConsumerInfo,
  notes: Notes,
): Warning | undefined {
  const blocker: Warning | undefined =
    failingEvent !== null && (notes.failureOf(name)?.aloneMs ?? 0) >= BLOCKING_MS
      ? asWarning(`fails on the event ${shown(failingEvent.id)}`)
      : undefined;
  const delay: Warning | undefined = backlog.dropped > 0
    ? asWarning("has a full backlog, and is losing events")
    : backlog.bytes > WARNING_SHARE * backlog.bytesMax
    ? asWarning(`has filled its backlog above ${100 * WARNING_SHARE}%`)
    : backlog.ageMs > BEHIND_MS
    ? asWarning("is more than a minute behind")
    : undefined;
  const remedy = nodeId === null
    ? "no node runs it; start one that does, or remove it (flotilla consumers)"
    : `see the log of node ${shown(nodeId)}`;
  const trouble = [delay, blocker].filter((each) => each !== undefined).join(", and ");
  return trouble === "" ? undefined : asWarning(`the consumer ${shown(name)} ${trouble}: ${remedy}`);
}
