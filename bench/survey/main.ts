/**
 * `npm run bench -- survey`: what each feature costs through each interface, beside a floor and beside ten times the data.
 * Fails if a result is wrong or missing. Needs Linux, `redis-server` and `postgresql`. Options:
 *   --rows LIST        the rows whose names begin with one of these texts (default: all)
 *   --runtimes LIST    of the nodes: node, bun or deno (default: all)
 *   --stores LIST      embedded or engine (default: both)
 *   --seed N           draws the sizes (default: a new one)
 *   --beside N         how many of each kind of data lie beside the rows (default: drawn)
 *   --rounds N         rounds of each row (default: 3)
 *   --ms N             the length of a round (default: 80)
 *   --profile FOLDER   writes CPU profiles of the servers and the page there, and prints them
 * A run with any option saves no results.
 */
import { randomInt } from "node:crypto";
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { namesAmong, runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { ratioOf, reportOf, type Results } from "./report.ts";
import { actorRows } from "./rows/actors.ts";
import { connectionRows } from "./rows/connections.ts";
import { documentRows } from "./rows/documents.ts";
import { outboxRows } from "./rows/outbox.ts";
import { pageRows } from "./rows/pages.ts";
import { publicationRows } from "./rows/publications.ts";
import { storedRows } from "./rows/stored.ts";
import { sizesOf } from "./sizes.ts";
import { GROWTH, type Plan, STORES, trial } from "./trial.ts";

const { values } = parseArgs({
  options: {
    rows: { type: "string", default: "" },
    runtimes: { type: "string", default: "node,bun,deno" },
    stores: { type: "string", default: STORES.join() },
    seed: { type: "string", default: `${randomInt(1, 1_000_000)}` },
    beside: { type: "string" },
    rounds: { type: "string", default: "3" },
    ms: { type: "string", default: "80" },
    profile: { type: "string" },
  },
});
const runtimes = runtimesNamed("--runtimes", values.runtimes);
const seed = wholeNumber("--seed", values.seed);
const sizes = { ...sizesOf(seed), ...values.beside && { beside: wholeNumber("--beside", values.beside) } };
const areas = [storedRows, connectionRows, publicationRows, outboxRows, actorRows, documentRows, pageRows];
const all = areas.flatMap((rowsOf) => rowsOf(sizes));
const wanted = values.rows.split(",");
const unknown = wanted.find((text) => !all.some(({ name }) => name.startsWith(text)));
if (unknown !== undefined) throw new Error(`--rows ${unknown}: the rows are ${all.map(({ name }) => name)}`);
const plan: Plan = {
  rows: all.filter(({ name }) => wanted.some((text) => name.startsWith(text))),
  stores: namesAmong("--stores", values.stores, STORES),
  seed,
  sizes,
  rounds: wholeNumber("--rounds", values.rounds),
  roundMs: wholeNumber("--ms", values.ms),
  profiles: values.profile,
};

if (plan.profiles !== undefined) makeFolder(plan.profiles);
console.log(`seed ${seed}; for each store: × the floor, and × that beside ${GROWTH} times the data`);
const source = provenance();
const load = loadavg()[0]?.toFixed(1);
const results: Results = {};
for (const runtime of runtimes) {
  for await (const [{ name }, costs] of trial(runtime, plan)) {
    results[runtime] = { ...results[runtime], [name]: costs };
    const shown = (site: string, beside: string) => ratioOf(costs, site, beside).toFixed(1).padStart(6);
    const ratios = plan.stores.map((store) => shown(store, "floor") + shown(`${store}×${GROWTH}`, store));
    console.log(`${runtime} ${name}`.padEnd(36), ...ratios);
  }
}
const redis = versionOf("redis-server");
const paper = `${reportOf(results, plan)}\n\nredis-server ${redis}, ${ranOn(source, runtimes)}; load ${load}`;
console.log(paper);
if (plan.profiles !== undefined) printProfiles(plan.profiles, "");
if (process.argv.length === 2) {
  writeResults("survey", { ...source, redis, seed, sizes, results });
  writeSection("survey", paper);
}
