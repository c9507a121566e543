/** Turns the body of an append into entries, and entries into the body of a read. */
import { type Bytes, fromUtf8, joinBytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { decodeEntry, encodeEntry } from "../../log/entry.ts";
import { mediaTypeOf, type StoredEntry } from "../../log/store.ts";
import { isText, parseJsonValue } from "../api/input.ts";

/** How many messages one JSON array may append. */
const JSON_MESSAGES_MAX = 10_000;

/** Replaces what is not UTF-8. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** A log of this type keeps the boundaries of its messages. */
export function isJson(contentType: string): boolean {
  return mediaTypeOf(contentType) === "application/json";
}

/** Throws `malformed` or `too-large`. */
export function entriesOf(body: Bytes, contentType: string): Bytes[] {
  if (body.byteLength === 0) return [];
  const text = isText(contentType) ? validText(body) : undefined;
  if (!isJson(contentType)) return [encodeEntry(body, text !== undefined)];
  if (text === undefined) throw new FlotillaError("malformed", "the body is not JSON: it is not valid UTF-8");
  const value = parseJsonValue(text, "the body");
  if (!Array.isArray(value)) return [encodeEntry(text.trim())];
  if (value.length > JSON_MESSAGES_MAX) {
    const rule = `split it into arrays of at most ${JSON_MESSAGES_MAX}`;
    throw new FlotillaError("too-large", `cannot append an array of ${value.length} messages: ${rule}`);
  }
  return value.length === 0 ? [] : elementsOf(text.trim()).map((element) => encodeEntry(element));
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
