/** Checks that docs/troubleshooting.md has a row for each warning of `/healthz`: see src/lib/warning.ts. */
import { expect, test } from "bun:test";
import { filesUnder, mask, textOf } from "../support/source.ts";

const SOURCES = filesUnder(["src", "transports"], [".ts"]).filter((file) => file !== "src/lib/warning.ts")
  .map((file) => ({ file, text: textOf(file) }));

/** Returns the text at the start of `code`, which is a literal or the name of a constant in `source`. */
function textAt(code: string, source: string): string {
  const name = /^\s*(?:`\$\{)?([A-Z_]+)\b/.exec(code)?.[1];
  if (name === undefined) return /^\s*(["`])(.*?)\1/s.exec(code)?.[2] ?? "";
  const declaration = `const ${name}(?:: string)? =([^]*)`;
  const origin = new RegExp(declaration).test(source)
    ? source
    : SOURCES.find(({ text }) => new RegExp(`export ${declaration}`).test(text))?.text ?? "";
  return textAt(new RegExp(declaration).exec(origin)?.[1] ?? "", origin);
}

/** Returns the first clause of each warning in `source`, as the fixed pieces between its variable parts. */
function warningsIn(source: string): string[][] {
  if (!source.includes("asWarning")) return [];
  return [...mask(source).code.matchAll(/\basWarning\(/g)].map(({ index, 0: call }) => {
    const text = textAt(source.slice(index + call.length), source).replace(/\$\{[^}]*\}/g, "\n");
    return text.replace(/[:;,][^]*/, "").split("\n").map((piece) => piece.trim()).filter(Boolean);
  });
}

/** The first cells of the rows below the heading "Warnings". */
const ROWS = [
  ...(textOf("docs/troubleshooting.md").split("\n## Warnings")[1] ?? "").matchAll(/^\| ([^|]+)/gm),
].map(([, cell = ""]) => cell);

/** A warning without two fixed words has no row, because nobody could search for it. */
const hasRow = (pieces: readonly string[]): boolean =>
  pieces.join(" ").includes(" ") && ROWS.some((row) => pieces.every((piece) => row.includes(piece)));

const WARNINGS = SOURCES.flatMap(({ file, text }) => warningsIn(text).map((pieces) => ({ file, pieces })));

test("docs/troubleshooting.md has a row with the first words of each warning", () => {
  expect(WARNINGS.length).toBeGreaterThan(30);
  expect(WARNINGS.filter(({ pieces }) => !hasRow(pieces))).toEqual([]);
});

test("a new warning lacks its row, whether it is a literal, a template, a constant or computed", () => {
  const found = warningsIn([
    'const NEW = "the moon is full: wait" + "a week";',
    'asWarning("the sun has set; wait"), asWarning(`the star ${name} is gone, so look away`);',
    "asWarning(NEW), asWarning(`${NEW}; ${more}`), asWarning(textOf(trouble));",
  ].join("\n"));
  expect(found).toEqual([["the sun has set"], ["the star", "is gone"], ["the moon is full"], [
    "the moon is full",
  ], []]);
  expect(found.filter(hasRow)).toEqual([]);
});

test("no source file makes a warning by a cast", () => {
  expect(SOURCES.filter(({ text }) => /\bas Warning\b/.test(text)).map(({ file }) => file)).toEqual([]);
});
