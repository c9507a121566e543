/** How the console and the command show the backlog of a consumer, and its failing event. */
import type { ConsumerInfo, EventSummary } from "../src/store/consumer/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";

type Backlog = ConsumerInfo["backlog"];

const UNITS = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000]] as const;

export function backlogText({ bytes, bytesMax }: Backlog): string {
  return `${bytesText(bytes)} of ${bytesText(bytesMax)}`;
}

/** Returns undefined if no event waits. */
export function ageText({ events, ageMs }: Backlog): string | undefined {
  const [unit, ms] = UNITS.find(([, ms]) => ageMs >= 2 * ms) ?? ["s", 1_000];
  return events === 0 ? undefined : `${Math.floor(ageMs / ms)} ${unit}`;
}

/** The right `monitor` gets only the id. */
export function eventText({ id, type, channel, userId, offset, bytes }: Partial<EventSummary>): string {
  const facts = [
    type,
    channel && `channel ${channel}`,
    userId && `user ${userId}`,
    offset && `offset ${offset}`,
    type === "message" && bytesText(bytes ?? 0),
  ].filter(Boolean);
  return facts.length === 0 ? `${id}` : `${id} (${facts.join(", ")})`;
}
