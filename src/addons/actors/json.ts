/** Finds what JSON would lose or change. */
import { isPlainObject } from "../../lib/plain_object.ts";

/** How many lists and objects may be inside each other. Far deeper ones overflow the stack of whatever walks them. */
export const NESTING_MAX = 256;
/** A message shows so many steps of a path. */
const SHOWN_STEPS_MAX = 12;

/** What a value is for: the storage, or a view. */
type Use = "value" | "view";

interface Flaw {
  /** The keys that lead to it. */
  readonly keys: readonly (string | number)[];
  readonly value: unknown;
  readonly kind: "no-json" | "cycle" | "too-deep";
}

/** Says where `value` would not come back equal from JSON, and what to do. Undefined properties count as absent. */
export function jsonProblemOf(value: unknown, use: Use = "value"): string | undefined {
  const flaw = flawIn(value, []);
  if (flaw === undefined) return undefined;
  const steps = flaw.keys.slice(0, SHOWN_STEPS_MAX).map(stepTo).join("");
  return `${use}${steps}${flaw.keys.length > SHOWN_STEPS_MAX ? "…" : ""} ${problemOf(flaw, use)}`;
}

function flawIn(value: unknown, parents: object[]): Flaw | undefined {
  if (value === null || typeof value === "string" || typeof value === "boolean") return undefined;
  if (Number.isFinite(value)) return undefined;
  const isArray = Array.isArray(value);
  if (!isArray && !isPlainObject(value)) return { keys: [], value, kind: "no-json" };
  if (parents.includes(value)) return { keys: [], value, kind: "cycle" };
  if (parents.push(value) > NESTING_MAX) return { keys: [], value, kind: "too-deep" };
  const flaw = isArray ? flawInList(value, parents) : flawInObject(value as Record<string, unknown>, parents);
  parents.pop();
  return flaw;
}

function flawInList(list: readonly unknown[], parents: object[]): Flaw | undefined {
  for (let at = 0; at < list.length; at++) {
    const flaw = flawIn(list[at], parents);
    if (flaw !== undefined) return { ...flaw, keys: [at, ...flaw.keys] };
  }
}

function flawInObject(object: Record<string, unknown>, parents: object[]): Flaw | undefined {
  for (const key in object) {
    const item = object[key];
    const flaw = item === undefined ? undefined : flawIn(item, parents);
    if (flaw !== undefined && Object.hasOwn(object, key)) return { ...flaw, keys: [key, ...flaw.keys] };
  }
}

function problemOf({ kind, value }: Flaw, use: Use): string {
  if (kind === "cycle") return "contains itself; store an id in its place";
  if (kind === "too-deep") return `is nested more than ${NESTING_MAX} levels deep; use a flat list with ids`;
  return `is ${nameOf(value)}, which JSON does not keep; ${remedyFor(value, use)}`;
}

function stepTo(key: string | number): string {
  return typeof key === "string" && /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}

function nameOf(value: unknown): string {
  if (value === undefined || typeof value === "number") return String(value);
  const name = typeof value === "object" ? value?.constructor?.name || "class instance" : typeof value;
  return `${/^[AEIO]/i.test(name) ? "an" : "a"} ${name}`;
}

function remedyFor(value: unknown, use: Use): string {
  if (value === undefined) return use === "view" ? "use null" : "use null, or delete()";
  if (value instanceof Date) return "use getTime()";
  if (value instanceof ArrayBuffer || ArrayBuffer.isView(value)) {
    return use === "view" ? "use an array of numbers, or Base64" : "store a Uint8Array under its own key";
  }
  return "use plain objects, arrays, text, finite numbers, booleans and null";
}
