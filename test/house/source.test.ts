/** Checks the rules that every source file must follow, and the links in the documentation. */
import { describe, expect, test } from "bun:test";
import { exists, filesUnder, importsOf, mask, textOf } from "../support/source.ts";

const CODE = filesUnder(["mod.ts", "src", "transports", "cli", "test", "examples", "bench", "scripts"], [
  ".ts",
  ".mjs",
]);
const LIBRARY = filesUnder(["mod.ts", "src", "transports"], [".ts"]);
const TESTS = filesUnder(["test"], [".test.ts"]);

/**
 * Searches for `pattern` in the part of each file that `textFor` returns. Returns the matches as `file:line:
 * text`.
 */
function matchingLines(
  files: readonly string[],
  pattern: RegExp,
  textFor: (source: string) => string,
): string[] {
  return files.flatMap((file) =>
    textFor(textOf(file)).split("\n").flatMap((line, index) =>
      pattern.test(line) ? [`${file}:${index + 1}: ${line.trim()}`] : []
    )
  );
}
const codeOf = (source: string): string => mask(source).code;

describe("every source file", () => {
  test("no source file uses the type any", () => {
    expect(matchingLines(CODE, /(?<![.\w$])any(?![\w$(])(?!\s*[:=](?!=))/, codeOf)).toEqual([]);
  });

  test("no source file suppresses type errors with @ts comments", () => {
    expect(
      matchingLines(CODE, new RegExp("@ts-(ignore|expect-error|nocheck)"), (source) => mask(source).comments),
    )
      .toEqual([]);
  });

  test("no source file has TODO, FIXME, XXX or HACK comments", () => {
    expect(matchingLines(CODE, /\b(TODO|FIXME|XXX|HACK)\b/, (source) => mask(source).comments)).toEqual([]);
  });

  test("source files have no tabs or trailing spaces, and end with one newline", () => {
    expect(matchingLines(CODE, /\t|[ \t]+$/, (source) => source)).toEqual([]);
    expect(CODE.filter((file) => !/[^\n]\n$/.test(textOf(file)))).toEqual([]);
  });
});

describe("the library", () => {
  test("the library throws only FlotillaError", () => {
    expect(matchingLines(LIBRARY, /\bthrow new (?!FlotillaError\b|CompactedError\b|StoreError\b)\w+/, codeOf))
      .toEqual([]);
  });
});

describe("every test file", () => {
  test("test files import from bun:test only functions that also exist when the tests run on Deno and Node", () => {
    const shared = ["afterAll", "afterEach", "beforeAll", "beforeEach", "describe", "expect", "test"];
    const wrong = TESTS.flatMap((file) => {
      const names = /import \{([^}]*)\} from "bun:test"/.exec(textOf(file))?.[1] ?? "";
      return names.split(",").map((name) => name.trim()).filter((name) =>
        name !== "" && !shared.includes(name)
      )
        .map((name) => `${file} imports ${name}`);
    });
    expect(wrong).toEqual([]);
    expect(TESTS.filter((file) => !importsOf(textOf(file)).some(({ specifier }) => specifier === "bun:test")))
      .toEqual([]);
  });

  test("no test file uses expect().rejects, which can hang on Bun", () => {
    expect(matchingLines(TESTS, /(?<!assert)\.rejects\b/, codeOf)).toEqual([]);
  });

  test("no test file uses skip, only, todo or failing", () => {
    expect(matchingLines(TESTS, /\b(test|describe)\.(skip|only|todo|failing)\b/, codeOf)).toEqual([]);
  });
});

/** Returns false if a link in the Markdown file `from` names a file or a heading that does not exist. */
function leadsSomewhere(from: string, link: string): boolean {
  const { protocol, pathname, hash } = new URL(link, `file:///${from}`);
  if (protocol !== "file:") return true;
  const path = pathname.slice(1);
  if (!exists(path) || hash === "") return exists(path);
  const headings = [...textOf(path).matchAll(/^#+ (.*)$/gm)].map(([, heading = ""]) =>
    heading.toLowerCase().replace(/[^\w\- ]/g, "").replaceAll(" ", "-")
  );
  return headings.includes(hash.slice(1));
}

test("the documentation only links to files and headings that exist", () => {
  const places = ["README", "SECURITY", "ARCHITECTURE", "CONTRIBUTING", "CHANGELOG"].map((name) =>
    `${name}.md`
  );
  const links = filesUnder([...places, "docs", "src", "transports", "test", "bench", "examples/recipes"], [
    ".md",
  ]).flatMap((
    from,
  ) => [...textOf(from).matchAll(/\]\(([^)\s]+)\)/g)].map(([, link = ""]) => ({ from, link })));
  expect(links.length).toBeGreaterThan(50);
  expect(links.filter(({ from, link }) => !leadsSomewhere(from, link))).toEqual([]);
});
