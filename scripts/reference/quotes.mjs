/** Checks the numbers and codes that the written pages quote from the code and from the benchmarks. */
import { CLOSE } from "../../src/lib/net/close_codes.ts";
import { filesUnder, textOf } from "../../test/support/source.ts";
import { beginsWith, bytes, constant, percent, time } from "./code.mjs";
import { LEDGER_SHARE, LIMITS } from "./limits.mjs";

/** The API reference has the reasons of errors, with their comments. */
const withoutReasons = (source) => source.replace(/^export type ErrorReason =[^]*?";$/m, "");
const codesIn = (file) =>
  [...withoutReasons(textOf(file)).matchAll(/^ +\| "([\w-]+)"/gm)].map(([, code]) => code);
const OUTCOMES = codesIn("src/lib/outcome.ts");

/** Texts that a page must contain. A default in the form "`peerTimeoutMs` (5 s)" is checked without a row here. */
const QUOTES = [
  ["README.md", `It holds ${bytes(constant("STATE_BYTES_MAX"))}`],
  ["docs/deploying.md", `leadership may take ${time(constant("LEAVE_MS"))}`],
  ["docs/sizing.md", `${time(constant("TURN_MS"))} of each turn`],
  ["docs/sizing.md", `${percent(constant("SHARE", "time_share.ts"))} of a core`],
  ["docs/sizing.md", `${percent(LEDGER_SHARE)} of its memory`],
  ["docs/installing.md", `assumes ${bytes(constant("ASSUMED_BYTES"))}`],
  ["docs/installing.md", `buffers for ${time(constant("LINGER_MS", "bun_lingering.ts"))}`],
  ["docs/installing.md", `Wait ${time(constant("CLOSE_TIMEOUT_MS", "server_socket.ts"))} more`],
  ["docs/installing.md", `at least ${bytes(constant("PACKET_BYTES_MAX", "transport.ts"))}`],
  ["docs/signing-in.md", `at least ${time(constant("NEARLY_EXPIRED_MS"))} before`],
  ["docs/deploying.md", `Up to ${constant("VOTERS_MAX")} nodes vote`],
  ["docs/routing.md", `${time(constant("FILL_MS"))} after its first byte`],
  ...Object.values(CLOSE).filter((code) => code !== CLOSE.peerRefused).map((
    code,
  ) => ["docs/troubleshooting.md", `| ${code} |`]),
  ...codesIn("src/lib/errors.ts").map((code) => [
    OUTCOMES.includes(code) ? "docs/routing.md" : "docs/troubleshooting.md",
    `| \`${code}\` |`,
  ]),
  ...OUTCOMES.map((code) => ["docs/routing.md", `| \`${code}\` |`]),
];

const unwrapped = (file) => textOf(file).replace(/\s+/g, " ");

export function wrongQuotes() {
  const missing = QUOTES.filter(([file, text]) => !unwrapped(file).includes(text));
  return [
    ...missing.map(([file, text]) => `${file} must contain "${text}"`),
    ...wrongDefaults(),
    ...wrongFigures(),
  ];
}

function* wrongDefaults() {
  const defaults = new Map(Object.values(LIMITS).flat());
  for (const file of filesUnder(["README.md", "SECURITY.md", "docs"], [".md"])) {
    for (const [quote, name, value] of unwrapped(file).matchAll(/(`[\w.]+`) \((\d[^)]*)\)/g)) {
      const actual = defaults.get(name) ?? "not in the table of limits";
      if (!beginsWith(actual, value)) yield `${file} says ${quote}, but the default is ${actual}`;
    }
  }
}

/** The README quotes the reports of the benchmarks: in its table, and as decimals in its prose. */
function* wrongFigures() {
  const speed = textOf("README.md").split("\n## ").find((section) => section.startsWith("Speed"));
  const cells = [...speed.matchAll(/^\|[^|]*\|(.*)$/gm)].map(([, row]) => row);
  const decimals = speed.replace(/^\|.*$/gm, "").match(/\d+\.\d+/g) ?? [];
  const reports = ["bench/results/chat.md", "bench/results/growth.md"];
  const known = new Set(reports.flatMap((report) => numbersIn(textOf(report))));
  for (const number of [...cells, ...decimals].flatMap(numbersIn)) {
    if (!known.has(number)) yield `README.md has ${number}, but ${reports.join(" and ")} do not`;
  }
}

function numbersIn(text) {
  return (text.match(/\d+(,\d{3})*(\.\d+)?/g) ?? []).map((number) => number.replaceAll(",", ""));
}
