/** Finds what JSON would lose or change. */
import { isPlainObject } from "../../lib/plain_object.ts";

interface Flaw {
  /** Such as `.players[2]`. */
  readonly path: string;
  readonly problem: string;
}

/** Says where `value` would not come back equal from JSON, and what to do. Undefined properties count as absent. */
export function jsonProblemOf(value: unknown): string | undefined {
  const flaw = flawIn(value, []);
  return flaw && `value${flaw.path} ${flaw.problem}`;
}

function flawIn(value: unknown, parents: object[]): Flaw | undefined {
  if (value === null || typeof value === "string" || typeof value === "boolean") return undefined;
  if (Number.isFinite(value)) return undefined;
  const isArray = Array.isArray(value);
  if (!isArray && !isPlainObject(value)) {
    return { path: "", problem: `is ${nameOf(value)}, which JSON does not keep; ${remedyFor(value)}` };
  }
  if (parents.includes(value)) return { path: "", problem: "contains itself; store an id in its place" };
  parents.push(value);
  for (const [key, item] of isArray ? value.entries() : Object.entries(value)) {
    const flaw = item === undefined && !isArray ? undefined : flawIn(item, parents);
    if (flaw !== undefined) return { path: stepTo(key) + flaw.path, problem: flaw.problem };
  }
  parents.pop();
}

function stepTo(key: string | number): string {
  return typeof key === "string" && /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}

function nameOf(value: unknown): string {
  if (value === undefined || typeof value === "number") return String(value);
  const name = typeof value === "object" ? value?.constructor?.name || "class instance" : typeof value;
  return `${/^[AEIO]/i.test(name) ? "an" : "a"} ${name}`;
}

function remedyFor(value: unknown): string {
  if (value === undefined) return "use null, or delete()";
  if (value instanceof Date) return "use getTime()";
  if (value instanceof ArrayBuffer || ArrayBuffer.isView(value)) {
    return "store a Uint8Array under its own key";
  }
  return "use plain objects, arrays, text, finite numbers, booleans and null";
}
