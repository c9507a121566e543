/** Checks that the rows of `guards.ts` match the sources. `npm run verify -- guards` runs their tests. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { LONG_TESTS } from "../../scripts/long_tests.mjs";
import { ROOT } from "../support/runtimes.ts";
import { type Guard, GUARDS } from "./guards.ts";

const read = (file: string) => readFileSync(join(ROOT, file), "utf8");

/** Returns the text of a test file, and of the suite beside it that it runs. */
function withSuite(testFile) {
  const suite = testFile.replace(".test.ts", "_suite.ts");
  return read(testFile) + (existsSync(join(ROOT, suite)) ? read(suite) : "");
}

test("the text of each guard occurs exactly once in its file", () => {
  expect(GUARDS.filter(({ file, guard }) => read(file).split(guard).length !== 2)).toEqual([]);
});

test("the test of each guard exists", () => {
  const missing = GUARDS.filter((row) => !withSuite(row.testFile).includes(row.titlePart ?? row.testName));
  expect(missing).toEqual([]);
});

/** Whether the last call of `test` or `longTest` before the title of the guard's test is one of `longTest`. */
function isLongTest({ testFile, testName, titlePart }: Guard): boolean {
  const [before = ""] = withSuite(testFile).split(titlePart ?? testName);
  return [...before.matchAll(/^\s*(test|longTest)[.(]/gm)].at(-1)?.[1] === "longTest";
}

/** The example must be a part of the test's own title, because a guard does not name the suite of its test. */
function isExample({ testFile, testName }: Guard): boolean {
  return LONG_TESTS[testFile]?.some((example: string) => testName.includes(example)) ?? true;
}

test("npm test runs the test of each guard: it is no longTest, and in a long file it is an example", () => {
  expect(GUARDS.filter((row) => isLongTest(row) || !isExample(row))).toEqual([]);
});
