/** Checks and encodes the `info` of a member. */
import type { Clock } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import { checkObject } from "../lib/option_rules.ts";
import { PacedJobs } from "../lib/paced_jobs.ts";
import { utf8Length } from "../lib/utf8_length.ts";
import type { MemberOptions } from "./contract.ts";

/** The maximum size of a member's JSON-encoded `info`, in bytes. */
export const INFO_BYTES_MAX = 1_024;
/** The maximum nesting of an `info`. The time for measuring and encoding it grows with the square of its depth. */
const INFO_DEPTH_MAX = 32;
/** How long the node may spend on encoding `info` in one turn of the event loop. */
const TURN_MS = 50;
/**
 * Only this share of a refusal's time counts towards `TURN_MS`. An oversized `info` can take megabytes while it waits,
 * so the node must refuse such objects faster than `authorize` loads them.
 */
const REFUSAL_SHARE = 0.1;
/** For each millisecond that a refusal took, `InfoEncoder` remembers the measured sizes for this many milliseconds. */
const REMEMBER_FACTOR = 1_000;
/** The maximum time for which a size is remembered. It is short, because the application may shrink the object. */
const REMEMBER_MS_MAX = 10_000;

/**
 * What `infoOf()` has returned or thrown. Holds only the code and message of an error, because on V8, the error's
 * stack trace would keep the `info` in memory.
 */
export type EncodedInfo =
  | { readonly text: string | undefined }
  | { readonly error: Pick<FlotillaError, "code" | "message"> };

/** The minimum JSON lengths of objects that were part of an oversized `info`. */
interface KnownSizes {
  /** Returns 0 for an unknown object. */
  get(object: object): number;
  set(object: object, bytesMin: number): void;
}

/**
 * Encodes the `info` that `authorize` or `authenticate` returns. Refusing an object with 60,000 properties takes about
 * 14 ms. If the application caches such an object, a client can make the node check it a thousand times in one turn of
 * the event loop. So this class remembers the size of such objects for a while.
 */
export class InfoEncoder {
  readonly #clock: Pick<Clock, "now">;
  readonly #jobs: PacedJobs;
  readonly #sizes = new WeakMap<object, { readonly bytesMin: number; readonly until: number }>();

  constructor(clock: Pick<Clock, "now" | "timer">) {
    this.#clock = clock;
    this.#jobs = new PacedJobs(clock, TURN_MS);
  }

  /**
   * Resolves with the JSON text of `info`, or with the reason why it is invalid. Checks it at once if this turn has
   * time left. Otherwise, queues the check and serves the clients round-robin. Skips the check, and resolves without
   * text, if `isWanted` returns false by then.
   */
  encode(info: unknown, client: object, isWanted = (): boolean => true): Promise<EncodedInfo> {
    return this.#jobs.call(() => this.#encodeWithCost(isWanted() ? info : undefined), client);
  }

  /** Like `encode()`, but never waits, and throws if `info` is invalid. */
  encodeNow(info: unknown): string | undefined {
    const startedAt = this.#clock.now();
    const found: [object, number][] = [];
    const sizes: KnownSizes = {
      get: (object) => {
        const size = this.#sizes.get(object);
        return size !== undefined && size.until > startedAt ? size.bytesMin : 0;
      },
      set: (object, bytesMin) => void found.push([object, bytesMin]),
    };
    try {
      return infoOf({ info }, sizes);
    } catch (thrown) {
      const ms = this.#clock.now() - startedAt;
      const until = startedAt + Math.min(ms * REMEMBER_FACTOR, REMEMBER_MS_MAX);
      for (const [object, bytesMin] of found) this.#sizes.set(object, { bytesMin, until });
      throw thrown;
    }
  }

