/**
 * Mutation tests for guards: lines of code that protect nodes or uphold a guarantee. `guards.ts` lists each
 * guard with a test that covers it. This file removes one guard at a time from a copy of the sources, and
 * expects that guard's test to fail.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runChild } from "../support/child.ts";
import { emptyFolder, type Folder, shareNodeModules } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { GUARDS } from "./guards.ts";

/** The files and folders that the guards' tests need. They are copied to a temporary folder. */
const SOURCES = [
  "mod.ts",
  "src",
  "transports",
  "test",
  "scripts",
  "package.json",
  "deno.json",
  "tsconfig.json",
  "docs",
];
const PATIENCE_MS = 60_000;

let copy: Folder;
beforeAll(() => {
  copy = emptyFolder();
  for (const source of SOURCES) cpSync(join(ROOT, source), join(copy.path, source), { recursive: true });
  shareNodeModules(copy);
});
afterAll(() => copy[Symbol.asyncDispose]());

type Result = "pass" | "fail" | "not run";

/**
 * Runs the named tests of `testFile` in the temporary copy of the sources. Returns one result for each name,
 * in the same order. The result is "not run" if Bun reports neither a pass nor a failure.
 */
async function resultsOf(testFile: string, names: readonly string[]): Promise<Result[]> {
  const patterns = names.map((name) => name.replaceAll(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  const args = ["test", `./${testFile}`, "-t", `(${patterns.join("|")})$`];
  const { output } = await runChild(programOf("bun"), args, {
    cwd: copy.path,
    env: { FLOTILLA_FULL: "0", FLOTILLA_REPORT: undefined },
    timeoutMs: PATIENCE_MS,
  });
  return names.map((name) => {
    const lines = output.split("\n").filter((line) => line.includes(name));
    if (lines.some((line) => line.startsWith("(fail)"))) return "fail";
    return lines.some((line) => line.startsWith("(pass)")) ? "pass" : "not run";
  });
}

describe("when all guards are present", () => {
  for (const [testFile, guards] of Map.groupBy(GUARDS, ({ testFile }) => testFile)) {
    test(`the tests in ${testFile} pass`, async () => {
      const results = await resultsOf(testFile, guards.map(({ testName }) => testName));
      expect(results).toEqual(guards.map(() => "pass"));
    }, PATIENCE_MS);
  }
});

describe("when a guard is removed", () => {
  for (const { harm, file, guard, instead, testFile, testName } of GUARDS) {
    test(`${harm}, and a test notices it`, async () => {
      const path = join(copy.path, file);
      const text = readFileSync(path, "utf8");
      expect(text.split(guard).length).toBe(2);
      writeFileSync(path, text.replace(guard, () => instead));
      try {
        expect(await resultsOf(testFile, [testName])).toEqual(["fail"]);
      } finally {
        writeFileSync(path, text);
      }
    }, PATIENCE_MS);
  }
});
