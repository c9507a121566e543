/** Summarizes the results as tables. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, percentile, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Loaded } from "./process.ts";

export interface KillsResult extends Provenance {
  readonly runtimes: readonly Runtime[];
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  /** Milliseconds from each kill to the next accepted proposal. */
  readonly tookMs: readonly number[];
}

export interface LoadResult extends Provenance {
  readonly runtime: Runtime;
  readonly storage: "memory" | "sqlite";
  readonly loadBefore: number;
  /** The results with one client (`one`) and with 64 clients (`many`). */
  readonly one: Loaded;
  readonly many: Loaded;
}

export interface RaftResults {
  /** The results, keyed by cluster size. */
  readonly kills: Record<string, KillsResult>;
  readonly loads: Record<string, LoadResult>;
}

export function killsTable({ kills }: RaftResults): string {
  return markdownTable(
    ["nodes", "leaders killed", "p50 ms", "p99 ms", "max ms"],
    Object.entries(kills).map(([size, { tookMs }]) => [
      size,
      String(tookMs.length),
      ...[0.5, 0.99, 1].map((share) => percentile(tookMs, share).toFixed(0)),
    ]),
  );
}

export function loadTable({ loads }: RaftResults): string {
  return markdownTable(
    ["runtime", "storage", "clients", "proposals/s", "p50 ms", "p99 ms", "leader µs"],
    Object.values(loads).flatMap(({ runtime, storage, one, many }) =>
      ([[1, one], [64, many]] as const).map(([clients, { perSecond, p50Ms, p99Ms, cpuUs }]) => [
        runtime,
        storage,
        String(clients),
        perSecond.toFixed(0),
        rounded(p50Ms, 2).toFixed(2),
        rounded(p99Ms, 2).toFixed(2),
        rounded(cpuUs, 1).toFixed(1),
      ])
    ),
    2,
  );
}
