/** Compares documents by their text and structure. Yjs's bytes also say who has typed what, and what was deleted. */
import { type Bytes, hex, isBytes, utf8 } from "../../lib/bytes.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import { type Element, elementsOf, entriesOf, rootsOf, type SharedType } from "./yjs_adapter.ts";

/** Characters with the same formats, or one other element of a sequence. */
type Run = { readonly formats: string; text: string } | { readonly formats: string; readonly value: unknown };

interface Description {
  readonly keys: Record<string, unknown>;
  readonly runs: readonly Run[];
  /** Only a nested type has this. It is null unless the type is an element of XML. */
  readonly tag?: string | null;
}

/** Returns the SHA-256 in hex of JSON with sorted keys. It is stored, so a change of this function makes all closed documents seem changed. */
export function digestOf(doc: Doc): Promise<string> {
  const roots = Array.from(rootsOf(doc), ([name, root]) => [name, describe(root)] as const)
    .filter(([, { keys, runs }]) => Object.keys(keys).length > 0 || runs.length > 0);
  return sha256(utf8(JSON.stringify(sortedObject(roots))));
}

/**
 * Like `digestOf`, for what a row of plain text keeps. Rich text counts only by its characters, without white space. The
 * values of maps and arrays all count. For a document without any of this, equals `digestOf`.
 */
export function textDigestOf(doc: Doc): Promise<string> {
  const roots = Array.from(rootsOf(doc), ([name, root]) => [name, withoutFormatting(describe(root))] as const)
    .filter(([, content]) => content !== "");
  return roots.length === 0 ? digestOf(doc) : sha256(utf8(JSON.stringify(sortedObject(roots))));
}

function withoutFormatting(value: unknown): unknown {
  if (!isDescription(value)) return value;
  if (isRichText(value)) return charactersIn(value).replace(/\s+/g, "");
  const keys = Object.entries(value.keys).map(([key, each]) => [key, withoutFormatting(each)]);
  const elements = value.runs.map((run) => "value" in run && withoutFormatting(run.value));
  return keys.length + elements.length === 0 ? "" : { keys, elements };
}

function isDescription(value: unknown): value is Description {
  return isPlainObject(value) && "runs" in value;
}

function isRichText(value: unknown): boolean {
  if (!isDescription(value)) return false;
  return typeof value.tag === "string" || value.runs.some((run) => "text" in run || isRichText(run.value));
}

function charactersIn(value: unknown): string {
  if (!isDescription(value)) return "";
  return value.runs.map((run) => "text" in run ? run.text : charactersIn(run.value)).join("");
}

/** Returns the hash in hex. */
export async function sha256(bytes: Uint8Array): Promise<string> {
  return hex(new Uint8Array(await crypto.subtle.digest("SHA-256", bytes as Bytes)));
}

function describe(type: SharedType): Description {
  const keys = sortedObject(entriesOf(type).map(([key, element]) => [key, valuesIn(element).at(-1)]));
  return { keys, runs: runsOf(type) };
}

function runsOf(type: SharedType): Run[] {
  const runs: Run[] = [];
  let active: Map<string, unknown> | undefined;
  let formats = "{}";
  for (const element of elementsOf(type)) {
    if (element.kind === "format") {
      active ??= new Map();
      if (element.value === null) active.delete(element.key);
      else active.set(element.key, element.value);
      formats = JSON.stringify(canonical(Object.fromEntries(active)));
    } else if (element.kind === "text") {
      const last = runs.at(-1);
      if (last !== undefined && "text" in last && last.formats === formats) last.text += element.text;
      else runs.push({ formats, text: element.text });
    } else {
      for (const value of valuesIn(element)) runs.push({ formats, value });
    }
  }
  return runs;
}

function valuesIn(element: Element): unknown[] {
  switch (element.kind) {
    case "document":
      return [{ guid: element.guid }];
    case "type": {
      const { type } = element;
      const { keys, runs } = describe(type);
      return [{ keys, runs, tag: type instanceof Y.XmlElement ? type.nodeName : null }];
    }
    case "values":
    case "embed":
      return element.values.map((plain) => ({ plain: canonical(plain) }));
    case "text":
      return element.text.split("").map((plain) => ({ plain }));
    case "format":
      return [];
  }
}

/** Returns a copy that JSON can hold, with sorted keys. */
function canonical(value: unknown): unknown {
  if (typeof value === "bigint") return { bigint: String(value) };
  if (isBytes(value)) return { bytes: hex(value) };
  if (Array.isArray(value)) return value.map(canonical);
  if (!isPlainObject(value)) return value;
  return sortedObject(Object.entries(value).map(([key, each]) => [key, canonical(each)]));
}

function sortedObject(entries: (readonly [string, unknown])[]): Record<string, unknown> {
  return Object.fromEntries(entries.sort(([one], [other]) => one < other ? -1 : 1));
}
