/** Summarizes the results as a table. */
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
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

const PEERS: readonly ContenderName[] = ["socket.io", "centrifugo", "bun+redis", "nats"];

const speed = ({ deliveriesPerSecond }: Round): number => deliveriesPerSecond;
const p50 = ({ latencyMs }: Round): number => latencyMs.p50;

export function table(results: readonly ScenarioResult[]): string {
  const rows = results.flatMap(({ scenario, rounds }) =>
    Object.entries(rounds).map(([name, own]) => [
      scenario,
      name,
      `${Math.round(medianOf(own, speed) / 100) * 100}`,
      ...PEERS.map((peer) => shown(medianRatio(own, rounds[peer] ?? [], speed))),
      shown(medianOf(own, ({ cpuUs }) => cpuUs)),
      shown(medianOf(own, ({ latencyMs }) => latencyMs.p50)),
      shown(medianOf(own, ({ latencyMs }) => latencyMs.p99)),
      shown(medianRatio(own, rounds.nats ?? [], p50)),
    ])
  );
  const head = [
    "scenario",
    "contender",
    "deliveries/s",
    "× Socket.IO",
    "× Centrifugo",
    "× Bun+Redis",
    "× NATS",
    "servers µs",
    "p50 ms",
    "p99 ms",
    "× NATS's p50",
  ];
  return markdownTable(head, rows, 2);
}

function shown(value: number): string {
  return Number.isFinite(value) ? value.toFixed(2) : "–";
}
