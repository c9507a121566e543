/**
 * `npm run bench -- compress`: the bytes and the processor time of publications of JSON, with and without the option
 * `compress`. Runs on Node, and has no options.
 */
import { loadavg } from "node:os";
import { ROOT, type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { startNodes } from "../chat/contenders.ts";
import { sample } from "../chat/trial.ts";
import { markdownTable, medianOf } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { startOn } from "../support/start.ts";
import { CLIENTS, PUBLICATIONS_PER_SECOND, type Traffic } from "./contract.ts";

const NAME = "compress";
const ROUNDS = 3;
const ROUND_MS = 2_000;
const WARM_UP_MS = 4_000;

interface Round extends Traffic {
  readonly runtime: Runtime;
  readonly compress: boolean;
  readonly cpuUs: number;
}

const source = provenance(), [loadBefore = 0] = loadavg(), rounds: Round[] = [];
for (const runtime of RUNTIMES) {
  await using held = new AsyncDisposableStack();
  const trials = [await start(held, runtime, false), await start(held, runtime, true)];
  await Promise.all(trials.map((round) => round(WARM_UP_MS)));
  for (let number = 0; number < ROUNDS; number++) {
    for (const round of trials) rounds.push(await round(ROUND_MS));
  }
}

const rows = [...Map.groupBy(rounds, ({ runtime, compress }) => `${runtime} ${compress}`)].map((
  [name, own],
) => [
  ...name.split(" "),
  medianOf(own, ({ messageBytes }) => messageBytes).toFixed(0),
  medianOf(own, ({ wireBytes }) => wireBytes).toFixed(0),
  medianOf(own, ({ cpuUs }) => cpuUs).toFixed(0),
]);
const paper = `## Compression

${CLIENTS} clients of one node are in one room, and publish ${PUBLICATIONS_PER_SECOND} messages a second. A message is JSON: ten
orders, each with a random UUID. Node and Deno compress it once for the room, and Bun once for each client. The
table shows the median of ${ROUNDS} rounds that take turns. *µs* is the node's processor time for a delivery.

${markdownTable(["runtime", "compress", "message bytes", "bytes sent", "µs"], rows, 2)}

${ranOn(source, RUNTIMES)}; load before ${loadBefore.toFixed(1)}`;
console.log(paper);
writeResults(NAME, { ...source, loadBefore, rounds });
writeSection(NAME, paper);

/** Starts a node and its clients. Returns a function that measures a round. */
async function start(
  held: AsyncDisposableStack,
  runtime: Runtime,
  compress: boolean,
): Promise<(ms: number) => Promise<Round>> {
  const node = await startNodes(held, runtime, 1, { compress });
  const file = `${ROOT}/bench/compress/clients.ts`;
  const clients = held.use(await startOn({ runtime: "bun", file, args: [`${node.ports[0]}`] }));
  return async (ms) => {
    const before = await sample(node), traffic = await clients.ask("chat", ms) as Traffic;
    const cpuUs = ((await sample(node)).cpuMs - before.cpuMs) * 1_000 / traffic.deliveries;
    return { runtime, compress, ...traffic, cpuUs };
  };
}
