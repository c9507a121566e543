/**
 * `npm run bench -- actors`: what a typed call costs beside a raw write and a Durable Object, and the heap of an idle
 * actor; and a game beside Colyseus, if `npm install` has run in `colyseus/`. Needs `redis-server`. The node runs on Node.
 * Options:
 *   --game             runs only the game, which needs no Redis, and saves its results
 *   --stores LIST      `memory`, `disk`, `engine` (default: all)
 *   --rounds N         rounds of each kind of message (default: 11)
 *   --profile FOLDER   writes CPU profiles of the nodes there, and prints them
 * A run with any other option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { CROWDS, IDLE_ACTORS, MESSAGE_BYTES, PAIRS, STORES } from "./contract.ts";
import { colyseusVersion, describeGame, gameRounds } from "./game.ts";
import { type Round, ROUND_MS, type Trial, trial } from "./trial.ts";

const NAME = "actors";
const GAME_ROUNDS_MAX = 5;

const { values } = parseArgs({
  options: {
    stores: { type: "string", default: STORES.join() },
    rounds: { type: "string", default: "11" },
    profile: { type: "string" },
    game: { type: "boolean", default: false },
  },
});
const stores = namesAmong("--stores", values.stores, STORES);
const count = wholeNumber("--rounds", values.rounds), { profile } = values;
if (profile !== undefined) makeFolder(profile);
const source = provenance(), redis = versionOf("redis-server"), colyseus = colyseusVersion();

if (colyseus === undefined) console.log("skipping the game; run: npm install --prefix bench/actors/colyseus");
else {
  const [load = 0] = loadavg(), rounds = await gameRounds(Math.min(count, GAME_ROUNDS_MAX), profile);
  const footer = `@colyseus/core ${colyseus}, ${ranOn(source, ["node"])}; load before ${load.toFixed(1)}`;
  const report = `${describeGame(rounds)}\n\n${footer}`;
  console.log(report);
  if (profile !== undefined) printProfiles(profile, "game");
  if (process.argv.slice(2).every((option) => option === "--game")) {
    writeResults(`${NAME}_game`, { ...source, colyseus, loadBefore: load, rounds });
    writeSection(`${NAME}_game`, report);
  }
}
if (values.game) process.exit();

const [loadBefore = 0] = loadavg();
const results: Trial[] = [];
for (const store of stores) {
  console.log(`measuring ${store} …`);
  results.push(await trial(store, count, profile));
}
const [loadAfter = 0] = loadavg();

const rows = PAIRS.flatMap((pair) =>
  results.flatMap(({ store, rounds }) =>
    CROWDS.map((clients) => {
      const [own = [], plain = []] = pair.map((kind) =>
        rounds.filter((round) => round.kind === kind && round.clients === clients)
      );
      const figures = [({ cpuUs }: Round) => cpuUs, ({ p50Us }: Round) => p50Us].flatMap((of) => [
        medianOf(own, of).toFixed(0),
        medianOf(plain, of).toFixed(0),
        medianRatio(own, plain, of).toFixed(2),
      ]);
      return [...pair, store, `${clients}`, ...figures];
    })
  )
);
const head = [
  "message",
  "beside",
  "store",
  "clients",
  "servers µs",
  "beside",
  "× time",
  "p50 µs",
  "beside",
  "× p50",
];
const idleRows = results.map(({ store, idleBytes }) => [store, (idleBytes / 1_000).toFixed(1)]);
const paper = `## Actors

SDK clients send ${MESSAGE_BYTES} bytes to one node, and wait until these come back. Each has an actor of its own.
For *write*, the actor stores the message and broadcasts it. *call* is a typed call that zod
checks: the actor stores its input, and the client gets its own view and the reply. *workerd* does what *write* does in a Durable
Object, always with SQLite on disk, for a plain WebSocket. *memory* and *disk* are the
embedded store without and with \`dataDir\`, and *engine* is a Redis that writes to no disk.

*servers µs* is the processor time of the node and Redis, or of workerd, for a message, and *p50 µs* its round trip. The kinds of messages take turns.
The table shows the median of ${count} rounds of ${ROUND_MS} ms; ratios compare rounds that ran one after the other.

${markdownTable(head, rows, 3)}

A new node starts ${
  IDLE_ACTORS.toLocaleString("en")
} actors, each with one key and no connection. The growth of its heap, after garbage
collections, includes what the embedded store keeps there of their journals.

${markdownTable(["store", "kB for an idle actor"], idleRows)}

redis-server ${redis}, ${ranOn(source, ["node", "bun"])}; load before ${
  loadBefore.toFixed(1)
}, and at the end ${loadAfter.toFixed(1)}`;
console.log(paper);
if (profile !== undefined) { for (const store of stores) printProfiles(profile, store); }
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, redis, loadBefore, loadAfter, results });
  writeSection(NAME, paper);
}
