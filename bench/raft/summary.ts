/** Summarizes the results as tables, and compares them with the performance targets. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, met, percentile, rounded } from "../support/numbers.ts";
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

/**
 * The aims for the failover time, from killing the leader to the next accepted proposal. For comparison: etcd
 * 3.4 took 312 ms (median) and 432 ms (maximum) on a comparable machine, with an election timeout of 150 ms.
 */
const GAP_P50_AIM_MS = 320;
const GAP_MAX_AIM_MS = 600;
/**
 * The throughput targets in proposals per second: `MEMORY_AIM` with the log in memory, and `STORAGE_AIM` with
 * the log on disk. On a comparable machine, etcd 3.4 handled 800 to 2,300 with its log on disk.
 */
const MEMORY_AIM = 20_000;
const STORAGE_AIM = 2_300;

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

export function aims({ kills, loads }: RaftResults): string[] {
  return [
    ...Object.entries(kills).map(([size, { tookMs }]) => {
      const p50 = percentile(tookMs, 0.5), max = percentile(tookMs, 1);
      return `${size} nodes: p50 ${p50.toFixed(0)} ms, aim at most ${GAP_P50_AIM_MS}: ${
        met(p50 <= GAP_P50_AIM_MS)
      }; ` +
        `max ${max.toFixed(0)} ms, aim at most ${GAP_MAX_AIM_MS}: ${met(max <= GAP_MAX_AIM_MS)}`;
    }),
    ...Object.values(loads).map(({ runtime, storage, many: { perSecond } }) => {
      const aim = storage === "memory" ? MEMORY_AIM : STORAGE_AIM;
      return `${runtime}, ${storage}: ${
        perSecond.toFixed(0)
      } proposals/s with 64 clients, aim at least ${aim}: ` +
        met(perSecond >= aim);
    }),
  ];
}
