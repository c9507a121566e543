/**
 * Checks values that were decoded from untrusted bytes. Each check returns the value with its type, or throws
 * a FlotillaError `malformed`. `what` names the expected value in the error message.
 */
import type { Bytes } from "../bytes.ts";
import { utf8 } from "../bytes.ts";
import { FlotillaError, shown } from "../errors.ts";

/** Returns a `malformed` error for an unexpected `value`. `what` describes the value that was expected. */
export function wrong(what: string, value: unknown): FlotillaError {
  return new FlotillaError("malformed", `expected ${what}, got ${shown(value)}`);
}

/** Accepts an array of exactly `length` items. */
export function asTuple(value: unknown, length: number, what: string): readonly unknown[] {
  if (!Array.isArray(value) || value.length !== length) throw wrong(`${what} of ${length} fields`, value);
  return value;
}

/** Accepts an integer from `low` to `high`. */
export function asWhole(value: unknown, low: number, high: number, what: string): number {
  if (typeof value !== "number" || !Number.isInteger(value) || value < low || value > high) {
    throw wrong(`${what} from ${low} to ${high}`, value);
  }
  return value;
}

/** Accepts a byte array, of exactly `length` bytes if `length` is given. Returns a copy. */
export function asBytes(value: unknown, what: string, length?: number): Bytes {
  if (!(value instanceof Uint8Array) || (length !== undefined && value.byteLength !== length)) {
    throw wrong(length === undefined ? what : `${what} of ${length} bytes`, value);
  }
  return new Uint8Array(value);
}

/**
 * Accepts text without control characters that has at least `charactersMin` UTF-16 code units and at most
 * `bytesMax` bytes of UTF-8.
 */
export function asText(value: unknown, bytesMax: number, what: string, charactersMin = 1): string {
  if (typeof value !== "string" || value.length < charactersMin) throw wrong(what, value);
  if (value.length > bytesMax || utf8(value).byteLength > bytesMax) {
    throw wrong(`${what} of at most ${bytesMax} bytes`, value);
  }
  // deno-lint-ignore no-control-regex
  if (/[\u0000-\u001f\u007f-\u009f]/.test(value)) throw wrong(`${what} without control characters`, value);
  return value;
}

/** Accepts an array of at most `lengthMax` items. */
export function asList(value: unknown, what: string, lengthMax: number = Infinity): readonly unknown[] {
  if (!Array.isArray(value) || value.length > lengthMax) {
    throw wrong(lengthMax === Infinity ? what : `${what}, at most ${lengthMax}`, value);
  }
  return value;
}

export function asBoolean(value: unknown, what: string): boolean {
  if (typeof value !== "boolean") throw wrong(what, value);
  return value;
}
