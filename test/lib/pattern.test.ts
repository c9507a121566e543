import { expect, test } from "bun:test";
import { matcherOf } from "../../src/lib/pattern.ts";

/** Returns all texts of up to `length` characters from `alphabet`. */
function texts(alphabet: string, length: number): string[] {
  if (length === 0) return [""];
  return ["", ...texts(alphabet, length - 1).flatMap((text) => [...alphabet].map((last) => text + last))];
}

test("a short pattern matches the same names as the equivalent regular expression", () => {
  const names = texts("ab", 5);
  for (const pattern of texts("ab*", 5)) {
    const regExp = new RegExp(`^${pattern.replaceAll("*", ".*")}$`);
    expect([pattern, names.filter(matcherOf(pattern))]).toEqual([
      pattern,
      names.filter((name) => regExp.test(name)),
    ]);
  }
});

test("a pattern with many wildcards does not hang on a long name that almost matches", () => {
  expect(matcherOf(`${"*:".repeat(20)}x*`)(":".repeat(255))).toBe(false);
});
