/**
 * `npm run bench -- backup`: moves histories from the embedded store into Redis and back, through backups that are taken
 * under traffic. Fails if a message is missing or an erased text stays. Needs redis-server, grep, and 5 GB of disk. Options:
 *   --rooms N        the number of histories (default: 100,000); a tenth of them is measured first
 *   --runtimes LIST  one node on each; the first takes and restores the backups (default: bun)
 * A run with any option saves no results.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { markdownTable } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { MESSAGE_BYTES, MESSAGES, WRITERS } from "./commands.ts";
import { type Phase, trial } from "./trial.ts";

const NAME = "backup";
const MB = 1e6;

const { values } = parseArgs({
  options: { rooms: { type: "string", default: "100000" }, runtimes: { type: "string", default: "bun" } },
});
const rooms = wholeNumber("--rooms", values.rooms), runtimes = runtimesNamed("--runtimes", values.runtimes);

const source = provenance(),
  tenth = await trial(Math.ceil(rooms / 10), runtimes),
  whole = await trial(rooms, runtimes);
const { phases, erasure } = whole, seconds = (ms: number): string => (ms / 1_000).toFixed(0);
const ratios = phases.map(({ ms }, at) => ms / (tenth.phases[at] as Phase).ms);
const rows = phases.map(({ phase, ms, growthBytes, heapBytes, traffic }, at) => [
  phase,
  seconds(ms),
  (ratios[at] as number).toFixed(1),
  ...[growthBytes, heapBytes, passingBytes(phases[at] as Phase), passingBytes(tenth.phases[at] as Phase)]
    .map((all) => all.map((bytes) => Math.round(bytes / MB)).join(", ")),
  traffic?.slowestMs.toFixed(0) ?? "",
]);
const columns = [
  "phase",
  "s",
  "× a tenth",
  "growth MB",
  "heap MB",
  "passing MB",
  "with a tenth",
  "slowest publication, ms",
];
const paper = `## Backup and restore

A cluster with \`dataDir\` and a node on ${
  runtimes.join(", ")
} has ${rooms} histories of ${MESSAGES} messages of ${MESSAGE_BYTES} bytes.
During a backup, ${WRITERS} writers publish into these histories. After each
restore, all earlier messages had their text, offset, time and sender. *Growth* is the peak of a node's resident memory, above
what it had after its start. *Heap* is what remains of that after a garbage collection: after a restore into the
embedded store, the index of the histories. *Passing* is the growth without that heap.

${markdownTable(columns, rows, 1)}

Erasing a user with ${erasure.messages} messages in the embedded store then took ${
  seconds(erasure.callMs)
} s. Her text was in no file
${seconds(erasure.goneMs)} s later; the result had stated ${seconds(erasure.withinMs)} s.

${ranOn(source, runtimes)}`;
console.log(`\n${paper}`);
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, tenth, whole });
  writeSection(NAME, paper);
}

/** For each node, the growth without the heap that remains, which belongs to the data. */
function passingBytes({ growthBytes, heapBytes }: Phase): number[] {
  return growthBytes.map((bytes, at) => bytes - Math.max(heapBytes[at] as number, 0));
}
