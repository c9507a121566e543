/** One view of an actor, and the messages that bring it to a client. ../events/views.ts has the format. */
import { sizeOf } from "../../protocol/contract.ts";
import { type Container, isContainer, put } from "../events/changes.ts";
import { changeBetween, isEqual } from "./changes.ts";
import { patchOf } from "./patches.ts";

/** A shorter view is always sent whole, because a patch would save little. */
const PATCHED_LENGTH_MIN = 256;
/** About the length of a value in JSON. For a text, add its own. */
const LENGTH = { text: 3, fraction: 16, other: 5 } as const;
/** JSON has at most so many bytes for each character that `LENGTH` counts, as in `\u0000`. */
const BYTES_PER_CHARACTER_MAX = 6;

/** `plain` is JSON Patch. */
export type Format = "plain" | "compact";

/** Most views only travel as patches, so the text of one is not written until it is needed. */
export class View {
  /** The number of the round in which it was computed. */
  readonly at: number;
  /** About that of its text. */
  length = 0;
  readonly #value: unknown;
  #text: string | undefined;

  /** `value` must have no `jsonProblemOf()`. The application may change it afterwards. */
  constructor(value: unknown, at: number) {
    this.at = at;
    this.#value = this.#copyOf(value);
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
    return this.#text ??= JSON.stringify(this.#value);
  }

  isLongerThan(bytes: number): boolean {
    return BYTES_PER_CHARACTER_MAX * this.length > bytes && sizeOf(this.text) > bytes;
  }

  equals(other: View): boolean {
    return isEqual(this.#value, other.#value);
  }

  /** Returns the message for a client that has `base`. */
  messageAfter(base: View | undefined, epoch: number, format: Format): string {
    if (base !== undefined && this.length >= PATCHED_LENGTH_MIN) {
      const patch: string | undefined = JSON.stringify(this.#patchAfter(base, format));
      if (patch !== undefined && patch.length < Math.min(this.length, this.#text?.length ?? Infinity)) {
        return `{"patch":${patch},"from":${base.at},"at":${this.at}}`;
      }
    }
    return `{"view":${this.text},"at":${this.at},"epoch":${epoch}}`;
  }

  #patchAfter(base: View, format: Format): object | undefined {
    const change = changeBetween(base.#value, this.#value, format === "compact");
    if (format === "compact") return { view: change };
    return change === undefined ? [] : patchOf(change, base.#value, this.#value);
  }
}

/** Without what a list or an object contains. */
function lengthOf(value: unknown): number {
  if (typeof value === "string") return LENGTH.text + value.length;
  return typeof value === "number" && !Number.isInteger(value) ? LENGTH.fraction : LENGTH.other;
}
