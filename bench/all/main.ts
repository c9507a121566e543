/**
 * `npm run bench -- all`: runs the benchmarks one after the other. Fails if one of them does, or if a ratio has
 * fallen. Runs on Node. Options:
 *   --only LIST         the benchmarks to run (default: all); with `none`, uses the reports as they are
 *   --save FILE         writes the ratios of the reports to FILE
 *   --compare FILE      names each ratio that is more than a tenth lower than in FILE
 */
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { ROOT } from "../../test/support/runtimes.ts";
import { namesAmong } from "../support/arguments.ts";
import { falls, type Ratios, ratiosIn } from "./ratios.ts";

const NAMES = readdirSync(`${ROOT}/bench`).filter((name) => name !== "all" && existsSync(mainOf(name)));

const { values } = parseArgs({
  options: {
    only: { type: "string", default: NAMES.join() },
    save: { type: "string" },
    compare: { type: "string" },
  },
});
const wanted = values.only === "none" ? [] : namesAmong("--only", values.only, NAMES);
// Read first, so that a wrong name costs no hour.
const before = values.compare === undefined ? undefined : readRatios(values.compare);

const failed = wanted.filter((name) => {
  console.log(`\n=== ${name}`);
  return spawnSync(process.execPath, [...process.execArgv, mainOf(name)], { stdio: "inherit" }).status !== 0;
});
const reported = (values.only === "none" ? NAMES : wanted).filter((name) => !failed.includes(name));
const ratios: Ratios = Object.assign({}, ...reported.map(ratiosOf));
if (values.save !== undefined) writeFileSync(fromCaller(values.save), `${JSON.stringify(ratios, null, 2)}\n`);

const fallen = before === undefined ? [] : falls(before, ratios);
if (before !== undefined) {
  const compared = Object.keys(ratios).filter((name) => name in before).length;
  console.log([`\n${fallen.length} of ${compared} ratios fell by more than a tenth`, ...fallen].join("\n"));
}
if (failed.length > 0) console.log(`\nthese benchmarks failed: ${failed.join(", ")}`);
if (failed.length + fallen.length > 0) process.exitCode = 1;

function mainOf(name: string): string {
  return `${ROOT}/bench/${name}/main.ts`;
}

function ratiosOf(name: string): Ratios {
  const report = `${ROOT}/bench/results/${name}.md`;
  return existsSync(report) ? ratiosIn(name, readFileSync(report, "utf8")) : {};
}

/** npm runs scripts in the project's root. */
function fromCaller(file: string): string {
  return resolve(process.env["INIT_CWD"] ?? ".", file);
}

function readRatios(file: string): Ratios {
  try {
    const read = JSON.parse(readFileSync(fromCaller(file), "utf8").trimStart()) as Ratios;
    const numbers = Object.values(read);
    if (numbers.length > 0 && numbers.every((each) => typeof each === "number")) return read;
    throw new Error("it has no ratios");
  } catch (thrown) {
    console.error(
      `--compare ${file}: ${(thrown as Error).message}; write it with: npm run bench -- all --save FILE`,
    );
    process.exit(1);
  }
}
