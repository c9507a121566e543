/**
 * `npm run bench -- backends`: what a consumer costs the chat race of ../chat, and what a batch saves a backend. Fails if
 * a client or the consumer misses a message. Runs on Node. Options:
 *   --parts LIST        chat or batch (default: both)
 *   --scenarios LIST    big or small (default: both)
 *   --setups LIST       node+embedded, bun+embedded or node+redis (default: all)
 *   --rounds N          rounds of the chat (default: 5)
 *   --profile FOLDER    writes CPU profiles of the nodes, and prints their summaries
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import type { Runtime } from "../../test/support/runtimes.ts";
import { flotillaOn } from "../chat/contenders.ts";
import { SCENARIOS } from "../chat/contract.ts";
import { type Plan, race, type Round } from "../chat/trial.ts";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { printProfiles } from "../support/start.ts";
import { ROOMS, timeBatches } from "./batch.ts";

const NAME = "backends";
const SETUPS = ["node+embedded", "bun+embedded", "node+redis"];

const { values } = parseArgs({
  options: {
    parts: { type: "string", default: "chat,batch" },
    scenarios: { type: "string", default: "big,small" },
    setups: { type: "string", default: SETUPS.join() },
    rounds: { type: "string", default: "5" },
    profile: { type: "string" },
  },
});
const parts = namesAmong("--parts", values.parts, ["chat", "batch"]);
const scenarios = namesAmong("--scenarios", values.scenarios, ["big", "small"] as const);
const setups = namesAmong("--setups", values.setups, SETUPS);
const plan: Plan = {
  warmUpMs: 10_000,
  rounds: wholeNumber("--rounds", values.rounds),
  ms: 2_000,
  profiles: values.profile,
};
const source = provenance(), [loadBefore = 0] = loadavg(), redis = versionOf("redis-server");
const results: object[] = [], chatRows: string[][] = [], batchRows: string[][] = [];

for (const setup of setups) {
  const [runtime, store] = setup.split("+") as [Runtime, "embedded" | "redis"];
  for (const scenario of parts.includes("chat") ? scenarios : []) {
    const contenders = [["without", flotillaOn(runtime, store)], [
      "with",
      flotillaOn(runtime, store, true),
    ]] as const;
    const { without = [], with: own = [] } = await race(contenders, SCENARIOS[scenario], plan);
    const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond,
      ratio = medianRatio(own, without, speed);
    results.push({ setup, scenario, without, with: own });
    chatRows.push([
      setup,
      scenario,
      `${Math.round(medianOf(own, speed) / 100) * 100}`,
      ...[without, own].map((rounds) => medianOf(rounds, ({ cpuUs }) => cpuUs).toFixed(2)),
      ratio.toFixed(2),
    ]);
  }
  for (const withKeys of parts.includes("batch") ? [false, true] : []) {
    await using held = new AsyncDisposableStack();
    const { ports: [port = 0] } = await flotillaOn(runtime, store).start(held, values.profile);
    const rounds = await timeBatches(port, withKeys),
      ratio = medianOf(rounds, (each) => each.requestsMs / each.batchMs);
    results.push({ setup, withKeys, rounds });
    batchRows.push([
      setup,
      withKeys ? "with" : "without",
      `${Math.round(1_000 * ROOMS / medianOf(rounds, ({ batchMs }) => batchMs) / 100) * 100}`,
      medianOf(rounds, ({ requestsMs }) => requestsMs).toFixed(0),
      medianOf(rounds, ({ batchMs }) => batchMs).toFixed(1),
      ratio.toFixed(1),
    ]);
  }
}

const paper = `## Backends

The [chat race](chat.md) with plain clients and a history, with and without a consumer of all messages. Its handler does nothing, and runs
on one of the two servers. The contenders take turns; the table shows the median of ${plan.rounds} rounds. *µs* is the processor
time per delivery of both servers and Redis.

${
  markdownTable(
    ["setup", "scenario", "deliveries/s", "µs without", "µs with", "× without a consumer"],
    chatRows,
    2,
  )
}

A backend publishes 200 bytes in each of ${ROOMS} rooms with history: in requests that follow each other on one open
connection over loopback, and in one batch.

${
  markdownTable(
    ["setup", "Idempotency-Key", "publications/s", "requests ms", "batch ms", "× requests"],
    batchRows,
    2,
  )
}

redis-server ${redis}, ${ranOn(source, ["node", "bun"])}; load before ${loadBefore.toFixed(1)}`;
console.log(`\n${paper}`);
if (values.profile !== undefined) printProfiles(values.profile, "");
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, plan, redis, loadBefore, results });
  writeSection(NAME, paper);
}
