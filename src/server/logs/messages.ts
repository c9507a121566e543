/** Turns the body of an append into entries, and entries into the body of a read. */
import { type Bytes, fromUtf8, joinBytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { decodeEntry, encodeEntry } from "../../store/log/entry.ts";
import { APPEND_BYTES_LIMIT } from "../../store/log/options.ts";
import { checkAppendBytes } from "../../store/log/refusals.ts";
import { mediaTypeOf, type StoredEntry } from "../../store/log/store.ts";
import { isText, parseJsonValue } from "../api/input.ts";

/** How many messages one JSON array may append. */
const JSON_MESSAGES_MAX = 10_000;
const BATCH_MESSAGES_MAX = 200_000;

/** Replaces what is not UTF-8. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** A log of this type keeps the boundaries of its messages. */
export function isJson(contentType: string): boolean {
  return mediaTypeOf(contentType) === "application/json";
}

/** What one request may append. */
export interface BodyLimits {
  readonly bodyBytes: number;
  readonly entryBytes: number;
  readonly messages: number;
}

/**
 * The protocol's own producer sends a batch when it has reached 1 MiB, so a full one is always above the default of
 * `appendBytesMax`. A backend's batch may also have many messages.
 */
export function limitsFor(headers: Headers, appendBytesMax: number, isClient: boolean): BodyLimits {
  const isBatch = headers.has("producer-id");
  return {
    bodyBytes: isBatch ? Math.min(2 * appendBytesMax, APPEND_BYTES_LIMIT) : appendBytesMax,
    entryBytes: appendBytesMax,
    messages: isBatch && !isClient ? BATCH_MESSAGES_MAX : JSON_MESSAGES_MAX,
  };
}

/** Throws `malformed` or `too-large`. */
export function entriesOf(body: Bytes, contentType: string, { entryBytes, messages }: BodyLimits): Bytes[] {
  if (body.byteLength === 0) return [];
  const text = isText(contentType) ? validText(body) : undefined;
  if (!isJson(contentType)) {
    let cut = Math.min(entryBytes, body.byteLength);
    while (text !== undefined && isInCharacter(body[cut])) cut--;
    const pieces = [body.subarray(0, cut), body.subarray(cut)].filter((piece) => piece.byteLength > 0);
    return pieces.map((piece) => encodeEntry(piece, text !== undefined));
  }
  if (text === undefined) throw new FlotillaError("malformed", "the body is not JSON: it is not valid UTF-8");
  const value = parseJsonValue(text, "the body"), count = Array.isArray(value) ? value.length : 1;
  if (count > messages) {
    const rule = `split it into arrays of at most ${messages}`;
    throw new FlotillaError("too-large", `cannot append an array of ${count} messages: ${rule}`);
  }
  if (count === 0) return [];
  return (Array.isArray(value) ? elementsOf(text.trim()) : [text.trim()]).map((message) => {
    const entry = encodeEntry(message);
    checkAppendBytes(entry.byteLength - 1, entryBytes, "append a JSON message");
    return entry;
  });
}

/** Whether a byte of UTF-8 continues a character. */
export function isInCharacter(byte: number = 0): boolean {
  return (byte & 0xc0) === 0x80;
}

export function bytesOf(entries: readonly StoredEntry[]): Bytes {
  return joinBytes(entries.map(({ bytes }) => decodeEntry(bytes).payload));
}

export function textOf(entries: readonly StoredEntry[]): string {
  return decoder.decode(bytesOf(entries));
}

/** Returns a JSON array. `cluster.log()` can append any text, so an entry that is not JSON becomes a string. */
export function jsonOf(entries: readonly StoredEntry[]): string {
  const messages = entries.map(({ bytes }) => {
    const text = decoder.decode(decodeEntry(bytes).payload);
    try {
      JSON.parse(text);
      return text;
    } catch {
      return JSON.stringify(text);
    }
  });
  return `[${messages.join(",")}]`;
}

function validText(bytes: Uint8Array): string | undefined {
  try {
    return fromUtf8(bytes);
  } catch {
    return undefined;
  }
}

/** Cuts a valid JSON array into its elements as they were written. Parsing them would round long numbers. */
function elementsOf(array: string): string[] {
  const elements: string[] = [];
  let start = 1, depth = 0, isInString = false;
  for (let at = 1; at < array.length - 1; at++) {
    const char = array[at];
    if (char === "\\") at++;
    else if (char === '"') isInString = !isInString;
    else if (isInString) continue;
    else if (char === "[" || char === "{") depth++;
    else if (char === "]" || char === "}") depth--;
    else if (char === "," && depth === 0) {
      elements.push(array.slice(start, at).trim());
      start = at + 1;
    }
  }
  return [...elements, array.slice(start, -1).trim()];
}