  #encodeWithCost(info: unknown): { result: EncodedInfo; cost: number } {
    const startedAt = this.#clock.now();
    try {
      return { result: { text: this.encodeNow(info) }, cost: this.#clock.now() - startedAt };
    } catch (thrown) {
      const { code, message } = thrown as FlotillaError;
      return { result: { error: { code, message } }, cost: (this.#clock.now() - startedAt) * REFUSAL_SHARE };
    }
  }
}

/** Returns the JSON text of a member's `info`, or undefined if there is none. Throws if the `info` is invalid. */
export function infoOf(options: MemberOptions, sizes?: KnownSizes): string | undefined {
  checkObject(options);
  const { info } = options;
  if (info === undefined) return undefined;
  const walk: Walk = { ancestors: [], sizes, skipped: undefined };
  let bytesMin: number, text: string | undefined;
  try {
    // One client can cause a thousand checks in a turn. Encoding 1 MB each time would take seconds.
    bytesMin = jsonBytesMin(info, "", INFO_BYTES_MAX, walk);
    if (bytesMin <= INFO_BYTES_MAX && walk.skipped === undefined) text = JSON.stringify(info);
  } catch (cause) {
    throw new FlotillaError("invalid-option", "cannot subscribe: info is not JSON-serializable", { cause });
  }
  if (bytesMin > INFO_BYTES_MAX) throw infoTooLarge(`at least ${bytesMin}`);
  if (walk.skipped === "circular") {
    const problem = "info contains a circular reference; copy only the fields that other members need";
    throw new FlotillaError("invalid-option", `cannot subscribe: ${problem}`);
  }
  if (walk.skipped === "too-deep") {
    const rule = `info may have at most ${INFO_DEPTH_MAX} levels of nested objects and arrays`;
    throw new FlotillaError("too-large", `cannot subscribe: ${rule}`);
  }
  if (text === undefined) {
    throw new FlotillaError("invalid-option", "cannot subscribe: info is not JSON-serializable");
  }
  const bytes = utf8Length(text);
  // `JSON.rawJSON()` can insert a lone surrogate, which other nodes would receive as U+FFFD.
  if (bytes <= INFO_BYTES_MAX) return text.toWellFormed();
  throw infoTooLarge(`${bytes}`);
}

/** The state of one measurement. */
interface Walk {
  /** The objects that contain the current value. */
  readonly ancestors: object[];
  readonly sizes: KnownSizes | undefined;
  /**
   * Set if the measurement has skipped an object. The `info` is then refused without calling `JSON.stringify`, which
   * can take seconds to detect a cycle on Deno and Bun.
   */
  skipped: "circular" | "too-deep" | undefined;
}

/**
 * Returns a lower bound for the length of `value` as JSON, and stops counting above `limit`. A replacer for
 * `JSON.stringify` could do this too, but would make each valid `info` several times as slow.
 * Counts the elements of a typed array even if its `toJSON()` returns less: see `jsonValueOf()`.
 *
 * `key` is the value's name or index in its parent. It is null if the value is a result of `toJSON()`.
 */
function jsonBytesMin(value: unknown, key: string | number | null, limit: number, walk: Walk): number {
  if (typeof value === "string") return 1 + value.length;
  if (value === undefined || typeof value === "function" || typeof value === "symbol") return 0;
  if (typeof value !== "object" || value === null) return 1;
  // `JSON.stringify` does not call `toJSON()` on the result of another `toJSON()`. Such an object is encoded differently
  // here than elsewhere, so its size must not be remembered or looked up.
  const sizes = key === null && hasToJson(value) ? undefined : walk.sizes;
  const known = sizes?.get(value) ?? 0;
  if (known > limit) return known;
  // A second measurement uses the highest limit, so that no third one is needed.
  const ownLimit = known > 0 ? INFO_BYTES_MAX : limit;
  const json = key === null ? value : jsonValueOf(value, key);
  const bytes = json === value
    ? objectBytesMin(value, ownLimit, walk)
    : jsonBytesMin(json, null, ownLimit, walk);
  if (bytes > limit) sizes?.set(value, bytes);
  return bytes;
}

function objectBytesMin(object: object, limit: number, walk: Walk): number {
  if (object instanceof String) return 1 + object.length;
  if (isRawJson(object)) return object.rawJSON.length;
  if (ArrayBuffer.isView(object)) return 1 + ((object as Uint8Array).length ?? 0);
  const isCircular = walk.ancestors.includes(object);
  if (isCircular || walk.ancestors.length === INFO_DEPTH_MAX) {
    // Does not throw, so that the size of an oversized parent object is still measured and remembered.
    walk.skipped = isCircular ? "circular" : "too-deep";
    return 1;
  }
  let bytes = 1;
  walk.ancestors.push(object);
  if (Array.isArray(object)) {
    for (let index = 0; index < object.length && bytes <= limit; index++) {
      bytes += jsonBytesMin(object[index], index, limit - bytes, walk) || 1;
    }
  } else {
    for (const key of Object.keys(object)) {
      if (bytes > limit) break;
      const valueBytes = jsonBytesMin((object as Record<string, unknown>)[key], key, limit - bytes, walk);
      if (valueBytes > 0) bytes += key.length + valueBytes;
    }
  }
  walk.ancestors.pop();
  return bytes;
}

/** Applies `toJSON()` as `JSON.stringify` does. Skips typed arrays, because a Buffer's `toJSON()` copies every byte. */
function jsonValueOf(value: object, key: string | number): unknown {
  return hasToJson(value) && !ArrayBuffer.isView(value) ? value.toJSON(String(key)) : value;
}

function hasToJson(value: object): value is { toJSON(key: string): unknown } {
  return typeof (value as { toJSON?: unknown }).toJSON === "function";
}

/** Whether `value` comes from `JSON.rawJSON()`, for which TypeScript has no types yet. */
function isRawJson(value: object): value is { readonly rawJSON: string } {
  return (JSON as { isRawJSON?(value: unknown): boolean }).isRawJSON?.(value) === true;
}

function infoTooLarge(bytes: string): FlotillaError {
  const rule = `info may have at most ${INFO_BYTES_MAX} bytes of JSON, and this one has ${bytes}`;
  return new FlotillaError("too-large", `cannot subscribe: ${rule}`);
}
