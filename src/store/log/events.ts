/**
 * The stored form of the events in a backlog, and of the terms that say which events a consumer gets. The script for
 * Redis has the same rules (redis/script_backlogs.ts).
 *
 *   event = kind: 1 letter | length: 16 bits | channel | length: 16 bits | text | rest
 */
import { type Bytes, fromUtf8, utf8 } from "../../lib/bytes.ts";
import { matcherOf } from "../../lib/pattern.ts";

/** The kinds of events, with the meaning of `text` and `rest`. The opposite of an arrival is its capital letter. */
export const KINDS = {
  /** The offset, and the entry of the history. */
  kept: "m",
  /** The id of the event, and an entry as in a history. */
  passed: "r",
  /** The offset, or nothing if the history was cleared. */
  deleted: "d",
  /** The id of the event. In place of a channel, it has the consumer's name, or nothing for all consumers. */
  gap: "g",
  /** The userId. The letters of arrivals are sorted so that a member leaves before the channel is vacated. */
  join: "j",
  leave: "J",
  /** The userId. */
  online: "o",
  offline: "O",
  occupied: "p",
  vacated: "P",
} as const;

export interface EventFields {
  readonly kind: string;
  readonly channel: string;
  readonly text: string;
  readonly rest?: Uint8Array | undefined;
}

export function encodeEvent({ kind, channel, text, rest }: EventFields): Bytes {
  const first = utf8(channel), second = utf8(text), restAt = 5 + first.length + second.length;
  const bytes = new Uint8Array(restAt + (rest?.length ?? 0));
  bytes[0] = kind.charCodeAt(0);
  for (const [part, at] of [[first, 1], [second, 3 + first.length]] as const) {
    bytes[at] = part.length >> 8;
    bytes[at + 1] = part.length;
    bytes.set(part, at + 2);
  }
  if (rest !== undefined) bytes.set(rest, restAt);
  return bytes;
}

export function decodeEvent(bytes: Uint8Array): EventFields & { readonly rest: Uint8Array } {
  const endOf = (at: number): number => at + 2 + ((bytes[at] as number) << 8 | bytes[at + 1] as number);
  const textAt = endOf(1), restAt = endOf(textAt);
  return {
    kind: String.fromCharCode(bytes[0] as number),
    channel: fromUtf8(bytes.subarray(3, textAt)),
    text: fromUtf8(bytes.subarray(textAt + 2, restAt)),
    rest: bytes.subarray(restAt),
  };
}

export function isPresence(kind: string): boolean {
  return "jopJOP".includes(kind);
}

/** Returns the name of the log in whose shard an event belongs. */
export function homeOf({ kind, channel, text }: EventFields): string {
  return kind.toLowerCase() === KINDS.online ? `/users/${text}` : `/channels/${channel}`;
}

/** Stored as JSON. Two consumers have the same terms if the texts are equal. */
export interface Terms {
  /** The letters of `KINDS`. */
  readonly kinds: string;
  /** Patterns. */
  readonly channels: readonly string[];
  readonly bytesMax: number;
}

/** Says whether a consumer gets an event. */
export type Filter = (kind: string, channel: string) => boolean;

export function filterOf(consumer: string, { kinds, channels }: Terms): Filter {
  const matchers = channels.map(matcherOf);
  return (kind, channel) =>
    kind === KINDS.gap
      ? channel === "" || channel === consumer
      : kinds.includes(kind) && (channel === "" || matchers.some((matches) => matches(channel)));
}
