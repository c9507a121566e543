/**
 * `npm test` runs the tests on Bun, Deno and Node, except the long tests: each `longTest`, and most tests of the
 * files in long_tests.mjs. The last line is `N passed, N failed`, the sum over the three runtimes.
 *   --long               the long tests, and no others
 *   --only TEXT          only files whose path contains TEXT (may be repeated); without --long, all their tests
 *                        except each `longTest`, on every runtime
 *   --runtime NAME       bun, deno or node only (may be repeated)
 *   --without-brokers    skip what needs Redis or RabbitMQ; skips are counted
 *   --without-browser    skip what needs a browser; skips are counted
 *
 * If a program is missing and cannot be installed, its tests are skipped, and named at the end. With `CI` set, the
 * run fails instead.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { install, run, runtimes } from "./install.mjs";
import { LONG_TESTS } from "./long_tests.mjs";
import {
  brokersFor,
  groupedByNeeds,
  installNeeded,
  lackingReport,
  leftOut,
  withoutEnv,
  withoutOptions,
} from "./needs.mjs";
import { sayFile, sumUp } from "./report.mjs";
import { hasLongTests, isMixed, runFiles, runtimesFor, stopOnSignals, testFiles } from "./runner.mjs";
import { startSharedBrokers } from "./shared_brokers.mjs";

stopOnSignals();

await run(async () => {
  const { values } = parseArgs({
    options: {
      long: { type: "boolean", default: false },
      only: { type: "string", multiple: true, default: [] },
      runtime: { type: "string", multiple: true, default: Object.keys(runtimes) },
      ...withoutOptions,
    },
  });
  const unknown = values.runtime.find((name) => !(name in runtimes));
  if (unknown !== undefined) throw new Error(`--runtime ${unknown}: must be bun, deno or node`);
  const { long, only } = values;
  const ignoresExamples = only.length > 0 && !long;
  const examples = ignoresExamples ? {} : LONG_TESTS;
  const files = testFiles()
    .filter((file) => only.length === 0 || only.some((text) => file.includes(text)))
    .filter((file) => long ? file in examples || hasLongTests(file) : examples[file]?.length !== 0)
    .filter((file) => !isMixed(file) || values.runtime.includes("node"));
  if (files.length === 0) {
    const kind = long ? "file with long tests" : "test file";
    throw new Error(`--only ${only.join(" ")}: no path of a ${kind} contains that`);
  }
  const versions = install();
  const without = leftOut(values);
  const lacking = installNeeded(files, without, { mayLack: !process.env.CI });
  const groups = groupedByNeeds(files, without, lacking);
  process.stdout.write(
    values.runtime.map((name) => `${name} ${versions[name]}`).join(", ") + `: ${files.length} test files\n`,
  );
  const brokers = startSharedBrokers([
    ...new Set(groups.flatMap(({ files, without }) => brokersFor(files, without))),
  ]);
  const results = [];
  for (const { files, without } of groups) {
    // Returns the environment variables for the files in `some`. Waits for the brokers only if these files
    // need them, so that all other files can run while the brokers start.
    const envFor = async (some) => {
      const found = brokersFor(some, without).length > 0 ? (await brokers).env : {};
      return { ...withoutEnv(without), ...found };
    };
    const options = { long, everywhere: ignoresExamples, examples, envFor, onFile: sayFile };
    results.push(...await runFiles(files, values.runtime, options));
  }
  await (await brokers).stop();
  const expected = [
    ...new Set(
      files.flatMap((file) => runtimesFor(file, values.runtime, { everywhere: ignoresExamples, examples })),
    ),
  ];
  const { passed, failed, skipped } = sumUp(results, values.runtime, expected);
  process.stdout.write(lackingReport(files, lacking));
  if (skipped > 0) process.stdout.write(`${skipped} skipped\n`);
  process.stdout.write(`${passed} passed, ${failed} failed\n`);
  return failed === 0 ? 0 : 1;
});
