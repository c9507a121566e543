/**
 * `npm run bench -- raft`: measures how long a cluster accepts no proposals after its leader was killed, and
 * how many proposals per second a leader handles. Runs on Node. Options:
 *   --kills N           how many times to kill each cluster's leader (default: 200)
 *   --sizes LIST        sizes of the clusters whose leaders are killed (default: 3,5)
 *   --load-ms N         duration of each throughput measurement (default: 8,000)
 *   --only WHAT         only measure `kills` or `load` (default: both)
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { killsTable, type LoadResult, loadTable, type RaftResults } from "./summary.ts";
import { Trial } from "./trial.ts";

const NAME = "raft";
const TIMEOUTS = { electionTimeoutMs: 150, heartbeatMs: 30 };
const VALUE_BYTES = 100;
const WARM_UP_MS = 2_000;

const { values } = parseArgs({
  options: {
    kills: { type: "string", default: "200" },
    sizes: { type: "string", default: "3,5" },
    "load-ms": { type: "string", default: "8000" },
    only: { type: "string" },
  },
});
const kills = wholeNumber("--kills", values.kills), loadMs = wholeNumber("--load-ms", values["load-ms"]);
const sizes = values.sizes.split(",").map((size) => wholeNumber("--sizes", size));
if (![undefined, "kills", "load"].includes(values.only)) {
  throw new Error(`--only ${values.only}: must be kills or load`);
}
const earlier = readResults(NAME) as RaftResults | undefined;
const results: RaftResults = { kills: { ...earlier?.kills }, loads: { ...earlier?.loads } };

if (values.only !== "load") {
  for (const size of sizes) {
    const runtimes = Array.from({ length: size }, (_, index) => RUNTIMES[index % RUNTIMES.length] as Runtime);
    await using trial = await Trial.start({ runtimes, storage: "sqlite", ...TIMEOUTS });
    const [loadBefore = 0] = loadavg();
    const tookMs: number[] = [];
    for (let kill = 0; kill < kills; kill++) {
      tookMs.push(await trial.killLeader());
      if ((kill + 1) % 10 === 0) {
        say(`${size} nodes: ${kill + 1} leaders killed, last failover took ${tookMs.at(-1)?.toFixed(0)} ms`);
      }
    }
    results.kills[size] = { ...provenance(), runtimes, loadBefore, tookMs };
    keep();
  }
}
if (values.only !== "kills") {
  for (const runtime of RUNTIMES) {
    for (const storage of ["memory", "sqlite"] as const) {
      const [loadBefore = 0] = loadavg();
      const runtimes = [runtime, runtime, runtime];
      await using trial = await Trial.start({ runtimes, storage, electionTimeoutMs: 500, heartbeatMs: 100 });
      await trial.load({ clients: 64, ms: WARM_UP_MS, valueBytes: VALUE_BYTES });
      const one = await trial.load({ clients: 1, ms: loadMs, valueBytes: VALUE_BYTES });
      const many = await trial.load({ clients: 64, ms: loadMs, valueBytes: VALUE_BYTES });
      const result: LoadResult = { ...provenance(), runtime, storage, loadBefore, one, many };
      results.loads[`${runtime} ${storage}`] = result;
      say(`${runtime} ${storage}: ${one.perSecond.toFixed(0)} and ${many.perSecond.toFixed(0)} proposals/s`);
      keep();
    }
  }
}
say(`\n${killsTable(results)}\n\n${loadTable(results)}\n`);

function keep(): void {
  writeResults(NAME, results);
  writeSection(NAME, paper());
}

function paper(): string {
  const runs = [
    ...Object.entries(results.kills).map(([size, each]) => [`${size} nodes`, each, each.runtimes] as const),
    ...Object.entries(results.loads).map(([name, each]) => [name, each, [each.runtime]] as const),
  ].map(([name, each, runtimes]) =>
    `- ${name}: ${ranOn(each, runtimes)}; load before ${each.loadBefore.toFixed(1)}`
  );
  return `## Raft

How long a cluster accepts no writes after its leader was killed (SIGKILL). The time ends when a surviving
node has committed the first new proposal. The nodes are separate processes on all three runtimes and store
their state in SQLite. Election timeouts are 150 to 300 ms, heartbeats are sent every 30 ms. The killed node
restarts before the next kill.

${killsTable(results)}

How many writes (proposals) per second the leader of three nodes handles. Each client writes a value of
${VALUE_BYTES} bytes, waits until it is committed, and writes the next one. *leader µs* is the leader's
processor time per proposal. With *sqlite*, leader and followers sync each commit to the disk.

${loadTable(results)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
