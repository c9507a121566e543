/** A copy of what `view()` has returned, or of one of its fields. Views that have an equal field share it. */
import { isPlainObject } from "../../lib/plain_object.ts";
import { type Change, type Container, isContainer, put } from "../events/changes.ts";
import { changeBetween } from "./changes.ts";

/** About the length of a value in JSON. For a text, add its own. */
const LENGTH = { text: 3, fraction: 16, other: 5 } as const;

export class Field {
  readonly value: unknown;
  /** About that of its text. */
  length = 0;
  #text: string | undefined;

  /** `value` must have no `jsonProblemOf()`. The application may change it afterwards. */
  constructor(value: unknown) {
    this.value = this.#copyOf(value);
  }

  /** Also counts the length. */
  #copyOf(value: unknown): unknown {
    this.length += lengthOf(value);
    if (!isContainer(value)) return value;
    if (Array.isArray(value)) return value.map((row) => this.#copyOf(row));
    const copy: Container = { ...value };
    for (const key of Object.keys(copy)) {
      const item = copy[key];
      this.length += lengthOf(key);
      if (item === undefined) delete copy[key];
      else if (isContainer(item)) put(copy, key, this.#copyOf(item));
      else this.length += lengthOf(item);
    }
    return copy;
  }

  get text(): string {
    return this.#text ??= JSON.stringify(this.value);
  }

  /** Whether a copy of `value` would be equal. Identity would not tell: `view()` may change one object for each client. */
  isCopyOf(value: unknown): boolean {
    return isCopy(this.value, value);
  }
}

/** Finds the change between two shared fields once, for all clients that are sent their views together. */
export class FieldChanges {
  readonly #mayMove: boolean;
  readonly #latest = new Map<unknown, { readonly base: unknown; readonly change: Change | undefined }>();

  constructor(mayMove: boolean) {
    this.#mayMove = mayMove;
  }

  readonly between = (base: unknown, next: unknown): Change | undefined => {
    if (base === next || !isContainer(next)) return changeBetween(base, next, this.#mayMove);
    const known = this.#latest.get(next);
    if (known !== undefined && known.base === base) return known.change;
    const change = changeBetween(base, next, this.#mayMove);
    this.#latest.set(next, { base, change });
    return change;
  };
}

/** Without what a list or an object contains. */
export function lengthOf(value: unknown): number {
  if (typeof value === "string") return LENGTH.text + value.length;
  return typeof value === "number" && !Number.isInteger(value) ? LENGTH.fraction : LENGTH.other;
}

function isCopy(copy: unknown, value: unknown): boolean {
  if (!isContainer(copy)) return copy === value;
  if (Array.isArray(copy)) {
    if (!Array.isArray(value) || value.length !== copy.length) return false;
    for (let at = 0; at < copy.length; at++) if (!isCopy(copy[at], value[at])) return false;
    return true;
  }
  if (!isPlainObject(value)) return false;
  const keys = Object.keys(copy);
  let at = 0;
  for (const key in value) {
    const item = (value as Container)[key];
    if (item !== undefined && (key !== keys[at++] || !isCopy(copy[key], item))) return false;
  }
  return at === keys.length;
}
