/** Summarizes the results as a table. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Plan } from "./contract.ts";
import type { Measured, Period } from "./trial.ts";

export interface RuntimeResult extends Provenance, Measured {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
}

export function table(results: readonly RuntimeResult[]): string {
  const roundTrips = (
    { roundTripMs }: Period,
  ): string[] => [roundTripMs.p50.toFixed(1), roundTripMs.p99.toFixed(1), roundTripMs.max.toFixed(0)];
  const rows = results.flatMap(({ runtime, plan, idle, loops }) => [
    [runtime, "idle", idle.coreShare.toFixed(2), ...roundTrips(idle), "–", "–", "–", "–"],
    ...Object.entries(loops).map(([loop, period]) => [
      runtime,
      loop,
      period.coreShare.toFixed(2),
      ...roundTrips(period),
      ...[period.answered, period.refused, period.eventsPerWatcher].map((n) =>
        `${Math.round(n * 1_000 / plan.ms)}`
      ),
      `${period.closed}`,
    ]),
  ]);
  const head = [
    "runtime",
    "loop",
    "cores",
    "p50 ms",
    "p99 ms",
    "max ms",
    "answered/s",
    "refused/s",
    "events/s",
    "closed",
  ];
  return markdownTable(head, rows, 2);
}
