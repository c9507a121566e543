/**
 * `npm run bench -- outbox`: how soon and how many committed rows reach subscribers, and how often an idle outbox asks.
 * Fails if a row is missing, repeated or out of order. Needs `postgresql` and `redis-server`. Options:
 *   --runtimes LIST    of the nodes: node, bun or deno (default: node)
 *   --stores LIST      embedded or engine (default: both)
 *   --rounds N         rounds of each rate (default: 3)
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { namesAmong, runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { markdownTable, met } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { BULK_ROWS, type Figures, ROW_BYTES, STORES, trial, WRITERS } from "./trial.ts";

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: "node" },
    stores: { type: "string", default: STORES.join() },
    rounds: { type: "string", default: "3" },
  },
});
const runtimes = runtimesNamed("--runtimes", values.runtimes);
const stores = namesAmong("--stores", values.stores, STORES);
const rounds = wholeNumber("--rounds", values.rounds);

const source = provenance();
const load = loadavg()[0]?.toFixed(1);
const results: (Figures & { readonly runtime: string; readonly store: string })[] = [];
for (const runtime of runtimes) {
  for (const store of stores) {
    results.push(...(await trial(runtime, store, rounds)).map((figures) => ({ runtime, store, ...figures })));
  }
}

const whole = (value: number): string => Math.round(value).toLocaleString("en-US");
const table = markdownTable(
  ["nodes", "channel", "median ms", "p99 ms", "rows/s, bulk", "rows/s, single", "idle queries/s"],
  results.map((each) => [
    `${each.runtime}, ${each.store}`,
    each.hasHistory ? "with history" : "without",
    each.medianMs.toFixed(1),
    each.p99Ms.toFixed(1),
    whole(each.bulkRowsPerSecond),
    whole(each.singleRowsPerSecond),
    each.idleQueriesPerSecond.toFixed(1),
  ]),
  2,
);
const aim = (isMet: (figures: Figures) => boolean): string => met(results.every(isMet));
const paper = `## Outbox

Two nodes read one outbox, and each has one SDK client that gets every row. A row has ${ROW_BYTES} bytes. All processes share
one machine. The embedded store has a \`dataDir\`; PostgreSQL runs with \`fsync=off\`.

- The times run from sending the statement that commits one row until both clients have it.
- _Bulk_ is one transaction with ${
  whole(BULK_ROWS)
} rows for one channel. _Single_ is ${WRITERS} writers, each with its own channel and one
  row in each transaction. Both include the time to write the rows, and are the medians of ${rounds} rounds.
- The idle queries are those of one node.

${table}

| aim | result |
| --- | --- |
| a median under 10 ms | ${aim(({ medianMs }) => medianMs < 10)} |
| 5,000 rows a second, bulk | ${aim(({ bulkRowsPerSecond }) => bulkRowsPerSecond >= 5_000)} |
| 5,000 rows a second, single | ${aim(({ singleRowsPerSecond }) => singleRowsPerSecond >= 5_000)} |
| at most one idle query a second | ${aim(({ idleQueriesPerSecond }) => idleQueriesPerSecond <= 1)} |

${ranOn(source, runtimes)}; load ${load} before the run`;
console.log(paper);
if (process.argv.length === 2) {
  writeResults("outbox", { ...source, load, results });
  writeSection("outbox", paper);
}
