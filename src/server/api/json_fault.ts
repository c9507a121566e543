/** Finds the place at which a text stops being JSON. `JSON.parse` does not report it on every runtime. */

const SPACE = /[ \t\r\n]*/y;
const SCALAR = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** A run of characters that need no escape, or one escape. */
const STRING_PIECE = /[ !#-[\]-\uffff]+|\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;

/** Describes the first fault in `text`, which `JSON.parse` has refused: `unexpected "}" at line 3, column 1`. */
export function jsonFault(text: string): string {
  const at = offsetOfFault(text);
  let line = 1, lineStart = 0;
  for (let end = text.indexOf("\n"); end >= 0 && end < at; end = text.indexOf("\n", end + 1)) {
    line++;
    lineStart = end + 1;
  }
  const found = text.codePointAt(at);
  const what = found === undefined ? "end" : JSON.stringify(String.fromCodePoint(found));
  return `unexpected ${what} at line ${line}, column ${at - lineStart + 1}`;
}

function offsetOfFault(text: string): number {
  let at = 0;
  const skip = (pattern: RegExp): boolean => {
    pattern.lastIndex = at;
    if (!pattern.test(text)) return false;
    at = pattern.lastIndex;
    return true;
  };
  const take = (character: string | undefined): boolean => skip(SPACE) && text[at] === character && ++at > 0;
  const restOfString = (): boolean => {
    while (skip(STRING_PIECE));
    return text[at] === '"' && ++at > 0;
  };
  /** The closing brackets of the open arrays and objects. A stack, because deep nesting would overflow recursion. */
  const closers: string[] = [];
  // Each round reads one value with its name, and the brackets and the comma after it.
  while (true) {
    if (closers.at(-1) === "}" && !(take('"') && restOfString() && take(":"))) return at;
    const closer = take("{") ? "}" : take("[") ? "]" : undefined;
    if (closer !== undefined && !take(closer)) {
      closers.push(closer);
      continue;
    }
    if (closer === undefined && !(take('"') ? restOfString() : skip(SCALAR))) return at;
    while (closers.length > 0 && take(closers.at(-1))) closers.pop();
    skip(SPACE);
    if (closers.length === 0 || !take(",")) return at;
  }
}
