/**
 * `npm run bench -- clients`: the chat race of ../chat with clients of Centrifugo's protocol, beside those of the SDK. Fails
 * if a delivery is missing. Runs on Node. Options:
 *   --scenarios LIST    big or small (default: both)
 *   --runtimes LIST     node, bun or deno (default: node and bun)
 *   --rounds N          rounds of each protocol (default: 5)
 *   --profile FOLDER    writes CPU profiles of the nodes, and prints their summaries
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { flotillaOn } from "../chat/contenders.ts";
import { SCENARIOS } from "../chat/contract.ts";
import { type Plan, race, type Round } from "../chat/trial.ts";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { printProfiles } from "../support/start.ts";

const NAME = "clients";
const PROTOCOLS = ["sdk", "centrifuge-json", "centrifuge-protobuf"] as const;

const { values } = parseArgs({
  options: {
    scenarios: { type: "string", default: "big,small" },
    runtimes: { type: "string", default: "node,bun" },
    rounds: { type: "string", default: "5" },
    profile: { type: "string" },
  },
});
const scenarios = namesAmong("--scenarios", values.scenarios, ["big", "small"] as const);
const runtimes = namesAmong("--runtimes", values.runtimes, ["node", "bun", "deno"] as const);
const plan: Plan = {
  warmUpMs: 10_000,
  rounds: wholeNumber("--rounds", values.rounds),
  ms: 2_000,
  profiles: values.profile,
};
const source = provenance(), [loadBefore = 0] = loadavg(), results: object[] = [], rows: string[][] = [];
const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond;

for (const runtime of runtimes) {
  for (const scenario of scenarios) {
    const contenders = PROTOCOLS.map((protocol) => [protocol, { ...flotillaOn(runtime), protocol }] as const);
    const rounds = await race(contenders, SCENARIOS[scenario], plan);
    results.push({ runtime, scenario, rounds });
    for (const [protocol, own] of Object.entries(rounds)) {
      const ratio = medianRatio(own, rounds.sdk ?? [], speed);
      rows.push([
        runtime,
        scenario,
        protocol,
        `${Math.round(medianOf(own, speed) / 100) * 100}`,
        medianOf(own, ({ cpuUs }) => cpuUs).toFixed(2),
        protocol === "sdk" ? "1" : ratio.toFixed(2),
      ]);
    }
  }
}

const paper = `## Other clients

The [chat race](chat.md) without history, in which all clients speak one protocol, and get a reply to each publication. The
protocols take turns; the table shows the median of ${plan.rounds} rounds. *µs* is the processor time per delivery of both servers.

${markdownTable(["runtime", "scenario", "protocol", "deliveries/s", "µs", "× SDK"], rows, 3)}

${ranOn(source, runtimes)}; load before ${loadBefore.toFixed(1)}`;
console.log(`\n${paper}`);
if (values.profile !== undefined) printProfiles(values.profile, "");
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, plan, loadBefore, results });
  writeSection(NAME, paper);
}
