/**
 * The protocol of a plain `EventSource`, which only reads. A frame is the text of Server-Sent Events, the same for all
 * clients. Only the ids differ, so a frame of a history is `\rKEY(\rFIELDS\rPOSITION)+`, and framing.ts completes it. No
 * other text of a frame has a carriage return.
 */
import { type Bytes, fromUtf8 } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { ClientProtocol, Frame } from "../contract.ts";
import { decodePublication } from "../relayed.ts";
import type { MessageInfo, WireEntry } from "../values.ts";
import { keyOf, positionOf } from "./cursor.ts";

export const SEPARATOR = "\r";

/** Where a message comes from: a channel, the user's inbox, or neither. */
export type Source = { readonly channel: string } | { readonly inbox: true } | Record<string, never>;

/** Returns the lines of a message's event, without an id and without the empty line. */
type Format = (data: Frame, source: Source, info: Partial<MessageInfo>) => string;

/** A reader drops one space after the colon, and cannot tell the kinds of line breaks apart. */
const asText: Format = (data) =>
  typeof data === "string"
    ? `data: ${data.replace(/\r\n|\r|\n/g, "\ndata: ")}\n`
    : `event: bytes\ndata: ${toBase64(data)}\n`;

const asJson: Format = (data, source, { userId, time, offset }) => {
  const content = typeof data === "string" ? { data } : { base64: toBase64(data) };
  return `data: ${JSON.stringify({ ...source, ...content, userId: userId || undefined, time, offset })}\n`;
};

/** By the parameter `format`. */
export const EVENT_PROTOCOLS: ReadonlyMap<string, ClientProtocol> = new Map([
  ["text", protocolOf(asText)],
  ["json", protocolOf(asJson)],
]);

function protocolOf(format: Format): ClientProtocol {
  return {
    decode: readOnly,
    signIn: { tokenIn: readOnly },
    message: (data) => `${format(data, {}, {})}\n`,
    publication(publication) {
      const { data, head = publication.relayed() } = publication, { channel, info } = decodePublication(head);
      return `${format(data, channel === "" ? {} : { channel }, info)}\n`;
    },
    channels: {
      tellsUpdates: false,
      presence: readOnly,
      members: readOnly,
      removed: (channel) => `${notice("unsubscribed", { channel })}\n`,
      missed: `${notice("gap", {})}\n`,
    },
    histories: {
      tellsDeletions: false,
      entries(audience, _from, to, entries) {
        const source = sourceOf(audience);
        const events = entries.map((entry) => [format(dataOf(entry), source, entry), entry.offset] as const);
        return withPositions(audience, entries.at(-1)?.offset === to ? events : [...events, ["", to]]);
      },
    },
    hasStreams: false,
  };
}

/** Returns the lines of an event that is no message. */
export function notice(name: string, data: object): string {
  return `event: ${name}\ndata: ${JSON.stringify(data)}\n`;
}

/** Returns a frame with the lines of some events, each with the offset that follows it in the history of `audience`. */
export function withPositions(audience: string, events: readonly (readonly [string, string])[]): string {
  const key = keyOf(audience);
  return ["", key, ...events.flatMap(([lines, offset]) => [lines, positionOf(key, offset)])].join(SEPARATOR);
}

/** An audience is `c` and a channel, or `u` and a user. */
export function sourceOf(audience: string): Source {
  return audience.startsWith("c") ? { channel: audience.slice(1) } : { inbox: true };
}

function dataOf({ isText, payload }: WireEntry): Frame {
  try {
    return isText ? fromUtf8(payload) : payload as Bytes;
  } catch {
    return payload as Bytes;
  }
}

function readOnly(): never {
  throw new FlotillaError("malformed", "an EventSource can only read");
}
