/**
 * `npm run bench -- sizing`: what a cluster of real processes costs with more clients, and with more nodes.
 * Fails if a delivery is missing. Runs on Node. Options:
 *   --runtimes LIST     bun, deno or node (default: all)
 *   --nodes LIST        3 or 20 (default: both)
 *   --profile FOLDER    writes CPU profiles of the nodes
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { buildNodes, type Nodes, startNodes } from "../chat/contenders.ts";
import { Chat, sample } from "../chat/trial.ts";
import { namesAmong } from "../support/arguments.ts";
import { markdownTable } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";

const NAME = "sizing";
/** Thirty nodes that start at once can keep two slow cores busy for minutes. */
const NODES = ["3", "20"];
/** By the number of nodes. On two cores, 20,000 clients need more than a minute to connect to 20 nodes. */
const CLIENTS: Readonly<Record<number, readonly number[]>> = { 3: [2_000, 20_000], 20: [2_000] };
const ROOM_SIZE = 10;
const PUBLICATIONS_PER_SECOND = 40;
/** In their first minute, nodes often dial each listed address again, to find further nodes behind it. */
const JOIN_MS = 45_000;
const SETTLE_MS = 8_000;
const MEASURE_MS = 8_000;

interface Size {
  readonly runtime: Runtime;
  readonly nodes: number;
  readonly clients: number;
  /** Of one node. */
  readonly residentMb: number;
  /** The percentage of a core that one node uses, without traffic or, if there are clients, while they chat. */
  readonly percent: number;
  readonly cpuUs?: number;
  readonly p50Ms?: number;
}

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: RUNTIMES.join() },
    nodes: { type: "string", default: NODES.join() },
    profile: { type: "string" },
  },
});
buildNodes();
const source = provenance(), [loadBefore = 0] = loadavg(), sizes: Size[] = [];
for (const runtime of namesAmong("--runtimes", values.runtimes, RUNTIMES)) {
  for (const nodes of namesAmong("--nodes", values.nodes, NODES).map(Number)) {
    for await (const size of measure(runtime, nodes)) {
      sizes.push(size);
      console.log(rowOf(size).join(" | "));
    }
  }
}

const head = ["runtime", "nodes", "clients", "MB a node", "% of a core a node", "µs a delivery", "p50 ms"];
const paper = `## Sizing

The nodes of the [chat race](chat.md) as separate processes on one machine, from the built package and with sealed
links. Without clients, they are idle. The clients are in rooms of ${ROOM_SIZE}, whose members are on as many nodes as possible. Together they
publish ${PUBLICATIONS_PER_SECOND} messages a second. Each measurement takes ${
  MEASURE_MS / 1_000
} seconds, after ${SETTLE_MS / 1_000} seconds of the same load; a large idle cluster is ${
  JOIN_MS / 1_000
} seconds old.

- *MB a node* is resident memory, after a garbage collection.
- *µs a delivery* is the processor time of all nodes, including what they use when idle.

${markdownTable(head, sizes.map(rowOf))}

${ranOn(source, RUNTIMES)}; load before ${loadBefore.toFixed(1)}`;
console.log(`\n${paper}`);
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, loadBefore, sizes });
  writeSection(NAME, paper);
}

async function* measure(runtime: Runtime, nodes: number): AsyncGenerator<Size> {
  await using held = new AsyncDisposableStack();
  const servers = await startNodes(held, runtime, nodes, { isBuilt: true, profiles: values.profile });
  await sleep(nodes > 3 ? JOIN_MS : 2 * SETTLE_MS);
  const before = await sample(servers);
  await sleep(MEASURE_MS);
  const after = await sample(servers),
    percent = 100 * (after.cpuMs - before.cpuMs) / (after.at - before.at) / nodes;
  yield { runtime, nodes, clients: 0, residentMb: await residentMbOf(servers), percent };
  for (const clients of CLIENTS[nodes] ?? []) {
    await using connected = new AsyncDisposableStack();
    const scenario = { clients, rooms: clients / ROOM_SIZE, window: 512, perSecond: PUBLICATIONS_PER_SECOND };
    const chat = await Chat.connect(connected, servers, "plain", scenario);
    await chat.round(SETTLE_MS);
    const { cpuUs, deliveriesPerSecond, latencyMs } = await chat.round(MEASURE_MS);
    const percent = cpuUs * deliveriesPerSecond / 10_000 / nodes;
    yield {
      runtime,
      nodes,
      clients,
      residentMb: await residentMbOf(servers),
      percent,
      cpuUs,
      p50Ms: latencyMs.p50,
    };
  }
}

async function residentMbOf({ workers }: Nodes): Promise<number> {
  let bytes = 0;
  for (const worker of workers) bytes += await worker.ask("residentBytes") as number;
  return bytes / workers.length / 1e6;
}

function rowOf({ runtime, nodes, clients, residentMb, percent, cpuUs, p50Ms }: Size): string[] {
  const figures = [
    residentMb.toFixed(0),
    percent.toFixed(2),
    cpuUs?.toFixed(0) ?? "–",
    p50Ms?.toFixed(1) ?? "–",
  ];
  return [runtime, `${nodes}`, `${clients}`, ...figures];
}
