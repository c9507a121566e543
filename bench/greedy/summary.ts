/** Summarizes the results as a table, and compares them with the target. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, met } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Plan } from "./contract.ts";
import type { Measured, Period } from "./trial.ts";

export interface RuntimeResult extends Provenance, Measured {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
}

/** The largest share of a core that one client may take. */
const CORE_SHARE_AIM = 0.25;

export function table(results: readonly RuntimeResult[]): string {
  const roundTrips = (
    { roundTripMs }: Period,
  ): string[] => [roundTripMs.p50.toFixed(1), roundTripMs.p99.toFixed(1)];
  const rows = results.flatMap(({ runtime, plan, idle, loops }) => [
    [runtime, "idle", `(${idle.coreShare.toFixed(2)})`, ...roundTrips(idle), "–", "–", "–", "–"],
    ...Object.entries(loops).map(([loop, period]) => [
      runtime,
      loop,
      (period.coreShare - idle.coreShare).toFixed(2),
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
    "answered/s",
    "refused/s",
    "events/s",
    "closed",
  ];
  return markdownTable(head, rows, 2);
}

export function aims(results: readonly RuntimeResult[]): string[] {
  return results.flatMap(({ runtime, idle, loops }) =>
    Object.entries(loops).map(([loop, { coreShare, closed }]) => {
      const share = coreShare - idle.coreShare;
      const verdict = `aim at most ${CORE_SHARE_AIM}: ${met(share <= CORE_SHARE_AIM)}`;
      const doubt = closed > 0 ? ", but the loop was interrupted, because the client was closed" : "";
      return `${runtime}, ${loop}: ${share.toFixed(2)} of a core, ${verdict}${doubt}`;
    })
  );
}
