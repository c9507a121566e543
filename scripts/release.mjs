/** `npm run verify -- release`: runs each scenario at the short length that scenarios.mjs describes. */
import { join } from "node:path";
import process from "node:process";
import { root } from "./install.mjs";
import { LONG_TESTS } from "./long_tests.mjs";
import { brokersFor, installNeeded } from "./needs.mjs";
import { resume } from "./release_progress.mjs";
import { sayFile, sumUp } from "./report.mjs";
import { hasLongTests, runFiles, runsOnOne, runtimesFor } from "./runner.mjs";
import { startSharedBrokers } from "./shared_brokers.mjs";

const STATE = join(root, "bench/results/verify/release.json");
/** The order of `npm test`, shifted by one. So a file that runs on one runtime gets another one than there. */
const RUNTIMES = ["deno", "node", "bun"];

/** Returns the settings of all files that have some. */
const settingsIn = (scenarios) => Object.assign({}, ...Object.values(scenarios).map(({ short }) => short));

/** Whether `file` has a `longTest` or runs more than in `npm test`, and so needs more time and quiet. */
const isHeavy = (file, settings) => file in settings || file.endsWith(".verify.ts") || hasLongTests(file);

/** Returns the plan for `resume()`. It leaves out the files that would run just as in `npm test`. */
export function planOf(scenarios, env) {
  const settings = settingsIn(scenarios);
  return Object.fromEntries(
    Object.entries(scenarios).map(([name, { files, needs }]) => [name, {
      files: files.filter((file) => isHeavy(file, settings) || file in LONG_TESTS || runsOnOne(file)),
      missing: needs === undefined || needs in env ? undefined : needs,
    }]),
  );
}

async function runShort(files, settings, record) {
  process.stdout.write(`release: ${files.length} files to run\n`);
  installNeeded(files);
  const examples = Object.fromEntries(
    Object.entries(settings).flatMap(([file, { only }]) => only === undefined ? [] : [[file, only]]),
  );
  const results = [];
  const onFile = (result) => {
    sayFile(result);
    results.push(result);
    const { file } = result, own = results.filter((each) => each.file === file);
    if (own.length < runtimesFor(file, RUNTIMES, { examples }).length) return;
    const { passed, failed } = sumUp(own, RUNTIMES, []);
    record(
      file,
      failed > 0 ? "failed" : passed > 0 ? "passed" : "skipped",
      own.reduce((sum, { ms }) => sum + ms, 0),
    );
  };
  const envOf = ([file]) => ({ FLOTILLA_FULL: settings[file]?.full ? "1" : "short", ...settings[file]?.env });

  const light = files.filter((file) => !isHeavy(file, settings));
  const brokers = await startSharedBrokers(brokersFor(light, []));
  await runFiles(light, RUNTIMES, { envFor: (some) => ({ ...brokers.env, ...envOf(some) }), onFile });
  await brokers.stop();
  const heavy = files.filter((file) => isHeavy(file, settings));
  await runFiles(heavy, RUNTIMES, { full: true, examples, envFor: envOf, onFile });
}

/** Runs what has not passed yet, and prints the summary. Resolves with whether nothing is left to run. */
export async function release(scenarios, { commit, fresh, path = STATE }) {
  const run = (files, record) => runShort(files, settingsIn(scenarios), record);
  const { isFinished, summary } = await resume(planOf(scenarios, process.env), { path, fresh, commit, run });
  process.stdout.write(`${summary.join("\n")}\n`);
  return isFinished;
}
