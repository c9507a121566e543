/** One view of an actor, and the messages that bring it to a client. ../events/views.ts has the format. */
import { FlotillaError } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { sizeOf } from "../../protocol/contract.ts";
import { type Change, type Container, put } from "../events/changes.ts";
import { changeOfObject, isEqual } from "./changes.ts";
import { Field, FieldChanges, lengthOf } from "./field.ts";
import { jsonProblemOf } from "./json.ts";
import { patchOf } from "./patches.ts";

/** A shorter view is always sent whole, because a patch would save little. */
const PATCHED_LENGTH_MIN = 256;
/** JSON has at most so many bytes for each character that `lengthOf()` counts, as in `\u0000`. */
const BYTES_PER_CHARACTER_MAX = 6;

/** A view with more keys is a table, whose rows are too small to be worth sharing one by one. */
const FIELDS_MAX = 32;

/** `plain` is JSON Patch. */
export type Format = "plain" | "compact";

/** Most views only travel as patches, so the text of one is not written until it is needed. */
export class View {
  /** The number of the round in which it was computed. */
  readonly at: number;
  /** About that of its text. */
  readonly length: number;
  readonly #value: unknown;
  /** By key, if the view is an object with few keys. */
  readonly #fields: ReadonlyMap<string, Field> | undefined;
  #text: string | undefined;

  /**
   * Shares the fields that are equal in `similar`. The application may change `value` afterwards.
   *
   * @throws FlotillaError `invalid-option` if JSON would lose or change something
   */
  constructor(value: unknown, at: number, similar?: View) {
    this.at = at;
    if (!isPlainObject(value) || Object.keys(value).length > FIELDS_MAX) {
      checkJson(value);
      ({ value: this.#value, length: this.length } = new Field(value));
      return;
    }
    const copy: Container = {};
    this.#value = copy;
    this.#fields = fieldsOf(value, similar && similar.#fields);
    this.length = lengthOf(copy);
    for (const [key, field] of this.#fields) {
      put(copy, key, field.value);
      this.length += lengthOf(key) + field.length;
    }
  }

  get text(): string {
    return this.#text ??= this.#fields === undefined
      ? JSON.stringify(this.#value)
      : `{${Array.from(this.#fields, ([key, { text }]) => `${JSON.stringify(key)}:${text}`).join(",")}}`;
  }

  isLongerThan(bytes: number): boolean {
    return BYTES_PER_CHARACTER_MAX * this.length > bytes && sizeOf(this.text) > bytes;
  }

  equals(other: View): boolean {
    return isEqual(this.#value, other.#value);
  }

  /** Returns the message for a client that has `base`. `changes` must be for the same format. */
  messageAfter(
    base: View | undefined,
    epoch: number,
    format: Format,
    changes: FieldChanges = changesFor(format),
  ): string {
    if (base !== undefined && this.length >= PATCHED_LENGTH_MIN) {
      const patch: string | undefined = JSON.stringify(this.#patchAfter(base, format, changes));
      if (patch !== undefined && patch.length < Math.min(this.length, this.#text?.length ?? Infinity)) {
        return `{"patch":${patch},"from":${base.at},"at":${this.at}}`;
      }
    }
    return `{"view":${this.text},"at":${this.at},"epoch":${epoch}}`;
  }

  #patchAfter(base: View, format: Format, changes: FieldChanges): object | undefined {
    const change = this.#changeAfter(base, changes);
    if (format === "compact") return { view: change };
    return change === undefined ? [] : patchOf(change, base.#value, this.#value);
  }

  #changeAfter(base: View, changes: FieldChanges): Change | undefined {
    return this.#fields === undefined || base.#fields === undefined
      ? changes.between(base.#value, this.#value)
      : changeOfObject(base.#value as Container, this.#value as Container, changes.between);
  }
}

export function changesFor(format: Format): FieldChanges {
  return new FieldChanges(format === "compact");
}

function fieldsOf(view: object, similar: ReadonlyMap<string, Field> | undefined): Map<string, Field> {
  const fields = new Map<string, Field>();
  for (const [key, value] of Object.entries(view)) {
    if (value === undefined) continue;
    const known = similar?.get(key), isShared = known?.isCopyOf(value) === true;
    if (!isShared) checkJson({ [key]: value });
    fields.set(key, isShared ? known : new Field(value));
  }
  return fields;
}

function checkJson(value: unknown): void {
  const problem = jsonProblemOf(value, "view");
  if (problem !== undefined) throw new FlotillaError("invalid-option", `cannot send a view: ${problem}`);
}
