/**
 * `npm run bench -- greedy`: measures how much of a core one client can take from a node, by repeating an expensive
 * request as fast as the node answers. Runs on Node. Options:
 *   --runtimes LIST   runtimes of the node (default: bun,deno,node)
 *   --loops LIST      those of contract.ts (default: all; a partial run saves no results)
 *   --seconds N       measured seconds of each loop (default: 8)
 *   --in-flight N     requests of the client that are under way at a time (default: 64)
 *   --renewal-ms N    time from one renewal to the next (default: 100; raise it if the client is closed)
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { namesAmong, runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { LOOPS, type Plan } from "./contract.ts";
import { type RuntimeResult, table } from "./summary.ts";
import { measureLoops } from "./trial.ts";

const NAME = "greedy";

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: "bun,deno,node" },
    loops: { type: "string", default: LOOPS.join() },
    seconds: { type: "string", default: "8" },
    "renewal-ms": { type: "string", default: "100" },
    "in-flight": { type: "string", default: "64" },
  },
});
const loops = namesAmong("--loops", values.loops, LOOPS);
const plan: Plan = {
  cells: 100_000,
  members: 5_000,
  watchers: 50,
  channels: 1_000,
  renewalMs: wholeNumber("--renewal-ms", values["renewal-ms"]),
  inFlight: wholeNumber("--in-flight", values["in-flight"]),
  warmUpMs: 3_000,
  ms: wholeNumber("--seconds", values.seconds) * 1_000,
};

const isWhole = loops.length === LOOPS.length;
const earlier = (readResults(NAME) ?? []) as RuntimeResult[];
const saved = new Map(earlier.map((result) => [result.runtime, result]));
for (const runtime of runtimesNamed("--runtimes", values.runtimes)) {
  const [loadBefore = 0] = loadavg();
  const result = { runtime, ...provenance(), plan, loadBefore, ...await measureLoops(runtime, loops, plan) };
  say(`\n${table([result])}`);
  if (!isWhole) continue;
  saved.set(runtime, result);
  writeResults(NAME, [...saved.values()]);
  writeSection(NAME, paper([...saved.values()]));
}
if (!isWhole) say("the results were not saved, because not all loops ran");

function paper(all: readonly RuntimeResult[]): string {
  const { cells, members, watchers, channels, renewalMs, inFlight, warmUpMs } = plan;
  const runs = all.map((result) => {
    const load = `load before ${result.loadBefore.toFixed(1)}`;
    const encoding = `one encoding of the table takes ${result.encodingMs.toFixed(0)} ms`;
    return `- ${result.runtime}: ${ranOn(result, [result.runtime, "bun"])}; ${load}; ${encoding}`;
  });
  return `## One greedy client

How much of a core one client can take from a node. The node has a room with presence, ${members} members and ${watchers}
watchers of its presence events. Its limits are the defaults, except for those on connections from one address. The client
keeps ${inFlight} requests under way. The first ${warmUpMs / 1_000} seconds of a loop are not measured.

- *members* asks for the members of the room.
- *joins* joins and leaves the room. Most leaves cancel a join that still waits.
- *single-joins* has only one request under way, so that every join reaches the watchers.
- *renewals* is in ${channels} channels, and has credentials so short-lived that the node asks for new ones every
  ${renewalMs} ms. Each renewal changes the client's \`info\` in all its channels.
- *openings* opens and closes a shared table of ${cells} cells. *syncs* keeps it open, and asks for all of it with a
  state vector that no cache can answer. *edits* overwrites 2,000 of its cells at a time. These have one request under way.
- *notes* overwrites a value of 100 kB in an actor.
- *cores* is all of the node's processor time, so it includes that of the *idle* row.
- *p50*, *p99* and *max* are the times in which the node echoes the message of a bystander.
- *answered* and *refused* count the client's requests or renewals, and *events* the presence events of one watcher.
- *closed* is how often the node has closed the client, which then connects again.

${table(all)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
