/** Tests that CI runs each test once, in `npm test` or in `npm test -- --long`, and reports each failure. */
import { expect, test } from "bun:test";
import { chmodSync, readdirSync } from "node:fs";
import { join, relative } from "node:path";
import process from "node:process";
import { LONG_MARK } from "../../scripts/long_tests.mjs";
import { hasLongTests, runFiles } from "../../scripts/runner.mjs";
import { runChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { ROOT, RUNTIMES } from "../support/runtimes.ts";

const SAMPLE = `import { describe, test } from "bun:test";
import { longTest } from ${JSON.stringify(join(ROOT, "test/support", "long_test.ts"))};
describe("suite", () => {
  test("one (a+b)", () => {});
  test("two", () => {});
  longTest.each(["flood"])("one (a+b) %s", () => {});
});
`;
const ONE = "suite > one (a+b)", TWO = "suite > two", FLOOD = `${ONE} flood ${LONG_MARK}`;

test.each([
  ["is not listed as long", undefined, [ONE, TWO], [FLOOD]],
  ["has an example that also matches its longTest", [ONE], [ONE], [TWO, FLOOD]],
])("each test of a file that %s runs either with or without --long", async (_, listed, quick, rest) => {
  await using folder = emptyFolder();
  const file = relative(ROOT, folder.write("sample.test.ts", SAMPLE));
  const examples = listed === undefined ? {} : { [file]: listed };
  for (const [long, expected] of [[false, quick], [true, rest]]) {
    const results = await runFiles([file], RUNTIMES, { long, examples, everywhere: true });
    expect(results.map(({ tests, problem }) => problem ?? tests.map(({ name }) => name)))
      .toEqual(RUNTIMES.map(() => expected));
  }
}, 60_000);

test("only test files import longTest, because --long would not find it in a shared suite", () => {
  const files = readdirSync(join(ROOT, "test"), { recursive: true, encoding: "utf8" });
  const helpers = files.filter((file) => /(?<!\.test|\.verify)\.ts$/.test(file));
  expect(helpers.filter((file) => hasLongTests(`test/${file}`))).toEqual([]);
});

test.each([
  ["all steps pass", "none", "", "5 passed, 0 failed"],
  ["the checks fail", "run check", "", "5 passed, 1 failed"],
  ["tests fail", "test", "1 passed, 2 failed", "4 passed, 2 failed"],
  ["the long tests end without a count", "test -- --long", "", "2 passed, 1 failed"],
])(".ci/run ends with the sum of all steps if %s", async (_, failing, printed, sum) => {
  await using folder = emptyFolder();
  const npm = `#!/bin/sh
case "$*" in
  "${failing}") echo "${printed}"; exit 1 ;;
  "test") echo "2 passed, 0 failed" ;;
  "test -- --long") echo "3 passed, 0 failed" ;;
esac
`;
  chmodSync(folder.write("npm", npm), 0o755);
  const env = { PATH: `${folder.path}:${process.env["PATH"]}` };
  const { code, output } = await runChild(join(ROOT, ".ci/run"), [], { env });
  expect([output.trim().split("\n").at(-1), code]).toEqual([sum, failing === "none" ? 0 : 1]);
});
