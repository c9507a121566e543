/**
 * `npm run bench -- growth`: what the same work costs a cluster of few and of many nodes, and what a node keeps about
 * the clients of others. Fails if a delivery is missing. Needs `redis-server`. Runs on Node. Options:
 *   --kinds LIST        mesh, engine, engine-direct or socket.io (default: all)
 *   --parts LIST        time or memory (default: both)
 *   --nodes LIST        for the time: numbers of nodes, from 2 to 30 (default: 2,20)
 *   --visits N          for the time: an even number (default: 800)
 *   --clients N         for the memory: the other node's connections (default: 20000)
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { multipleOf, namesAmong, numberBetween } from "../support/arguments.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { type Bystander, measureBystander } from "./bystander.ts";
import { ROOM_SIZE } from "./clients.ts";
import { KINDS, PRESENCE_ROOM_SIZE } from "./contract.ts";
import { type Costs, measureCosts } from "./costs.ts";
import { bystanderSection, costsSection } from "./summary.ts";

const NAME = "growth";
const PARTS = ["time", "memory"] as const;

const { values } = parseArgs({
  options: {
    kinds: { type: "string", default: KINDS.join() },
    parts: { type: "string", default: PARTS.join() },
    nodes: { type: "string", default: "2,20" },
    visits: { type: "string", default: "800" },
    clients: { type: "string", default: "20000" },
  },
});
const kinds = namesAmong("--kinds", values.kinds, KINDS), parts = namesAmong("--parts", values.parts, PARTS);
const sizes = values.nodes.split(",").map((each) => numberBetween("--nodes", each.trim(), 2, 30));
const visits = multipleOf("--visits", values.visits, ROOM_SIZE);
const clients = multipleOf("--clients", values.clients, PRESENCE_ROOM_SIZE);

const source = provenance(), [loadBefore = 0] = loadavg(), costs: Costs[] = [], bystanders: Bystander[] = [];
for (const nodes of parts.includes("time") ? sizes : []) {
  for (const kind of kinds) {
    costs.push(await measureCosts(kind, nodes, visits));
    console.log(JSON.stringify(costs.at(-1)));
  }
}
for (const kind of parts.includes("memory") ? kinds.filter((each) => each !== "socket.io") : []) {
  bystanders.push(await measureBystander(kind, clients));
  console.log(JSON.stringify(bystanders.at(-1)));
}

const paper = [
  "## Growth",
  `Each server is a Node process on one machine. Flotilla's links are sealed. \`mesh\` is the default, \`engine\` has
its links over Redis, and \`engine-direct\` lists the nodes. Socket.IO has its sharded Redis adapter.`,
  ...costs.length === 0 ? [] : [costsSection(costs, visits)],
  ...bystanders.length === 0 ? [] : [bystanderSection(bystanders, clients)],
  `${ranOn(source, ["node"])}; load before ${loadBefore.toFixed(1)}`,
].join("\n\n");
console.log(`\n${paper}`);
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, loadBefore, visits, clients, costs, bystanders });
  writeSection(NAME, paper);
}
