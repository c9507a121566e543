/**
 * `npm run bench -- log_size`: measures the memory of nodes with one very long log, and with many small ones. Fails if
 * a limit is exceeded. Needs four times the log's size on disk. Runs on Node. Options:
 *   --parts LIST       long or small (default: both)
 *   --megabytes N      the size of the long log (default: 1,000)
 *   --logs N           the number of small logs (default: 100,000)
 *   --profile FOLDER   writes CPU profiles of the nodes with the long log, and prints their summaries
 * A run with any option saves no results.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { RUNTIMES } from "../../test/support/runtimes.ts";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { markdownTable, met } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { printProfiles } from "../support/start.ts";
import {
  LONG_ENTRY_BYTES,
  longLog,
  type Phase,
  SMALL_ENTRY_BYTES,
  type SmallLogs,
  smallLogs,
} from "./trial.ts";

const NAME = "log_size";
const MB = 1e6;
const GROWTH_BYTES_MAX = 100 * MB;
const SMALL_LOG_BYTES_MAX = 1_000;

const { values } = parseArgs({
  options: {
    parts: { type: "string", default: "long,small" },
    megabytes: { type: "string", default: "1000" },
    logs: { type: "string", default: "100000" },
    profile: { type: "string" },
  },
});
const parts = namesAmong("--parts", values.parts, ["long", "small"]);
const megabytes = wholeNumber("--megabytes", values.megabytes), logs = wholeNumber("--logs", values.logs);

const source = provenance(), phases: Phase[] = [], small: SmallLogs[] = [];
if (parts.includes("long")) {
  for await (const phase of longLog(megabytes * MB / LONG_ENTRY_BYTES, values.profile)) {
    phases.push(phase);
    console.log(rowOf(phase).join(" "));
  }
}
if (parts.includes("small")) small.push(...await smallLogs(logs, "memory"), ...await smallLogs(logs, "disk"));

const isLongMet = phases.every(({ phase, growthBytes }) =>
  phase !== "read" || growthBytes <= GROWTH_BYTES_MAX
);
const isSmallMet = small.every(({ heapBytes, diskBytes }) =>
  Math.max(heapBytes, diskBytes) <= SMALL_LOG_BYTES_MAX
);
const smallRows = small.map(({ storage, runtime, heapBytes, residentBytes, diskBytes }) => [
  storage,
  runtime,
  ...[heapBytes, residentBytes, diskBytes].map((bytes) => bytes.toFixed(0)),
]);
const paper = `## Size of logs

Three nodes with \`dataDir\`, one of each runtime, keep a log of ${megabytes} MB in entries of ${LONG_ENTRY_BYTES} bytes. *Growth* is
the peak of a node's resident memory, above what it had before. *Heap* is all that remains afterwards, after a
garbage collection.

- *write*: the nodes take turns to append the log.
- *read*: after a restart of all nodes, a new SDK client reads the whole log from one node, and checks its order.
- *copy*: a fourth node joins with an empty folder.

${markdownTable(["phase", "node", "growth MB", "heap MB", "MB/s"], phases.map(rowOf), 2)}

Three such nodes keep ${logs} logs with one entry of ${SMALL_ENTRY_BYTES} bytes each. The table has the bytes for each log beyond
its data. *Resident* also has the free memory that the runtime keeps.

${markdownTable(["storage", "node", "heap", "resident", "disk"], smallRows, 2)}

- No node grows by more than ${GROWTH_BYTES_MAX / MB} MB while a client reads: ${met(isLongMet)}
- A small log costs at most ${SMALL_LOG_BYTES_MAX} bytes of heap, and of disk: ${met(isSmallMet)}

${ranOn(source, RUNTIMES)}`;
console.log(`\n${paper}`);
if (values.profile !== undefined) printProfiles(values.profile, "");
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, megabytes, logs, phases, small });
  writeSection(NAME, paper);
}
process.exitCode = isLongMet && isSmallMet ? 0 : 1;

function rowOf({ phase, runtime, growthBytes, heapBytes, ms }: Phase): string[] {
  return [
    phase,
    runtime,
    ...[growthBytes / MB, heapBytes / MB, megabytes * 1_000 / ms].map((each) => each.toFixed(0)),
  ];
}
