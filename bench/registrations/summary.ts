/** Summarizes the results as tables, and compares them with the performance targets. */
import { markdownTable, medianOf, met, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Million, Round, ThreeRuntimes } from "./trial.ts";

export interface ClusterResult extends Provenance {
  /**
   * A label that names the nodes' runtimes. `node > bun, deno` means that the owner of the connections runs
   * on Node, and its peers on Bun and Deno. `bun` means that all three run on Bun.
   */
  readonly name: string;
  readonly runtimes: ThreeRuntimes;
  readonly connections: number;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  readonly rounds: readonly Round[];
  readonly million: Million;
}

/** The target number of registrations per second, including replication to all nodes. */
export const PER_SECOND_AIM = 100_000;
/** The aim for heap usage per route, in bytes, measured with a million routes. */
export const ROUTE_BYTES_AIM = 100;

export function ratesTable(results: readonly ClusterResult[]): string {
  return markdownTable(
    [
      "owner > peers",
      "registered/s",
      "owner µs",
      "peer µs",
      "wire bytes",
      "unregistered/s",
      "owner µs",
      "peer µs",
      "wire bytes",
    ],
    results.map(({ name, rounds }) => [
      name,
      ...(["register", "unregister"] as const).flatMap((what) => [
        thousands(medianOf(rounds, (round) => round[what].perSecond)),
        rounded(medianOf(rounds, (round) => round[what].cpuUs.owner), 1).toFixed(1),
        rounded(medianOf(rounds, (round) => round[what].cpuUs.peer), 1).toFixed(1),
        rounded(medianOf(rounds, (round) => round[what].wireBytes), 1).toFixed(1),
      ]),
    ]),
  );
}

export function millionTable(results: readonly ClusterResult[]): string {
  const list = (values: readonly number[]): string => values.map((value) => Math.round(value)).join(" / ");
  return markdownTable(
    [
      "nodes",
      "heap bytes per route",
      "resident bytes per route",
      "heap bytes per own connection",
      "heap bytes per remote route",
      "s to register all",
      "node removed after ms",
      "longest pause ms",
    ],
    results.map(({ name, million }) => [
      name,
      list(million.heapBytes),
      list(million.residentBytes),
      list([million.ownBytes]),
      list([million.remoteBytes]),
      million.seconds.toFixed(1),
      list([million.dropMs]),
      list([million.dropPauseMs]),
    ]),
  );
}

export function aims(results: readonly ClusterResult[]): string[] {
  return results.flatMap(({ name, rounds, million }) => {
    const perSecond = medianOf(rounds, ({ register }) => register.perSecond);
    const worst = Math.max(...million.heapBytes);
    const { remoteBytes } = million;
    const all = `${thousands(perSecond)} registrations/s on every node, aim at least ${PER_SECOND_AIM}`;
    const bytes = (value: number): string => `${Math.round(value)} heap bytes`;
    return [
      `${name}: ${all}: ${met(perSecond >= PER_SECOND_AIM)}`,
      `${name}: ${bytes(remoteBytes)} per remote route, aim at most ${ROUTE_BYTES_AIM}: ` +
      met(remoteBytes <= ROUTE_BYTES_AIM),
      `${name}: ${
        bytes(worst)
      } per route including the node's own connections, aim at most ${ROUTE_BYTES_AIM}: ` +
      met(worst <= ROUTE_BYTES_AIM),
    ];
  });
}

function thousands(perSecond: number): string {
  return `${Math.round(perSecond / 100) * 100}`;
}
