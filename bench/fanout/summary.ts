/** Summarizes the results as a table, and compares them with the performance targets. */
import { markdownTable, medianOf, medianRatio, met, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Runtime } from "../../test/support/runtimes.ts";
import { type Contender, CONTENDERS, type Plan, type Round } from "./trial.ts";

export interface RuntimeResult extends Provenance {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  /**
   * All rounds, keyed by the number of recipients and then by contender. The contenders' rounds with the same
   * index ran back to back, so they can be compared.
   */
  readonly rounds: Readonly<Record<string, Readonly<Record<Contender, readonly Round[]>>>>;
}

/** The target delivery rate, as a fraction of the rate of a plain `send()` loop over local sockets. */
export const BARE_SHARE_AIM = 0.8;

const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond;

export function table(results: readonly RuntimeResult[]): string {
  const rows = results.flatMap(({ runtime, rounds }) =>
    Object.entries(rounds).flatMap(([addressed, byContender]) =>
      CONTENDERS.map((name) => {
        const own = byContender[name];
        const us = (role: keyof Round["cpuUs"]): string =>
          rounded(medianOf(own, ({ cpuUs }) => cpuUs[role]), 1).toFixed(1);
        return [
          runtime,
          addressed,
          name,
          `${Math.round(medianOf(own, speed) / 100) * 100}`,
          medianRatio(own, byContender.bare, speed).toFixed(2),
          name === "bare" ? "–" : us("sender"),
          us("owner"),
          us("clients"),
        ];
      })
    )
  );
  const head = [
    "runtime",
    "connections",
    "contender",
    "deliveries/s",
    "× bare",
    "sender µs",
    "owner µs",
    "clients µs",
  ];
  return markdownTable(head, rows, 3);
}

export function aims(results: readonly RuntimeResult[]): string[] {
  return results.flatMap(({ runtime, rounds }) =>
    Object.entries(rounds).map(([addressed, { flotilla, bare }]) => {
      const share = medianRatio(flotilla, bare, speed);
      const what = `${runtime}: to ${addressed} connections ${share.toFixed(2)} × the bare loop's speed`;
      return `${what}, aim at least ${BARE_SHARE_AIM}: ${met(share >= BARE_SHARE_AIM)}`;
    })
  );
}
