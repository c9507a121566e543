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

interface Aim {
  readonly scenario: ScenarioName;
  /** The contenders for which the aim holds begin with this. */
  readonly who: "flotilla" | "flotilla-bun";
  readonly beside: ContenderName;
  /** The least ratio of the deliveries. In `calm`, the highest ratio of the median latencies. */
  readonly ratio: number;
}

const AIMS: readonly Aim[] = [
  { scenario: "big", who: "flotilla-bun", beside: "bun+redis", ratio: 1 },
  { scenario: "big", who: "flotilla", beside: "nats", ratio: 2 },
  { scenario: "big", who: "flotilla", beside: "socket.io", ratio: 8 },
  { scenario: "small", who: "flotilla-bun", beside: "bun+redis", ratio: 0.9 },
  { scenario: "small", who: "flotilla", beside: "nats", ratio: 1 },
  { scenario: "small", who: "flotilla", beside: "socket.io", ratio: 2 },
  { scenario: "calm", who: "flotilla-bun", beside: "nats", ratio: 1 },
  { scenario: "calm", who: "flotilla", beside: "socket.io", ratio: 0.8 },
];

const PEERS: readonly ContenderName[] = ["socket.io", "bun+redis", "nats"];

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
    "× Bun+Redis",
    "× NATS",
    "servers µs",
    "p50 ms",
    "p99 ms",
    "× NATS's p50",
  ];
  return markdownTable(head, rows, 2);
}

export function aims(results: readonly ScenarioResult[]): string[] {
  return AIMS.flatMap(({ scenario, who, beside, ratio: aim }) => {
    const rounds = results.find((result) => result.scenario === scenario)?.rounds ?? {},
      other = rounds[beside];
    if (other === undefined) return [];
    return Object.entries(rounds).filter(([name]) => name.startsWith(who)).map(([name, own]) => {
      const isLatency = scenario === "calm", ratio = medianRatio(own, other, isLatency ? p50 : speed);
      const verdict = `aim at ${isLatency ? "most" : "least"} ${aim}: ${
        met(isLatency ? ratio <= aim : ratio >= aim)
      }`;
      return `${scenario}, ${name}: ${shown(ratio)} × the ${
        isLatency ? "p50" : "deliveries"
      } of ${beside}, ${verdict}`;
    });
  });
}

function shown(value: number): string {
  return Number.isFinite(value) ? value.toFixed(2) : "–";
}
