/**
 * `npm run bench -- idle`: measures the memory and processor time of idle connections, and compares them with
 * a minimal server. Runs on Node. Options:
 *   --runtimes LIST     runtimes to measure (default: bun,deno,node)
 *   --connections N     clients of each of the two servers (default: 10,000)
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import type { Runtime } from "../../test/support/runtimes.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { markdownTable } from "../support/numbers.ts";
import {
  type Provenance,
  provenance,
  ranOn,
  readResults,
  writeResults,
  writeSection,
} from "../support/results.ts";
import { type Contender, CONTENDERS, type Idle, measureIdle, type Plan } from "./trial.ts";

const NAME = "idle";

interface RuntimeResult extends Provenance {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  readonly idle: Readonly<Record<Contender, Idle>>;
}

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: "bun,deno,node" },
    connections: { type: "string", default: "10000" },
  },
});
// In 35 s, a node pings each of its silent clients twice, so the measurement includes the cost of pings.
const plan: Plan = { connections: wholeNumber("--connections", values.connections), idleMs: 35_000 };
const earlier = (readResults(NAME) ?? []) as RuntimeResult[];
const results = new Map(earlier.map((result) => [result.runtime, result]));

for (const runtime of runtimesNamed("--runtimes", values.runtimes)) {
  const [loadBefore = 0] = loadavg();
  const idle = await measureIdle(runtime, plan);
  results.set(runtime, { runtime, ...provenance(), plan, loadBefore, idle });
  const all = [...results.values()];
  process.stdout.write(`\n${table(all)}\n`);
  writeResults(NAME, all);
  writeSection(NAME, paper(all));
}

function table(all: readonly RuntimeResult[]): string {
  const head = ["runtime", "server", "resident bytes", "settled bytes", "heap bytes", "CPU ms per 10 s"];
  const rows = all.flatMap(({ runtime, idle }) =>
    CONTENDERS.map((name) => {
      const { residentBytes, settledBytes, heapBytes, cpuMsIn10Seconds } = idle[name];
      const cells = [residentBytes, settledBytes, heapBytes, cpuMsIn10Seconds].map((value) =>
        `${Math.round(value)}`
      );
      return [runtime, name, ...cells];
    })
  );
  return markdownTable(head, rows, 2);
}

function paper(all: readonly RuntimeResult[]): string {
  const runs = all.map((result) => {
    const clients = `${result.plan.connections} connections`;
    const load = `load before ${result.loadBefore.toFixed(1)}`;
    return `- ${result.runtime}: ${ranOn(result, [result.runtime])}; ${clients}; ${load}`;
  });
  const seconds = plan.idleMs / 1_000;
  return `## Idle connections

What ${plan.connections} connected clients cost that neither send nor receive messages.

- *flotilla* is a node of this library. *bare* is a minimal server with the runtime's WebSockets (ws on Node,
  \`Bun.serve\`, \`Deno.serve\`) that only stores them in a Map.
- *resident bytes* and *heap bytes* are how much memory the server needs for each connection, after a garbage
  collection. Resident memory includes memory that was used while clients connected and not returned to the
  system.
- *settled bytes* is the resident memory after ${seconds} more seconds.
- *CPU ms per 10 s* is the processor time for all connections, measured over ${seconds} seconds. Both servers
  ping silent clients in that time, except *bare* on Node, which does not ping.

${table(all)}

${runs.join("\n")}`;
}
