/** Finds the place at which a text stops being JSON. `JSON.parse` does not report it on every runtime. */
import { positionOfFault } from "../../lib/codec/json_scanner.ts";

/** The scanner recurses, so a deeper bracket counts as the fault. */
const DEPTH_MAX = 1_000;

/** Describes the first fault in `text`, which `JSON.parse` has refused: `unexpected "}" at line 3, column 1`. */
export function jsonFault(text: string): string {
  const at = positionOfFault(text, DEPTH_MAX) ?? text.length;
  let line = 1;
  let lineStart = 0;
  for (let end = text.indexOf("\n"); end >= 0 && end < at; end = text.indexOf("\n", end + 1)) {
    line++;
    lineStart = end + 1;
  }
  const found = text.codePointAt(at);
  const what = found === undefined ? "end" : JSON.stringify(String.fromCodePoint(found));
  return `unexpected ${what} at line ${line}, column ${at - lineStart + 1}`;
}
