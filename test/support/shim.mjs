/**
 * Implements `bun:test` on Deno and Node: describe, test, hooks and `expect`, but no mocks, spies, fake
 * timers or snapshots. Registers each test with the runtime's own test runner under its full name (`outer >
 * inner > test`), without nesting, so that names and behaviour are the same on both runtimes. `npm test` uses
 * `runFiles()` instead of these test runners, because they cannot run several files in one process without
 * loading all modules again for each file.
 *
 * If FLOTILLA_TEST_RESULTS is set, appends a line of JSON to that file when a test starts and when it ends.
 * If FLOTILLA_TEST_PATTERN is set, runs only the tests that match this regular expression, as Bun's
 * `--test-name-pattern` does.
 */
import { Buffer } from "node:buffer";
import { appendFileSync } from "node:fs";
import process from "node:process";
import { expect } from "expect";

/** The timeout of tests and hooks that do not set one. */
const TEST_TIMEOUT_MS = Number(process.env.FLOTILLA_TEST_TIMEOUT_MS ?? 5_000);

/**
 * A fast path for equal byte arrays. The default `toEqual` is so slow on long arrays that it would take a
 * tenth of the test run.
 */
expect.addEqualityTesters([(a, b) => {
  const bytes = a instanceof Uint8Array && b instanceof Uint8Array && a.constructor === b.constructor;
  // Leave unequal arrays to the default comparison, whose error shows the difference.
  return bytes && Buffer.compare(a, b) === 0 ? true : undefined;
}]);

const pattern = new RegExp(process.env.FLOTILLA_TEST_PATTERN ?? "");
const resultsFile = process.env.FLOTILLA_TEST_RESULTS;
const record = (line) => {
  if (resultsFile) appendFileSync(resultsFile, JSON.stringify(line) + "\n");
};

const onDeno = typeof globalThis.Deno !== "undefined";
const nodeTest = onDeno ? undefined : (await import("node:test")).test;

/** The tests of the file that `runFiles()` is running. Undefined if the runtime's test runner runs the tests. */
let queue;

/** Registers one test with `runFiles()` or with the runtime's test runner. */
function registerTest(name, skip, run) {
  if (queue !== undefined) return void (skip || queue.push(run));
  if (!onDeno) return void nodeTest(name, { skip }, () => run());
  Deno.test({
    name,
    ignore: skip,
    sanitizeOps: false,
    sanitizeResources: false,
    sanitizeExit: false,
    fn: () => run(),
  });
}

const newScope = (name, parent, skip) => ({
  name,
  parent,
  skip,
  beforeAll: [],
  afterAll: [],
  beforeEach: [],
  afterEach: [],
  /**
   * How many tests in this scope and its inner scopes have not ended. The `afterAll` hooks run when it
   * becomes 0.
   */
  remaining: 0,
  /** Settles when the `beforeAll` hooks have run. Undefined before the first test of the scope. */
  opened: undefined,
});
let current = newScope("", undefined, false);

/** Returns `scope` and its enclosing scopes, innermost first. */
function chainOf(scope) {
  const chain = [];
  for (let at = scope; at !== undefined; at = at.parent) chain.push(at);
  return chain;
}

async function withTimeout(what, timeoutMs, action) {
  let timer;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`${what} took longer than ${timeoutMs} ms`)), timeoutMs);
  });
  try {
    await Promise.race([Promise.resolve().then(action), late]);
  } finally {
    clearTimeout(timer);
  }
}

async function runHooks(hooks, what) {
  for (const { fn, timeoutMs } of hooks) await withTimeout(what, timeoutMs, fn);
}

async function runLeaf(scope, timeoutMs, fn) {
  const inwards = chainOf(scope).reverse();
  const outwards = chainOf(scope);
  const failures = [];
  const attempt = async (action) => {
    try {
      await action();
    } catch (thrown) {
      failures.push(thrown);
    }
  };
  await attempt(async () => {
    for (const each of inwards) await (each.opened ??= runHooks(each.beforeAll, "beforeAll"));
    for (const each of inwards) await runHooks(each.beforeEach, "beforeEach");
    await withTimeout("the test", timeoutMs, fn);
  });
  for (const each of outwards) await attempt(() => runHooks(each.afterEach, "afterEach"));
  for (const each of outwards) {
    if (--each.remaining === 0) await attempt(() => runHooks(each.afterAll, "afterAll"));
  }
  if (failures.length > 0) throw failures[0];
}

