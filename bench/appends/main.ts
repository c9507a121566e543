/**
 * `npm run bench -- appends`: measures appends to the embedded store on three nodes, beside `XADD` by node-redis, and
 * how long a write to the shared state takes meanwhile. Runs on Node. Options:
 *   --runtimes LIST    bun, deno or node (default: all)
 *   --storages LIST    memory or disk (default: both)
 *   --rounds N         rounds of each contender (default: 3)
 *   --profile FOLDER   writes CPU profiles of the nodes, and prints their summaries
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { RUNTIMES } from "../../test/support/runtimes.ts";
import { namesAmong, runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { printProfiles } from "../support/start.ts";
import { ENTRY_BYTES, type Result, type Round, runTrial, WRITERS } from "./trial.ts";

const NAME = "appends";

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: RUNTIMES.join() },
    storages: { type: "string", default: "memory,disk" },
    rounds: { type: "string", default: "3" },
    profile: { type: "string" },
  },
});
const runtimes = runtimesNamed("--runtimes", values.runtimes);
const storages = namesAmong("--storages", values.storages, ["memory", "disk"]);
const roundsWanted = wholeNumber("--rounds", values.rounds);

const source = provenance(), [loadBefore = 0] = loadavg(), redis = versionOf("redis-server");
const results: Result[] = [];
for (const storage of storages) {
  for (const runtime of runtimes) {
    results.push(await runTrial(runtime, storage, roundsWanted, values.profile));
    console.log(`${storage}, ${runtime}: done`);
  }
}

const speedHead = ["storage", "runtime", "writers", "appends/s", "XADD/s", "µs", "XADD µs", "× Redis"];
const stateHead = ["storage", "runtime", "idle p50", "idle p99", "busy p50", "busy p99"];
const stateRows = results.map(({ storage, runtime, stateMs: { idle, busy } }) => [
  storage,
  runtime,
  ...[idle.p50, idle.p99, busy.p50, busy.p99].map((ms) => ms.toFixed(1)),
]);
const paper = `## Appends

${WRITERS} writers append ${ENTRY_BYTES} bytes, each to a log of its own, and each waits for its answer. Three nodes keep the logs.
Beside them, the same writers call \`XADD\` through node-redis, on the same runtime. That is one Redis, without a replica.

- *disk* is \`dataDir\`, and Redis with \`appendfsync always\`. All share one disk.
- *spread*: the writers are divided among the three nodes, or among three clients of Redis.
- *single*: all writers are on one follower, or in one client of Redis.
- *µs* is the processor time per append of all processes, including the writers and Redis.

The contenders take turns. The table shows the median of ${roundsWanted} rounds; ratios compare rounds that ran one after
the other.

${markdownTable(speedHead, results.flatMap(speedRowsOf), 3)}

The milliseconds that \`cluster.state.set()\` takes on a follower: in an idle cluster, and beside the spread writers.

${markdownTable(stateHead, stateRows, 2)}

redis-server ${redis}, ${ranOn(source, runtimes)}; load before ${loadBefore.toFixed(1)}`;
console.log(`\n${paper}`);
if (values.profile !== undefined) printProfiles(values.profile, "");
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, redis, loadBefore, results });
  writeSection(NAME, paper);
}

function speedRowsOf({ storage, runtime, rounds }: Result): string[][] {
  const speed = ({ perSecond }: Round): number => perSecond;
  return Object.entries(rounds).map(([placement, { flotilla, redis }]) => {
    const ratio = medianRatio(flotilla, redis, speed);
    return [
      storage,
      runtime,
      placement,
      ...[flotilla, redis].map((own) => `${Math.round(medianOf(own, speed) / 100) * 100}`),
      ...[flotilla, redis].map((own) => medianOf(own, ({ cpuUs }) => cpuUs).toFixed(1)),
      ratio.toFixed(2),
    ];
  });
}
