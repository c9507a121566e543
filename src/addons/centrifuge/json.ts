/** The encoding JSON: one message in each line, with payloads inline. */
import { type Bytes, fromUtf8, utf8 } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { shown } from "../../lib/errors.ts";
import type { Frame } from "../../protocol/contract.ts";
import { type Codec, FRAME_COMMANDS_MAX, malformed } from "./codec.ts";
import {
  afterSpace,
  endOfItems,
  endOfValue,
  isFault,
  isJson,
  JSON_DEPTH_MAX,
  OPEN_LIST,
  OPEN_OBJECT,
} from "../../lib/codec/json_scanner.ts";
import {
  COMMAND,
  EMULATION,
  type Emulation,
  type Kind,
  type Pairs,
  type Payload,
  REPLY,
  type Schema,
} from "./schema.ts";

/** How much more than its own size a value may keep in memory. */
const SHARED_CHARACTERS = 512;

export const JSON_CODEC: Codec = {
  split(frame) {
    const text = typeof frame === "string" ? frame : textIn(frame), lines: string[] = [];
    if (text === undefined) return [frame];
    for (let at = afterSpace(text, 0); at < text.length;) {
      const end = lines.length < FRAME_COMMANDS_MAX ? text.indexOf("\n", at) : -1;
      lines.push(partOf(text, at, end < 0 ? text.length : end));
      at = end < 0 ? text.length : afterSpace(text, end);
    }
    return lines;
  },
  command: (one) => decodeJson(one, COMMAND),
  emulation(body) {
    const request: Emulation = decodeJson(body, EMULATION), data = request.data as string | undefined;
    // The SDK for JavaScript sends its frame as a string.
    return data?.startsWith('"') ? { ...request, data: JSON.parse(data) } : request;
  },
  frame(replies) {
    let frame = "";
    for (const reply of replies) frame += (frame === "" ? "" : "\n") + encodeJson(reply, REPLY);
    return frame;
  },
};

/** Ignores unknown fields, and takes null for an absent one. @throws FlotillaError `malformed` */
export function decodeJson(frame: Frame, schema: Schema): object {
  const text = typeof frame === "string" ? frame : textIn(frame);
  if (text === undefined) throw malformed("it is not UTF-8");
  const reader = new Reader(text), value = reader.value(afterSpace(text, 0), { of: schema }, "it");
  if (value === undefined || afterSpace(text, reader.end) !== text.length) throw notJson();
  return value as object;
}

class Reader {
  /** The position after the latest value. */
  end = 0;
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  value(at: number, kind: Kind, name: string): unknown {
    const text = this.#text, first = text.charCodeAt(at);
    if (typeof kind === "object" && first === ("list" in kind ? OPEN_LIST : OPEN_OBJECT)) {
      return "of" in kind ? this.#message(at, kind.of) : this.#items(at, kind, name);
    }
    const json = partOf(text, at, this.#skip(at));
    if (kind === "payload") return json;
    if (json === "null") return undefined;
    if (kind === "text" && json.startsWith('"')) return stringIn(json);
    if (kind === "bool" && (json === "true" || json === "false")) return json === "true";
    // The JSON of Protobuf puts long numbers in quotes.
    const digits = kind === "uint" ? /^"?(\d{1,20})"?$/ : kind === "int" ? /^"?(-?\d{1,10})"?$/ : undefined;
    const number = digits?.exec(json)?.[1];
    if (number !== undefined) return Number(number);
    const expected = typeof kind === "string" ? EXPECTED[kind] : "list" in kind ? "a list" : "an object";
    throw malformed(`${name} must be ${expected}, not ${shown(json)}`);
  }

  #message(at: number, { byName }: Schema): object {
    const fields: Record<string, unknown> = {};
    this.#checked(endOfItems(this.#text, at, 1, (valueAt, key) => {
      const field = byName.get(stringIn(key));
      if (field === undefined) return this.#skip(valueAt);
      const value = this.value(valueAt, field.kind, field.name);
      if (value !== undefined) fields[field.name] = value;
      return this.end;
    }));
    return fields;
  }

  #items(at: number, kind: { readonly list: Kind } | { readonly map: Kind }, name: string): unknown[] {
    const items: unknown[] = [];
    this.#checked(endOfItems(this.#text, at, 1, (valueAt, key) => {
      const value = this.value(valueAt, "list" in kind ? kind.list : kind.map, `each of ${name}`);
      if (value !== undefined) items.push("list" in kind ? value : [stringIn(key), value]);
      return this.end;
    }));
    return items;
  }

  #skip(at: number): number {
    return this.#checked(endOfValue(this.#text, at, JSON_DEPTH_MAX));
  }

  #checked(end: number): number {
    if (isFault(end)) throw notJson();
    return this.end = end;
  }
}

const EXPECTED = {
  uint: "a whole number from 0",
  int: "a whole number",
  bool: "true or false",
  text: "a string",
};

function notJson(): Error {
  return malformed(`it must be one JSON object, with data of at most ${JSON_DEPTH_MAX} levels`);
}

/** Copies a small part, because a slice keeps the whole text in memory. */
function partOf(text: string, start: number, end: number): string {
  const part = text.slice(start, end);
  return text.length > 2 * part.length + SHARED_CHARACTERS ? fromUtf8(utf8(part)) : part;
}

function stringIn(json: string): string {
  return json.includes("\\") ? JSON.parse(json) : json.slice(1, -1);
}

/** Leaves out the fields that are undefined or false. */
export function encodeJson(fields: object, { byName }: Schema): string {
  let json = "";
  for (const name in fields) {
    const value = (fields as Record<string, unknown>)[name], field = byName.get(name);
    if (value === undefined || value === false || field === undefined) continue;
    json += `${json === "" ? "" : ","}"${name}":${encodeValue(value, field.kind)}`;
  }
  return `{${json}}`;
}

function encodeValue(value: unknown, kind: Kind): string {
  if (kind === "payload") return inline(value as Payload);
  if (typeof kind === "string") return kind === "text" ? JSON.stringify(value) : `${value}`;
  if ("of" in kind) return encodeJson(value as object, kind.of);
  if ("list" in kind) return `[${(value as unknown[]).map((each) => encodeValue(each, kind.list)).join()}]`;
  const pairs = (value as Pairs<unknown>).map(([key, each]) =>
    `${JSON.stringify(key)}:${encodeValue(each, kind.map)}`
  );
  return `{${pairs.join()}}`;
}

/** Returns any payload as JSON of one line. Other text becomes a string, and bytes that are no text become `{"base64":…}`. */
function inline(payload: Payload): string {
  const text = typeof payload === "string" ? payload : textIn(payload);
  if (text === undefined) return `{"base64":"${toBase64(payload as Bytes)}"}`;
  if (!isJson(text)) return JSON.stringify(text);
  // Within JSON, a line break can only be white space.
  return text.includes("\n") || text.includes("\r") ? text.replace(/[\r\n]/g, " ") : text;
}

/** Returns undefined unless `bytes` are UTF-8. */
export function textIn(bytes: Uint8Array): string | undefined {
  try {
    return fromUtf8(bytes);
  } catch {
    return undefined;
  }
}
