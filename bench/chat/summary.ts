/** Summarizes the results as tables. */
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { ContenderName } from "./contenders.ts";
import { type ScenarioName, SCENARIOS } from "./contract.ts";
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
const p99 = ({ latencyMs }: Round): number => latencyMs.p99;
const time = ({ cpuUs }: Round): number => cpuUs;

export function tables(results: readonly ScenarioResult[]): string {
  const apps = results.filter(({ scenario }) => SCENARIOS[scenario].isApp === true);
  return apps.length === 0 ? speedTable(results) : `${speedTable(results)}\n\n${costTable(apps)}`;
}

function speedTable(results: readonly ScenarioResult[]): string {
  const rows = results.flatMap(({ scenario, rounds }) =>
    Object.entries(rounds).map(([name, own]) => [
      scenario,
      name,
      `${Math.round(medianOf(own, speed) / 100) * 100}`,
      ...PEERS.map((peer) => shown(medianRatio(own, rounds[peer] ?? [], speed))),
      shown(medianOf(own, time)),
      shown(medianOf(own, (round) => time(round) * speed(round) / 1e6), 1),
      shown(medianOf(own, ({ redisShare }) => redisShare > 0 ? 100 * redisShare : NaN), 0),
      shown(medianOf(own, p50)),
      shown(medianOf(own, p99)),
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
    "cores",
    "Redis %",
    "p50 ms",
    "p99 ms",
    "× NATS's p50",
  ];
  return markdownTable(head, rows, 2);
}

/** Compares Flotilla's costs with those of the others, and with its own on Node. Less is better. */
function costTable(results: readonly ScenarioResult[]): string {
  const rows = results.flatMap(({ scenario, rounds }) =>
    Object.entries(rounds).filter(([name]) => name.startsWith("flotilla")).map(([name, own]) => {
      const onNode = rounds[name.endsWith("+redis") ? "flotilla-node+redis" : "flotilla-node"];
      const ratios = (of: (round: Round) => number): string[] =>
        [rounds.centrifugo, rounds["socket.io"]].map((peer) => shown(medianRatio(own, peer ?? [], of)));
      // At top load, a latency only tells how long the queue is.
      const isSteady = SCENARIOS[scenario].perSecond !== undefined;
      return [
        scenario,
        name,
        shown(medianOf(own, time)),
        ...ratios(time),
        shown(medianRatio(own, onNode ?? [], time)),
        ...[p50, p99].flatMap((of) => isSteady ? ratios(of) : ["–", "–"]),
      ];
    })
  );
  const ratiosOf = (figure: string): string[] => [`× Centrifugo's ${figure}`, `× Socket.IO's ${figure}`];
  const costs = [...ratiosOf("time"), "× Node's time", ...ratiosOf("p50"), ...ratiosOf("p99")];
  return markdownTable(["scenario", "contender", "servers µs", ...costs], rows, 2);
}

function shown(value: number, digits: number = 2): string {
  return Number.isFinite(value) ? value.toFixed(digits) : "–";
}
