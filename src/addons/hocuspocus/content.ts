/** Compares documents by their text and structure. Yjs's bytes also say who has typed what, and what was deleted. */
import { type Bytes, hex, isBytes, utf8 } from "../../lib/bytes.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";

type SharedType = Doc["share"] extends Map<string, infer Type> ? Type : never;
type Content = NonNullable<SharedType["_start"]>["content"];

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
  // A root does not know its class until somebody asks for it, and exists from then on, also if it is empty.
  const roots = Array.from(doc.share, ([name, root]) => [name, describe(root)] as const)
    .filter(([, { keys, runs }]) => Object.keys(keys).length > 0 || runs.length > 0);
  return sha256(utf8(JSON.stringify(sortedObject(roots))));
}

/**
 * Like `digestOf`, for what a row of plain text keeps. Rich text counts only by its characters, without white space. The
 * values of maps and arrays all count. For a document without any of this, equals `digestOf`.
 */
export function textDigestOf(doc: Doc): Promise<string> {
  const roots = Array.from(doc.share, ([name, root]) => [name, withoutFormatting(describe(root))] as const)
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

async function sha256(bytes: Bytes): Promise<string> {
  return hex(new Uint8Array(await crypto.subtle.digest("SHA-256", bytes)));
}

function describe(type: SharedType): Description {
  if (type._map.size === 0) return { keys: {}, runs: runsOf(type) };
  const entries = [...type._map].filter(([, item]) => !item.deleted);
  const keys = sortedObject(entries.map(([key, item]) => [key, valuesIn(item.content).at(-1)]));
  return { keys, runs: runsOf(type) };
}

function runsOf(type: SharedType): Run[] {
  const runs: Run[] = [];
  let active: Map<string, unknown> | undefined;
  let formats = "{}";
  for (let item = type._start; item !== null; item = item.right) {
    const { content } = item;
    if (item.deleted) continue;
    if (content instanceof Y.ContentFormat) {
      active ??= new Map();
      if (content.value === null) active.delete(content.key);
      else active.set(content.key, content.value);
      formats = JSON.stringify(canonical(Object.fromEntries(active)));
    } else if (content instanceof Y.ContentString) {
      const last = runs.at(-1);
      if (last !== undefined && "text" in last && last.formats === formats) last.text += content.str;
      else runs.push({ formats, text: content.str });
    } else {
      for (const value of valuesIn(content)) runs.push({ formats, value });
    }
  }
  return runs;
}

function valuesIn(content: Content): unknown[] {
  if (content instanceof Y.ContentDoc) return [{ guid: content.doc.guid }];
  if (!(content instanceof Y.ContentType)) {
    return content.getContent().map((plain: unknown) => ({ plain: canonical(plain) }));
  }
  const { type } = content;
  const { keys, runs } = describe(type);
  return [{ keys, runs, tag: type instanceof Y.XmlElement ? type.nodeName : null }];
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
