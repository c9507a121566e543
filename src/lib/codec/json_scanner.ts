/**
 * Walks through JSON text without building its values. So data pass through unchanged, large numbers included, and no
 * input costs more than its length: `JSON.parse()` can take seconds for keys whose hashes collide.
 *
 * Where the text is no JSON, the functions here return a _fault_ in place of a position: see `isFault()`.
 */

/** The parsers of some clients recurse, and fail on deeper data. */
export const JSON_DEPTH_MAX = 128;

const QUOTE = 34;
const COMMA = 44;
const COLON = 58;
const BACKSLASH = 92;
export const OPEN_LIST = 91;
export const OPEN_OBJECT = 123;
/** A closing bracket follows its opening one at this distance in ASCII. */
const TO_CLOSING = 2;
const ESCAPE = /["\\/bfnrt]|u[0-9a-fA-F]{4}/y;
const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;

/** A fault is the complement of the position at which the text stops being JSON, and so negative. */
export function isFault(result: number): boolean {
  return result < 0;
}

function faultAt(at: number): number {
  return ~at;
}

export function isJson(text: string): boolean {
  return positionOfFault(text, JSON_DEPTH_MAX) === undefined;
}

/** Returns undefined if the whole text is one value of at most `depthMax` levels. */
export function positionOfFault(text: string, depthMax: number): number | undefined {
  const end = endOfValue(text, afterSpace(text, 0), depthMax);
  if (isFault(end)) return ~end;
  const rest = afterSpace(text, end);
  return rest === text.length ? undefined : rest;
}

export function afterSpace(text: string, at: number): number {
  for (let code = text.charCodeAt(at); code === 32 || code === 10 || code === 13 || code === 9;) {
    code = text.charCodeAt(++at);
  }
  return at;
}

/** Returns the position after the value that begins at `at`, which may have `depth` levels. */
export function endOfValue(text: string, at: number, depth: number): number {
  const first = text.charCodeAt(at);
  if (first === QUOTE) return endOfString(text, at);
  if (first === OPEN_OBJECT || first === OPEN_LIST) {
    return depth === 0 ? faultAt(at) : endOfItems(text, at, depth);
  }
  SCALAR.lastIndex = at;
  return SCALAR.test(text) ? SCALAR.lastIndex : faultAt(at);
}

/** Reads the value at `at`, and returns the position after it. `key` is JSON text, and empty in a list. */
export type Visit = (at: number, key: string) => number;

/** Like `endOfValue()`, for an object or a list, whose values `visit` may read. */
export function endOfItems(text: string, start: number, depth: number, visit?: Visit): number {
  const opening = text.charCodeAt(start);
  let at = afterSpace(text, start + 1);
  if (text.charCodeAt(at) === opening + TO_CLOSING) return at + 1;
  for (;;) {
    const keyAt = at;
    let keyEnd = at;
    if (opening === OPEN_OBJECT) {
      keyEnd = text.charCodeAt(at) === QUOTE ? endOfString(text, at) : faultAt(at);
      if (isFault(keyEnd)) return keyEnd;
      at = afterSpace(text, keyEnd);
      if (text.charCodeAt(at) !== COLON) return faultAt(at);
      at = afterSpace(text, at + 1);
    }
    at = visit === undefined ? endOfValue(text, at, depth - 1) : visit(at, text.slice(keyAt, keyEnd));
    if (isFault(at)) return at;
    at = afterSpace(text, at);
    const next = text.charCodeAt(at);
    if (next !== COMMA) return next === opening + TO_CLOSING ? at + 1 : faultAt(at);
    at = afterSpace(text, at + 1);
  }
}

function endOfString(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) return at + 1;
    if (code < 32) return faultAt(at);
    if (code !== BACKSLASH) continue;
    ESCAPE.lastIndex = at + 1;
    if (!ESCAPE.test(text)) return faultAt(at);
    at = ESCAPE.lastIndex - 1;
  }
  return faultAt(text.length);
}
