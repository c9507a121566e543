/** `npm run bench -- packets`: counts the packets and the steps in the index that an event costs 10, 30 and 100 nodes. */
import { provenance, writeResults, writeSection } from "../support/results.ts";
import { count, type Counted, EVENTS, ROOM_NODES } from "./count.ts";

const SIZES = [10, 30, 100];

const source = provenance(), all: Counted[] = [];
for (const hasIndex of [false, true]) for (const size of SIZES) all.push(await count(size, hasIndex));

function row(event: string, hasIndex: boolean, costOf: (counted: Counted) => number): string {
  const costs = all.filter((each) => each.hasIndex === hasIndex).map((each) => costOf(each));
  const ratio = (costs.at(-1) as number) / (costs[0] as number);
  return `| ${
    [event, hasIndex ? "engine" : "mesh", ...[...costs, ratio].map((cost) => cost.toFixed(1))].join(" | ")
  } |`;
}

const rows = [false, true].flatMap((hasIndex) => [
  ...EVENTS.map((event) => row(event, hasIndex, ({ costs }) => costs[event].packets + costs[event].steps)),
  row("an idle node, each second", hasIndex, ({ idlePackets }) => idlePackets),
]);
const paper = `## Packets

The packets between nodes, acknowledgements included, plus the names that are entered or read in the index. The nodes
run in memory and in virtual time, without Raft. Events come one at a time, and each room has members on ${ROOM_NODES} nodes.
A \`subscribe\` is a node's first to a channel. A \`join\` is a further member of a channel with presence. A
\`first publication\` comes from a node without subscribers. With \`engine\`, each node
also calls Redis once a second, and reads the others' counts of connections. When no count has changed for ten seconds, the
nodes rest, and get the next count over the links: that is a \`connect at rest\`. As they begin to rest, each node whose count
has changed also tells it to all others once, which the table leaves out.

| event | mode | ${SIZES.map((size) => `${size} nodes`).join(" | ")} | 100 beside 10 |
| --- | --- | --- | --- | --- | --- |
${rows.join("\n")}

${source.commit}`;
console.log(paper);
writeResults("packets", { ...source, all });
writeSection("packets", paper);
