/**
 * Prints the results of a test run: one line per file, all failures, and the tests that ran on some runtimes
 * but not on others.
 */
import process from "node:process";
import { differences } from "./differences.mjs";
import { isMixed } from "./runner.mjs";

/** How many lines of a failed process's output are printed. */
const OUTPUT_LINES_MAX = 60;

const print = (line) => process.stdout.write(`${line}\n`);
/**
 * Whether a line is a stack frame of the test shim or of the runtime. Such lines do not help to explain a
 * failure.
 */
const isNoise = (line) =>
  /^\s+at .*(test\/support\/(shim|run_files)\.mjs|\((node|ext):|at (node|ext):)/.test(line);
const indented = (text) =>
  text.split("\n").filter((line) => !isNoise(line)).map((line) => `      ${line}`.trimEnd()).join("\n");
const count = (tests, outcome) => tests.filter((each) => each.outcome === outcome).length;

/** Prints one line for a test file, followed by its failures. */
export function sayFile({ file, runtime, ms, tests, problem, output }) {
  const failed = tests.filter((each) => each.outcome === "failed");
  const fine = failed.length === 0 && problem === undefined;
  const seconds = `${(ms / 1000).toFixed(1)} s`;
  print(`${fine ? "ok  " : "FAIL"} ${runtime.padEnd(4)} ${file}  ${tests.length} tests, ${seconds}`);
  for (const { name, error } of failed) {
    print(`    x ${name}`);
    if (error) print(indented(error));
  }
  if (problem !== undefined) print(`    x (${problem})`);
  const unexplained = problem !== undefined || failed.some((each) => !each.error);
  if (unexplained && output) print(indented(output.split("\n").slice(-OUTPUT_LINES_MAX).join("\n")));
}

/** Whether differences.mjs declares that the test does not exist on `runtime`. */
const declared = (file, name, runtime) =>
  differences.some((each) =>
    each.file === file && (each.name === "*" || each.name === name) && !each.only.includes(runtime)
  );

/** Returns the tests that ran on some runtimes but not on all, except those declared in differences.mjs. */
export function missingNames(results, names) {
  const missing = [];
  for (const file of new Set(results.map((each) => each.file))) {
    if (isMixed(file)) continue;
    // Compares only the runs that passed. A crash or a failed hook keeps some tests from running, and that
    // failure has already been printed.
    const whole = (each) => each.problem === undefined && count(each.tests, "failed") === 0;
    const ran = results.filter((each) => each.file === file && whole(each));
    const all = new Set(ran.flatMap((each) => each.tests.map((test) => test.name)));
    for (const { runtime, tests } of ran) {
      const own = new Set(tests.map((test) => test.name));
      for (const name of all) {
        if (!own.has(name) && !declared(file, name, runtime)) missing.push({ file, runtime, name });
      }
    }
  }
  return missing.filter(({ runtime }) => names.includes(runtime));
}

/**
 * Counts the results of all runtimes and returns `{ passed, failed, skipped }`. Tests that are missing on a
 * runtime, and runtimes that ran no test, are printed and count as failures.
 */
export function sumUp(results, names, expected) {
  const missing = missingNames(results, names);
  for (const { file, runtime, name } of missing) {
    print(`FAIL ${runtime.padEnd(4)} ${file}  test is missing on this runtime: ${name}`);
  }
  const idle = expected.filter((runtime) =>
    !results.some((each) => each.runtime === runtime && each.tests.length > 0)
  );
  for (const runtime of idle) print(`FAIL ${runtime} ran no test`);
  const total = (outcome) => results.reduce((sum, each) => sum + count(each.tests, outcome), 0);
  const problems = results.filter((each) => each.problem !== undefined).length;
  return {
    passed: total("passed"),
    failed: total("failed") + problems + missing.length + idle.length,
    skipped: total("skipped"),
  };
}
