/**
 * `npm test` runs the tests on Bun, Deno and Node, except most of those in long_tests.mjs. The last line is
 * `N passed, N failed`, the sum over the three runtimes.
 *   --only TEXT          only files whose path contains TEXT (may be repeated), each completely and on every runtime
 *   --runtime NAME       bun, deno or node only (may be repeated)
 *   --without-brokers    skip what needs Redis or RabbitMQ; skips are counted
 *   --without-browser    skip what needs a browser; skips are counted
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { install, run, runtimes } from "./install.mjs";
import { LONG_TESTS } from "./long_tests.mjs";
import { brokersFor, installNeeded, leftOut, withoutEnv, withoutOptions } from "./needs.mjs";
import { sayFile, sumUp } from "./report.mjs";
import { isMixed, runFiles, stopOnSignals, testFiles } from "./runner.mjs";
import { startSharedBrokers } from "./shared_brokers.mjs";

stopOnSignals();

await run(async () => {
  const { values } = parseArgs({
    options: {
      only: { type: "string", multiple: true, default: [] },
      runtime: { type: "string", multiple: true, default: Object.keys(runtimes) },
      ...withoutOptions,
    },
  });
  const unknown = values.runtime.find((name) => !(name in runtimes));
  if (unknown !== undefined) throw new Error(`--runtime ${unknown}: must be bun, deno or node`);
  const isWhole = values.only.length === 0;
  const wanted = (file) =>
    isWhole ? LONG_TESTS[file]?.length !== 0 : values.only.some((text) => file.includes(text));
  const files = testFiles().filter(wanted).filter((file) =>
    !isMixed(file) || values.runtime.includes("node")
  );
  if (files.length === 0) {
    throw new Error(`--only ${values.only.join(" ")}: no path of a test file contains that`);
  }
  const versions = install();
  const without = leftOut(values);
  installNeeded(files, without);
  process.stdout.write(
    values.runtime.map((name) => `${name} ${versions[name]}`).join(", ") + `: ${files.length} test files\n`,
  );
  const brokers = startSharedBrokers(brokersFor(files, without));
  // Returns the environment variables for the files in `some`. Waits for the brokers only if these files
  // need them, so that all other files can run while the brokers start.
  const envFor = async (some) => {
    const found = brokersFor(some, without).length > 0 ? (await brokers).env : {};
    return { ...withoutEnv(without), ...found };
  };
  const results = await runFiles(files, values.runtime, {
    everywhere: !isWhole,
    examples: isWhole ? LONG_TESTS : {},
    envFor,
    onFile: sayFile,
  });
  await (await brokers).stop();
  const expected = files.some((file) => !isMixed(file)) ? values.runtime : ["node"];
  const { passed, failed, skipped } = sumUp(results, values.runtime, expected);
  if (skipped > 0) process.stdout.write(`${skipped} skipped\n`);
  process.stdout.write(`${passed} passed, ${failed} failed\n`);
  return failed === 0 ? 0 : 1;
});
