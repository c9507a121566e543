/** Summarizes the results as a table, and compares them with the performance targets. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, medianOf, medianRatio, met, rounded } from "../support/numbers.ts";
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

/**
 * The target delivery rates, as fractions of the rate of a bare send loop. `BARE_SHARE_AIM` applies to runs
 * with one publication per turn of the event loop. `BARE_SHARE_AIM_IN_TURNS` applies to runs with several.
 */
const BARE_SHARE_AIM = 0.9;
const BARE_SHARE_AIM_IN_TURNS = 1;
/** The target delivery rate, as a multiple of Socket.IO's rate. */
const SOCKET_IO_AIM = 3;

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
    "servers µs",
    "× bare",
    "clients µs",
    "p50 ms",
    "p99 ms",
  ];
  return markdownTable(head, rows, 3);
}

export function aims(results: readonly RuntimeResult[]): string[] {
  return results.flatMap(({ runtime, rounds }) =>
    Object.entries(rounds).flatMap(([perTurn, { flotilla, bare, "socket.io": socketIo }]) => {
      if (flotilla === undefined) return [];
      const what = `${runtime}, ${perTurn} in a turn`;
      const lineOf = (others: readonly Round[] | undefined, name: string, aim: number): string[] => {
        if (others === undefined) return [];
        const share = medianRatio(flotilla, others, speed);
        return [
          `${what}: ${share.toFixed(2)} × the speed of ${name}, aim at least ${aim}: ${met(share >= aim)}`,
        ];
      };
      const bareAim = perTurn === "1" ? BARE_SHARE_AIM : BARE_SHARE_AIM_IN_TURNS;
      return [...lineOf(bare, "the bare loop", bareAim), ...lineOf(socketIo, "Socket.IO", SOCKET_IO_AIM)];
    })
  );
}
