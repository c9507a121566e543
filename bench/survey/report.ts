/** Writes the survey's tables. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, median, medianRatio } from "../support/numbers.ts";
import { describeSizes } from "./sizes.ts";
import { type Costs, GROWTH, type Plan, WARM_UP } from "./trial.ts";

/** By runtime, and by the name of the row. */
export type Results = Partial<Record<Runtime, Record<string, Costs>>>;

export function ratioOf(costs: Costs | undefined, site: string, beside: string): number {
  return medianRatio(costs?.[site] ?? [], costs?.[beside] ?? [], (us) => us);
}

export function reportOf(results: Results, plan: Plan): string {
  const { rows, stores, seed, sizes, rounds, roundMs } = plan;
  const columns = Object.entries(results).flatMap(([runtime, costs]) =>
    stores.map((store) => ({ runtime, store, costs }))
  );
  const head = (beside: string) => columns.map(({ runtime, store }) => `× ${beside}: ${runtime}, ${store}`);
  const overFloor = rows.map(({ name, floor }) => [
    name,
    ...columns.map(({ store, costs }) =>
      `${ratioOf(costs[name], store, "floor").toFixed(1)} (${median(costs[name]?.[store] ?? []).toFixed(0)})`
    ),
    floor.name,
  ]);
  const means = columns.map(({ store, costs }) => {
    const logarithms = rows.map(({ name }) => Math.log(ratioOf(costs[name], store, "floor")));
    return Math.exp(logarithms.reduce((sum, each) => sum + each) / rows.length).toFixed(2);
  });
  const overUsual = rows.map(({ name }) => [
    name,
    ...columns.map(({ store, costs }) => ratioOf(costs[name], `${store}×${GROWTH}`, store).toFixed(1)),
  ]);
  return `## Survey

The processor time of two nodes and Redis for one operation, without the threads that compile. For \`page-\` rows, it is
that of the page. A row warms up for ${WARM_UP.operations} operations, or at most ${WARM_UP.msMax} ms.
The tables have the medians of ${rounds} rounds of ${roundMs} ms; ratios compare rounds that ran one after the other.
The seed ${seed} has drawn ${describeSizes(sizes)}.

### Beside the floor

The floor is bare \`ws\` and \`node:http\` with raw Redis commands, or one Hocuspocus, on the same runtime. It has no rights,
encryption or handling of failures. The µs are in brackets.

${markdownTable(["row", ...head("floor"), "floor"], [...overFloor, ["geometric mean", ...means, ""]])}

### Beside ${GROWTH} times the data

The same operation on nodes with ${GROWTH} times the histories, logs, keys, channels, connections, actors and alarms. Its own
actor, edited document, page or \`long\` log is also ${GROWTH} times as large. It is 1 if the cost does not depend on these.

${markdownTable(["row", ...head("usual")], overUsual)}`;
}
