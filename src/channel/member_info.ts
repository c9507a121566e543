/** Checks and encodes the `info` of a member. */
import type { Clock } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import { checkObject } from "../lib/option_rules.ts";
import { utf8Length } from "../lib/utf8_length.ts";
import type { MemberOptions } from "./contract.ts";

/** The maximum size of a member's JSON-encoded `info`, in bytes. */
export const INFO_BYTES_MAX = 1_024;
/** `InfoEncoder` remembers an oversized object this many times as long as it took to measure. */
const REMEMBER_FACTOR = 1_000;
/** The limit of that time. It is short, because the application may shrink the object. */
const REMEMBER_MS_MAX = 10_000;

/** The objects that are known to exceed `INFO_BYTES_MAX`. */
interface OversizedObjects {
  has(object: object): boolean;
  add(object: object): void;
}

/**
 * Encodes the `info` that `authorize` returns. Refusing an object with 60,000 properties takes about 14 ms. If the
 * application caches such an object, a client can make `authorize` return it a thousand times in one turn of the event
 * loop. So this class remembers oversized objects for a while, and refuses them without measuring them again.
 */
export class InfoEncoder {
  readonly #clock: Pick<Clock, "now">;
  readonly #oversizedUntil = new WeakMap<object, number>();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /** Like `infoOf()`. */
  encode(options: MemberOptions): string | undefined {
    const startedAt = this.#clock.now();
    const found: object[] = [];
    try {
      return infoOf(options, {
        has: (object) => (this.#oversizedUntil.get(object) ?? -Infinity) > startedAt,
        add: (object) => void found.push(object),
      });
    } catch (thrown) {
      const now = this.#clock.now();
      const until = now + Math.min((now - startedAt) * REMEMBER_FACTOR, REMEMBER_MS_MAX);
      for (const object of found) this.#oversizedUntil.set(object, until);
      throw thrown;
    }
  }
}

/** Returns the JSON text of a member's `info`, or undefined if there is none. Throws if the `info` is invalid. */
export function infoOf(options: MemberOptions, oversized?: OversizedObjects): string | undefined {
  checkObject(options);
  const { info } = options;
  if (info === undefined) return undefined;
  let bytesMin: number, text: string | undefined;
  try {
    // One client can cause a thousand checks in a turn. Encoding 1 MB each time would take seconds.
    bytesMin = jsonBytesMin(info, "", { ancestors: new Set(), oversized });
    if (bytesMin <= INFO_BYTES_MAX) text = JSON.stringify(info);
  } catch (cause) {
    throw new FlotillaError("invalid-option", "cannot subscribe: info is not JSON-serializable", { cause });
  }
  if (bytesMin > INFO_BYTES_MAX) throw infoTooLarge(`at least ${bytesMin}`);
  if (text === undefined) {
    throw new FlotillaError("invalid-option", "cannot subscribe: info is not JSON-serializable");
  }
  const bytes = utf8Length(text);
  if (bytes <= INFO_BYTES_MAX) return text;
  throw infoTooLarge(`${bytes}`);
}

/** The state of one measurement. */
interface Walk {
  /** The objects that contain the current value. */
  readonly ancestors: Set<object>;
  readonly oversized: OversizedObjects | undefined;
}

/**
 * Returns a lower bound for the length of `value` as JSON. `key` is its name or index in its parent. A replacer for
 * `JSON.stringify` could do this too, but would make each valid `info` several times as slow.
 */
function jsonBytesMin(value: unknown, key: string | number, walk: Walk): number {
  if (typeof value !== "object" || value === null) return contentBytesMin(value, walk);
  if (walk.oversized?.has(value)) return INFO_BYTES_MAX + 1;
  const bytes = contentBytesMin(jsonValueOf(value, key), walk);
  if (bytes > INFO_BYTES_MAX) walk.oversized?.add(value);
  return bytes;
}

/** Like `jsonBytesMin()`, after `toJSON()` has been applied. Stops counting above `INFO_BYTES_MAX`. */
function contentBytesMin(value: unknown, walk: Walk): number {
  if (typeof value === "string" || value instanceof String) return 1 + value.length;
  if (value === undefined || typeof value === "function" || typeof value === "symbol") return 0;
  if (typeof value !== "object" || value === null) return 1;
  if (ArrayBuffer.isView(value)) return 1 + ((value as Uint8Array).length ?? 0);
  const { ancestors } = walk;
  // Each ancestor counts one byte, so there is no need to go deeper than the limit.
  if (ancestors.has(value) || ancestors.size > INFO_BYTES_MAX) return 1;
  let bytes = 1;
  ancestors.add(value);
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length && bytes <= INFO_BYTES_MAX; index++) {
      bytes += jsonBytesMin(value[index], index, walk) || 1;
    }
  } else {
    for (const key of Object.keys(value)) {
      if (bytes > INFO_BYTES_MAX) break;
      const valueBytes = jsonBytesMin((value as Record<string, unknown>)[key], key, walk);
      if (valueBytes > 0) bytes += key.length + valueBytes;
    }
  }
  ancestors.delete(value);
  return bytes;
}

/** Applies `toJSON()` as `JSON.stringify` does. Skips a Buffer, whose `toJSON()` would copy all its bytes. */
function jsonValueOf(value: object, key: string | number): unknown {
  if (ArrayBuffer.isView(value)) return value;
  const { toJSON } = value as { toJSON?: unknown };
  return typeof toJSON === "function" ? toJSON.call(value, String(key)) : value;
}

function infoTooLarge(bytes: string): FlotillaError {
  const rule = `info may have at most ${INFO_BYTES_MAX} bytes of JSON, and this one has ${bytes}`;
  return new FlotillaError("too-large", `cannot subscribe: ${rule}`);
}