function addTest(name, fn, options, skip) {
  const scope = current;
  const path = chainOf(scope).reverse().slice(1).map((each) => each.name);
  const full = [...path, name].join(" > ");
  if (!pattern.test(full.replaceAll(" > ", " "))) return;
  const timeoutMs = (typeof options === "number" ? options : options?.timeout) ?? TEST_TIMEOUT_MS;
  if (skip || scope.skip) {
    record({ event: "end", name: full, outcome: "skipped", ms: 0 });
    return registerTest(full, true, () => {});
  }
  for (const each of chainOf(scope)) each.remaining++;
  registerTest(full, false, async () => {
    record({ event: "start", name: full, at: Date.now() });
    const started = performance.now();
    try {
      await runLeaf(scope, timeoutMs, fn);
      record({ event: "end", name: full, outcome: "passed", ms: performance.now() - started });
    } catch (thrown) {
      const error = thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown);
      record({ event: "end", name: full, outcome: "failed", ms: performance.now() - started, error });
      throw thrown;
    }
  });
}

function addScope(name, body, skip) {
  current = newScope(name, current, skip || current.skip);
  try {
    if (body() instanceof Promise) throw new Error(`describe(${JSON.stringify(name)}) must not be async`);
  } finally {
    current = current.parent;
  }
}

/**
 * Returns the test name for one row of `test.each()`. `%s`, `%i`, `%d` and `%f` insert the values of the row
 * in order, `$key` a property, and `%#` the index of the row.
 */
function rowName(template, row, index) {
  const values = Array.isArray(row) ? [...row] : [row];
  const first = values[0];
  return template.replace(/%([sdif#%])|\$(\w+)/g, (whole, format, key) => {
    if (key !== undefined) {
      return typeof first === "object" && first !== null && key in first ? String(first[key]) : whole;
    }
    if (format === "%") return "%";
    if (format === "#") return String(index);
    if (values.length === 0) return whole;
    const value = values.shift();
    return format === "i" ? String(Math.trunc(Number(value))) : String(value);
  });
}

const eachOf = (add) => (rows) => (name, fn, options) => {
  rows.forEach((row, index) => {
    const values = Array.isArray(row) ? row : [row];
    add(rowName(name, row, index), () => fn(...values), options);
  });
};

const makeTest = (skip) => {
  const add = (name, fn, options) => addTest(name, fn, options, skip);
  return Object.assign(add, { each: eachOf(add) });
};
const makeDescribe = (skip) => {
  const add = (name, body) => addScope(name, body, skip);
  return Object.assign(add, { each: eachOf(add) });
};

export const test = Object.assign(makeTest(false), {
  skip: makeTest(true),
  skipIf: (condition) => makeTest(Boolean(condition)),
});
export const it = test;
export const describe = Object.assign(makeDescribe(false), {
  skip: makeDescribe(true),
  skipIf: (condition) => makeDescribe(Boolean(condition)),
});

const hook = (kind) => (fn, timeoutMs = TEST_TIMEOUT_MS) => void current[kind].push({ fn, timeoutMs });
export const beforeAll = hook("beforeAll");
export const afterAll = hook("afterAll");
export const beforeEach = hook("beforeEach");
export const afterEach = hook("afterEach");
export { expect };

/**
 * Runs test files one after the other. `files` are URLs. Then ends the process, even if a test left a server or
 * a timer behind. The exit code is 0 even if tests failed, so that any other code means a crash.
 */
export async function runFiles(files) {
  for (const file of files) {
    record({ event: "file", at: Date.now() });
    queue = [];
    current = newScope("", undefined, false);
    await import(file);
    // Errors can be ignored here, because each failed test has already been reported through `record()`.
    for (const run of queue) await run().catch(() => {});
  }
  process.exit(0);
}
