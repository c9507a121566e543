/**
 * `npm run bench -- returning`: measures how long it takes until many clients that return at once have the messages
 * that they missed. Fails if a client misses one. Runs on Node. Options:
 *   --runtimes LIST    bun, deno or node (default: all)
 *   --rounds N         rounds on each runtime (default: 2)
 *   --profile FOLDER   writes CPU profiles of the nodes, and prints their summaries
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { ROOT, type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import type { Publishing } from "../support/log_node.ts";
import { clientUrlOf, LogNodes } from "../support/log_nodes.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { printProfiles, startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Wave } from "./clients.ts";

const NAME = "returning";
const FILE = `${ROOT}/bench/returning/clients.ts`;
const [FEW, MANY] = [1_000, 10_000];
const ROOM_SIZE = 100;
const MESSAGES = 100;
const MESSAGE_BYTES = 200;

interface Round {
  readonly ms: number;
  /** The processor time of all nodes. */
  readonly cpuMs: number;
  /** The largest peak of a node's resident memory, above what it had before. */
  readonly growthBytes: number;
}

interface Result {
  readonly runtime: Runtime;
  /** Rounds with the same index had the same nodes. */
  readonly few: Round[];
  readonly many: Round[];
}

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: RUNTIMES.join() },
    rounds: { type: "string", default: "2" },
    profile: { type: "string" },
  },
});
const runtimes = runtimesNamed("--runtimes", values.runtimes);
const roundsWanted = wholeNumber("--rounds", values.rounds);

const source = provenance(), [loadBefore = 0] = loadavg();
const results = runtimes.map((runtime): Result => ({ runtime, few: [], many: [] }));
for (let number = 0; number < roundsWanted; number++) {
  for (const { runtime, few, many } of results) {
    await using cluster = await LogNodes.start({
      runtimes: [runtime, runtime, runtime],
      storage: "disk",
      profiles: values.profile,
    });
    await using clients = await startOn({ runtime: "bun", file: FILE, args: [] });
    const run = (name: string, count: number): Promise<Round> => runWave(cluster, clients, name, count);
    await run("warm-up", FEW);
    few.push(await run("few", FEW));
    many.push(await run("many", MANY));
    console.log(runtime, few.at(-1), many.at(-1));
  }
}

const head = ["nodes", "clients", "seconds", "nodes' µs for each", "growth MB", `× the time of ${FEW}`];
const paper = `## Returning clients

SDK clients connect to three nodes with \`dataDir\`, all at once, and subscribe to rooms of ${ROOM_SIZE} with the offset that they
had. Each is ${MESSAGES} messages of ${MESSAGE_BYTES} bytes behind. The time ends when all have all messages, in order. The clients
share one process on Bun. *Growth* is the largest peak of a node's resident memory, above what it had before; it
includes the connections. A wave of ${FEW} clients warms up the processes first.

The table shows the median of ${roundsWanted} rounds.

${markdownTable(head, results.flatMap(rowsOf))}

${ranOn(source, [...runtimes, "bun"])}; load before ${loadBefore.toFixed(1)}`;
console.log(`\n${paper}`);
if (values.profile !== undefined) printProfiles(values.profile, "");
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, loadBefore, results });
  writeSection(NAME, paper);
}

async function runWave(cluster: LogNodes, clients: Worker, name: string, count: number): Promise<Round> {
  const names = Array.from({ length: count / ROOM_SIZE }, (_, number) => `room:${name}${number}`);
  const publishing: Publishing = { rooms: names, messages: MESSAGES, bytes: MESSAGE_BYTES };
  const offsets = await cluster.nodes[0]?.ask("publish", publishing) as string[];
  const wave: Wave = {
    urls: cluster.nodes.map(clientUrlOf),
    clients: count,
    rooms: names.map((name, index) => ({ name, after: offsets[index] as string })),
    messages: MESSAGES,
  };
  const cpuMs = async (): Promise<number> => (await cluster.askAll<number>("cpuMs")).reduce((a, b) => a + b);
  await cluster.askAll("beginPeak");
  const before = await cpuMs(), ms = await clients.ask("comeBack", wave) as number;
  return {
    ms,
    cpuMs: await cpuMs() - before,
    growthBytes: Math.max(...await cluster.askAll<number>("endPeak")),
  };
}

function rowsOf({ runtime, few, many }: Result): string[][] {
  const ratio = medianRatio(many, few, ({ ms }) => ms);
  const rowOf = (clients: number, rounds: readonly Round[], verdict: string): string[] => [
    runtime,
    `${clients}`,
    medianOf(rounds, ({ ms }) => ms / 1_000).toFixed(2),
    medianOf(rounds, ({ cpuMs }) => cpuMs * 1_000 / clients).toFixed(0),
    medianOf(rounds, ({ growthBytes }) => growthBytes / 1e6).toFixed(0),
    verdict,
  ];
  return [rowOf(FEW, few, "–"), rowOf(MANY, many, ratio.toFixed(1))];
}
