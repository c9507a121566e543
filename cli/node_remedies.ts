/** The library's messages name options and methods. This file tells the users of the command what to use instead. */
import { CANNOT_CHECK_TOKENS } from "../src/addons/jwt/option_error.ts";
import { flagOf, variableOf } from "./node_flags.ts";
import { OPTION_PATHS } from "./node_options.ts";

const sourcesOf = (name: string): string => `${flagOf(name)} or ${variableOf(name)}`;

const FLAGS: ReadonlyMap<string, string> = new Map([
  ...Object.entries(OPTION_PATHS).map(([name, path]) =>
    [path.replace(/^(cluster|serve)\./, ""), sourcesOf(name)] as const
  ),
  ["nodeAddress", sourcesOf("nodeUrl")],
  ["authenticate", sourcesOf("jwtSecret")],
  ["events", sourcesOf("webhookEvents")],
  ["apiTokens", "--monitor-token, --read-token or --send-token"],
  ["channels", "--history and --presence"],
  ["recover()", "flotilla recover"],
  ["removeNode()", "flotilla remove-node"],
  ["restore()", "flotilla restore"],
]);

/** Returns how to set the options that `message` names, or undefined if it names none or has their flags already. */
export function hintFor(message: string): string | undefined {
  if (/(^|[ (])(--[a-z]|FLOTILLA_)|, line \d+/.test(message)) return undefined;
  // Leaves out values, which are in quotes, and examples of addresses.
  const text = message.replace(/"(\\.|[^"\\])*"|\S*[/@]\S*/g, ""),
    isOfTokens = text.startsWith(CANNOT_CHECK_TOKENS);
  const hints = new Set<string>();
  for (const { 0: word, index } of text.matchAll(/\w+\(\)|((logs|limits|webhook|backend)\.)?\w+/g)) {
    const before = text.slice(0, index), after = text.slice(index + word.length);
    const isOption = /\bthe option $/.test(before) || /\.|[a-z](Max|Ms|Tls)$/.test(word);
    // "nodes" and "secret" are also ordinary words.
    const isName = isOption || /[A-Z(]/.test(word) || /\b(set|needs a) $/.test(before) ||
      (index === 0 && /^(:| must| has)/.test(after));
    const way = isOfTokens ? FLAGS.get(`jwt.${word}`) : isName ? FLAGS.get(word) : undefined;
    if (way === undefined ? isOption : !text.includes(way)) {
      hints.add(`for ${word}, use ${way ?? "the file of --config"}`);
    }
  }
  return [...hints].join("; ") || undefined;
}
