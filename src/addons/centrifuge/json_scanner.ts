/**
 * Walks through JSON text without building its values. So data pass through unchanged, large numbers included, and no
 * input costs more than its length: `JSON.parse()` can take seconds for keys whose hashes collide.
 */

/** The parsers of some clients recurse, and fail on deeper data. */
export const JSON_DEPTH_MAX = 128;
/** What the functions here return in place of a position if the text is no JSON. */
export const INVALID = -1;

const QUOTE = 34, COMMA = 44, COLON = 58, BACKSLASH = 92;
export const OPEN_LIST = 91, OPEN_OBJECT = 123;
/** A closing bracket follows its opening one at this distance in ASCII. */
const TO_CLOSING = 2;
const ESCAPE = /["\\/bfnrt]|u[0-9a-fA-F]{4}/y;
const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;

export function isJson(text: string): boolean {
  const end = endOfValue(text, afterSpace(text, 0), JSON_DEPTH_MAX);
  return end !== INVALID && afterSpace(text, end) === text.length;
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
    return depth === 0 ? INVALID : endOfItems(text, at, depth);
  }
  SCALAR.lastIndex = at;
  return SCALAR.test(text) ? SCALAR.lastIndex : INVALID;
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
      keyEnd = text.charCodeAt(at) === QUOTE ? endOfString(text, at) : INVALID;
      if (keyEnd === INVALID || text.charCodeAt(at = afterSpace(text, keyEnd)) !== COLON) return INVALID;
      at = afterSpace(text, at + 1);
    }
    at = visit === undefined ? endOfValue(text, at, depth - 1) : visit(at, text.slice(keyAt, keyEnd));
    if (at === INVALID) return INVALID;
    const next = text.charCodeAt(at = afterSpace(text, at));
    if (next !== COMMA) return next === opening + TO_CLOSING ? at + 1 : INVALID;
    at = afterSpace(text, at + 1);
  }
}

function endOfString(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) return at + 1;
    if (code < 32) break;
    if (code !== BACKSLASH) continue;
    ESCAPE.lastIndex = at + 1;
    if (!ESCAPE.test(text)) break;
    at = ESCAPE.lastIndex - 1;
  }
  return INVALID;
}
