/**
 * `npm run bench -- crowd`: 80,000 SDK clients on Bun nodes with `engine`, of which one is killed. Fails unless every
 * client gets every acknowledged message of its room once and in order. Needs `redis-server`. Runs on Node. Options:
 *   --clients N         a multiple of 100 (default: 80000)
 *   --nodes N           from 2 to 30 (default: 8)
 *   --hold SECONDS      waits before the kill, and prints the URL and the token of the console
 *   --profile FOLDER    prints where the first node spends its time
 * A run with any option but --hold saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { multipleOf, numberBetween, wholeNumber } from "../support/arguments.ts";
import { markdownTable, median } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { MESSAGE_BYTES, PUBLICATIONS_PER_SECOND, ROOM_SIZE, SOCKETS_MAX } from "./contract.ts";
import { runTrial, WAVES } from "./trial.ts";

const NAME = "crowd";

const { values } = parseArgs({
  options: {
    clients: { type: "string", default: "80000" },
    nodes: { type: "string", default: "8" },
    hold: { type: "string" },
    profile: { type: "string" },
  },
});
const clients = multipleOf("--clients", values.clients, WAVES * ROOM_SIZE);
const nodes = numberBetween("--nodes", values.nodes, 2, 30);
const holdSeconds = values.hold === undefined ? 0 : wholeNumber("--hold", values.hold);
if (clients > (nodes - 1) * SOCKETS_MAX) {
  throw new Error(`--clients ${clients}: each node that survives can have ${SOCKETS_MAX}; use more --nodes`);
}

if (values.profile !== undefined) makeFolder(values.profile);

const source = provenance(), [loadBefore = 0] = loadavg();
const outcome = await runTrial({ clients, nodes, holdSeconds, profiles: values.profile });

const mb = (bytes: number): string => (bytes / 1e6).toFixed(0);
const waves = markdownTable(
  ["clients", "seconds", "ms a connect, nodes", "ms a connect, Redis"],
  outcome.waves.map((
    wave,
  ) => [`${wave.clients}`, wave.seconds.toFixed(1), wave.nodesMs.toFixed(2), wave.redisMs.toFixed(2)]),
  0,
);
const steps = markdownTable(["what", "result"], [
  [
    "all clients connect and subscribe, seconds",
    outcome.waves.reduce((sum, { seconds }) => sum + seconds, 0).toFixed(1),
  ],
  ["one publication in each room reaches all, seconds", outcome.roundSeconds.toFixed(1)],
  ["clients of the killed node", `${outcome.lost}`],
  ["all of them have returned and caught up, seconds", outcome.returnSeconds.toFixed(1)],
  ["messages that they got while catching up", `${outcome.caughtUp}`],
  ["other lost connections", `${outcome.disconnects.length}`],
  ["acknowledged publications", `${outcome.acknowledged}`],
  ["failed publications", `${outcome.failures.length}`],
]);
const footprints = markdownTable(
  ["when", "connections", "MB, median node", "MB, largest node", "MB in Redis", "keys in Redis"],
  Object.entries(outcome.footprints).map(([when, { connections, residentBytes, redisBytes, redisKeys }]) => [
    when,
    `${connections}`,
    mb(median(residentBytes)),
    mb(Math.max(...residentBytes)),
    mb(redisBytes),
    `${redisKeys}`,
  ]),
);
const paper = `## A crowd

${clients} SDK clients connect to ${nodes} Bun nodes with \`engine\`, on a Redis Cluster of three masters and three replicas.
All run on one machine. Each client has a WebSocket and a user of its own. It is in a room of ${ROOM_SIZE} with a history,
whose members are on as many nodes as possible. Heartbeats have their defaults.

### Connecting

The clients connect in ${WAVES} waves. Processor times include the subscription, and what the servers use when idle.

${waves}

### A node is killed

The clients publish up to ${PUBLICATIONS_PER_SECOND} messages of ${MESSAGE_BYTES} bytes a second, and one node gets SIGKILL. At the end, every client had
every acknowledged message of its room, once and in order.

${steps}

### Memory

A node's memory is resident, after a garbage collection. That of Redis is the \`used_memory\` of all masters.

${footprints}

${ranOn(source, ["bun"])}; load before ${loadBefore.toFixed(1)}`;
for (const failure of new Set(outcome.failures)) console.log(`a publication has failed: ${failure}`);
for (const close of new Set(outcome.disconnects)) console.log(`a client has lost its connection: ${close}`);
if (values.profile !== undefined) printProfiles(values.profile, NAME);
console.log(`\n${paper}`);
if (process.argv.length === (values.hold === undefined ? 2 : 4)) {
  writeResults(NAME, { ...source, loadBefore, clients, nodes, ...outcome });
  writeSection(NAME, paper);
}
