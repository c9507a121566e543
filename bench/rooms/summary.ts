/** Summarizes the results as a table. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, medianOf, medianRatio, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Contender } from "./contenders.ts";
import type { Plan, Round } from "./trial.ts";

export interface RuntimeResult extends Provenance {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  /**
   * The results, as `rounds[perTurn][contender][index]`. `perTurn` is the number of publications per turn of
   * the event loop. Rounds with the same index are comparable.
   */
  readonly rounds: Readonly<Record<string, Readonly<Partial<Record<Contender, readonly Round[]>>>>>;
}

const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond;
const serverTime = ({ cpuUs }: Round): number => cpuUs.servers;

export function table(results: readonly RuntimeResult[]): string {
  const rows = results.flatMap(({ runtime, rounds }) =>
    Object.entries(rounds).flatMap(([perTurn, byContender]) =>
      Object.entries(byContender).map(([name, own]) => {
        const bare = byContender.bare ?? [];
        const one = (of: (round: Round) => number): string => rounded(medianOf(own, of), 1).toFixed(1);
        return [
          runtime,
          perTurn,
          name,
          `${Math.round(medianOf(own, speed) / 100) * 100}`,
          medianRatio(own, bare, speed).toFixed(2),
          medianRatio(own, byContender["socket.io"] ?? [], speed).toFixed(2),
          one(serverTime),
          medianRatio(own, bare, serverTime).toFixed(2),
          one(({ cpuUs }) => cpuUs.clients),
          one(({ latencyMs }) => latencyMs.p50),
          one(({ latencyMs }) => latencyMs.p99),
        ];
      })
    )
  );
  const head = [
    "runtime",
    "in a turn",
    "contender",
    "deliveries/s",
    "× bare",
    "× Socket.IO",
    "servers µs",
    "× bare",
    "clients µs",
    "p50 ms",
    "p99 ms",
  ];
  return markdownTable(head, rows, 3);
}
