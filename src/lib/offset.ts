/**
 * An offset is a position in a log: an _era_ and a count of entries, 16 digits each, joined by an underscore. The count
 * runs through the whole life of a log. A log begins a new era when it is created, and with its first entry after its
 * store may have lost writes, or could not tell. Eras grow and are never repeated, so no two entries get the same offset.
 *
 * An era is about the Unix time in milliseconds times `ERAS_PER_MS`. A position has the era of the entry before it,
 * and the position 0 has the log's first era. After a loss, readers get _raised_ positions: see ../store/log/losses.ts.
 */

export const ERAS_PER_MS = 1_024;
/** Stands for the beginning of any log. */
export const ZERO_OFFSET = "0000000000000000_0000000000000000";
export const OFFSET_LENGTH: number = ZERO_OFFSET.length;
export const DIGITS = 16;

/** By the number of digits of a count, the zeros before it. `padStart()` would build them anew. */
const ZEROS: string[] = [];
const ERA_TEXTS_MAX = 4_096;
/** The first parts of recent offsets, by era. Printing such a long number is slow. */
const eraTexts = /* @__PURE__ */ new Map<number, string>();

export function offsetOf(era: number, count: number): string {
  let text = eraTexts.get(era);
  if (text === undefined) {
    if (eraTexts.size >= ERA_TEXTS_MAX) eraTexts.clear();
    eraTexts.set(era, text = [String(era).padStart(DIGITS, "0"), ""].join("_"));
  }
  // V8 caches the results of `String()`, so those of a long read would all move to the old generation.
  const digits = count.toFixed(0);
  return text + (ZEROS[digits.length] ??= "0".repeat(DIGITS - digits.length)) + digits;
}

export function isOffset(value: unknown): value is string {
  return typeof value === "string" && /^[0-8]\d{15}_[0-8]\d{15}$/.test(value);
}

export function eraOf(offset: string): number {
  return Number(offset.slice(0, DIGITS));
}

export function countOf(offset: string): number {
  return Number(offset.slice(DIGITS + 1));
}

/** Returns the same place in the log, beyond all losses below the era `floor`. */
export function raised(position: string, floor: number): string {
  return floor > 0 && eraOf(position) < floor ? offsetOf(floor, countOf(position)) : position;
}

/** Returns the offset of the next entry, if that has the same era. */
export function nextOffset(offset: string): string {
  const digit = parseInt(offset.charAt(OFFSET_LENGTH - 1));
  if (digit < 9) return offset.slice(0, -1) + (digit + 1);
  return offset.slice(0, DIGITS + 1) + String(countOf(offset) + 1).padStart(DIGITS, "0");
}
