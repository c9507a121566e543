/** Summarizes the results as a table, and compares them with the performance targets. */
import { markdownTable, medianOf, medianRatio, met } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { ContenderName } from "./contenders.ts";
import type { ScenarioName } from "./contract.ts";
import type { Plan, Round } from "./trial.ts";

export interface ScenarioResult extends Provenance {
  readonly scenario: ScenarioName;
  readonly plan: Plan;
  /** The versions of the other programs that took part, such as `redis-server`. */
  readonly programs: Readonly<Record<string, string>>;
  /** The machine's load average (1 minute) before the scenario started. */
  readonly loadBefore: number;
  /** Rounds with the same index are comparable. */
  readonly rounds: Readonly<Partial<Record<ContenderName, readonly Round[]>>>;
}

/** The target delivery rates, as multiples of Socket.IO's rate. */
const SOCKET_IO_AIMS: Readonly<Partial<Record<ScenarioName, number>>> = { big: 4, small: 1.2 };

const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond;

export function table(results: readonly ScenarioResult[]): string {
  const rows = results.flatMap(({ scenario, rounds }) =>
    Object.entries(rounds).map(([name, own]) => [
      scenario,
      name,
      `${Math.round(medianOf(own, speed) / 100) * 100}`,
      shown(medianRatio(own, rounds["socket.io"] ?? [], speed)),
      shown(medianOf(own, ({ cpuUs }) => cpuUs)),
      shown(medianOf(own, ({ latencyMs }) => latencyMs.p50)),
      shown(medianOf(own, ({ latencyMs }) => latencyMs.p99)),
    ])
  );
  const head = ["scenario", "contender", "deliveries/s", "× Socket.IO", "servers µs", "p50 ms", "p99 ms"];
  return markdownTable(head, rows, 2);
}

export function aims(results: readonly ScenarioResult[]): string[] {
  return results.flatMap(({ scenario, rounds }) => {
    const aim = SOCKET_IO_AIMS[scenario];
    const socketIo = rounds["socket.io"];
    if (aim === undefined || socketIo === undefined) return [];
    return Object.entries(rounds).filter(([name]) => name.startsWith("flotilla")).map(([name, own]) => {
      const ratio = medianRatio(own, socketIo, speed);
      const verdict = `aim at least ${aim}: ${met(ratio >= aim)}`;
      return `${scenario}, ${name}: ${shown(ratio)} × the deliveries of Socket.IO, ${verdict}`;
    });
  });
}

function shown(value: number): string {
  return Number.isFinite(value) ? value.toFixed(2) : "–";
}
