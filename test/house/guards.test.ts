/** Checks that the rows of `guards.ts` match the sources. `npm run verify -- guards` runs their tests. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../support/runtimes.ts";
import { GUARDS } from "./guards.ts";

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
