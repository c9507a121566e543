/** Reads the file of `flotilla serve --config`: JSON with comments. */
import {
  getLocation,
  getNodeValue,
  type JSONPath,
  type Node,
  type ParseError,
  parseTree,
  printParseErrorCode,
} from "jsonc-parser";
import { FlotillaError } from "../src/lib/errors.ts";
import { readTextFile } from "./files.ts";
import type { FileOptions } from "./node_options.ts";

const SECTIONS: readonly string[] = ["cluster", "serve", "jwt", "webhook", "backend", "centrifuge", "outbox"];
const SHAPE =
  '{ "cluster": {…}, "serve": {…}, "jwt": {…}, "webhook": {…}, "backend": {…}, "centrifuge": {…}, "outbox": {…} }';
const QUOTING =
  "write keys and text in straight double quotes, numbers with digits only, and comments after //";
/** A placeholder that stayed in the place of a secret would be a secret that everybody knows. */
const PLACEHOLDER = /\$\{\w+.*\}|^\$\(.+\)$|^\$[A-Z][A-Z\d_]*$|^\{\{.+\}\}$/;
const BACKSLASH = "write a backslash as \\\\";
const SYNTAX: Readonly<Record<string, string>> = {
  InvalidSymbol: QUOTING,
  InvalidEscapeCharacter: BACKSLASH,
  InvalidUnicode: BACKSLASH,
  CommaExpected: "a comma is missing before this place",
};

export interface ConfigKey {
  readonly path: readonly string[];
  /** The file, the line and the key, for the beginning of an error. */
  readonly place: string;
  readonly children: readonly ConfigKey[];
}

export interface Config {
  /** Only the sections are checked: see `checkSettings()`. */
  readonly options: FileOptions;
  /** The keys in all sections. */
  readonly keys: readonly ConfigKey[];
}

/** @throws FlotillaError `invalid-option`, which names the line and the key. */
export function readConfig(file: string): Config {
  const text = readTextFile(file, "--config"), errors: ParseError[] = [];
  const placeOf = (offset: number, path: JSONPath): string => {
    // The keys in `apiTokens` are secret.
    const key = path.slice(0, path.indexOf("apiTokens") + 1 || undefined).filter((each) => each !== "").join(
      ".",
    );
    return `${file}, line ${text.slice(0, offset).split(/\r\n?|\n/).length}${key && `, ${key}`}`;
  };
  const keysOf = (node: Node | undefined, parent: readonly string[]): ConfigKey[] => {
    const seen = new Set<string>();
    return (node?.type === "object" ? node.children ?? [] : []).map(
      ({ offset, children: [key, value] = [] }) => {
        const name: string = key?.value, path = [...parent, name], place = placeOf(offset, path);
        if (seen.has(name)) refuse(place, "this key occurs twice; keep one of them");
        seen.add(name);
        if (
          [key, value, ...value?.children ?? []].some((each) =>
            each?.type === "string" && PLACEHOLDER.test(each.value)
          )
        ) {
          refuse(
            place,
            "nothing replaces a placeholder such as ${NAME} here; write the value, or set its FLOTILLA_ variable instead",
          );
        }
        if (parent.length === 0 && (!SECTIONS.includes(name) || value?.type !== "object")) {
          refuse(place, `each option belongs in a section of ${SHAPE}`);
        }
        return { path, place, children: keysOf(value, path) };
      },
    );
  };
  const root = parseTree(text, errors, { allowTrailingComma: true, allowEmptyContent: true }),
    [fault] = errors;
  if (fault !== undefined) {
    const code = printParseErrorCode(fault.error);
    const problem = SYNTAX[code] ?? code.replace(/\B[A-Z]/g, " $&").toLowerCase();
    refuse(placeOf(fault.offset, getLocation(text, fault.offset).path), `this is not JSON: ${problem}`);
  }
  if (root?.type !== "object") refuse(placeOf(root?.offset ?? 0, []), `the file must be like ${SHAPE}`);
  // The parser's objects have no prototype, and their copies do.
  return {
    keys: keysOf(root, []).flatMap(({ children }) => children),
    options: structuredClone(getNodeValue(root)),
  };
}

function refuse(place: string, problem: string): never {
  throw new FlotillaError("invalid-option", `${place}: ${problem}`);
}
