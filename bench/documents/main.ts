/**
 * `npm run bench -- documents`: what an edit of a shared document costs, and how long it takes to reach a page on another
 * node, beside Hocuspocus with its Redis extension. Needs `redis-server`. The nodes run on Node. Options:
 *   --contenders LIST   of Flotilla: `engine`, `disks` (default: both)
 *   --rounds N          rounds of each contender (default: 7)
 *   --profile FOLDER    writes CPU profiles of the nodes there, and prints one of each contender
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { type Contender, CONTENDERS, LOAD } from "./contract.ts";
import { race, type Round, ROUND_MS } from "./trial.ts";

const NAME = "documents";
const [PEER, ...OWN] = CONTENDERS;

const { values } = parseArgs({
  options: {
    contenders: { type: "string", default: OWN.join() },
    rounds: { type: "string", default: "7" },
    profile: { type: "string" },
  },
});
const contenders: Contender[] = [PEER, ...namesAmong("--contenders", values.contenders, OWN)];
const rounds = wholeNumber("--rounds", values.rounds), { profile } = values;
if (profile !== undefined) makeFolder(profile);
const source = provenance(), [loadBefore = 0] = loadavg(), redis = versionOf("redis-server");
const results = await race(contenders, rounds, profile), [loadAfter = 0] = loadavg();

const rows = results.map((own, at) => {
  const figure = (key: keyof Round, digits: number): string =>
    medianOf(own, (round) => round[key]).toFixed(digits);
  const ratio = (key: keyof Round): string =>
    at === 0 ? "" : medianRatio(own, results[0] ?? [], (round) => round[key]).toFixed(2);
  return [
    contenders[at] as string,
    ...[
      figure("cpuUs", 0),
      figure("redisUs", 0),
      figure("p50Ms", 2),
      figure("p99Ms", 2),
      figure("otherCores", 2),
    ],
    ...[ratio("cpuUs"), ratio("p50Ms"), ratio("p99Ms")],
  ];
});
const head = ["", "servers µs", "Redis's µs", "p50 ms", "p99 ms", "other cores", "× time", "× p50", "× p99"];
const paper = `## Shared documents

${LOAD.documents} documents each have a page on each of ${LOAD.nodes} nodes. Pages that are chosen at random type ${LOAD.editsPerSecond} characters a second in all, and
send no cursors. \`onStoreDocument\` encodes the document, and keeps it in memory. *extension* is Hocuspocus's own server with
\`@hocuspocus/extension-redis\`, which passes edits on without keeping them. *engine* is Flotilla on Redis, and *disks* its
embedded store with \`dataDir\`. Neither Redis writes to a disk.

The µs are the processor time of the nodes and Redis for an edit, and the ms its time from one page to a page on another node.
*other cores* is what the pages and all other programs have used meanwhile.
The contenders take turns. The table shows the median of ${rounds} rounds of ${
  ROUND_MS / 1_000
} s; ratios compare rounds that ran one after the other.

${markdownTable(head, rows)}

redis-server ${redis}, ${ranOn(source, ["node"])}; load before ${loadBefore.toFixed(1)}, and at the end ${
  loadAfter.toFixed(1)
}`;
console.log(paper);
if (profile !== undefined) { for (const contender of contenders) printProfiles(profile, `${contender}-0`); }
if (process.argv.length === 2) {
  const byContender = Object.fromEntries(contenders.map((contender, at) => [contender, results[at]]));
  writeResults(NAME, { ...source, redis, loadBefore, loadAfter, results: byContender });
  writeSection(NAME, paper);
}
