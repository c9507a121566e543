/** Summarizes the results as a table. */
import { median, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Plan, Round } from "./trial.ts";

/**
 * All rounds for one runtime pair (sender and owner). Contenders take turns, so rounds with the same index
 * are comparable.
 */
export interface PairResult extends Provenance {
  /** The runtimes of sender and owner: `node > bun`, or only `bun` if they are the same. */
  readonly pair: string;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore?: number;
  readonly rounds: Readonly<Record<string, readonly Round[]>>;
}

const SEALED = "flotilla sealed";

const HEAD = [
  "sender > owner",
  "contender",
  "messages/s",
  "× relay",
  "× Socket.IO",
  "× unsealed",
  "arrival p50 ms",
  "p99 ms",
  "× relay's p50",
  "answer p50 ms",
  "sender µs",
  "owner µs",
];

/** Returns a Markdown table. Each row shows one contender on one pair of runtimes. */
export function table(results: readonly PairResult[]): string {
  const rows = results.flatMap((result) => Object.keys(result.rounds).map((name) => row(result, name)));
  return [HEAD, HEAD.map((_, index) => index < 2 ? "---" : "---:"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function row({ pair, rounds }: PairResult, name: string): string[] {
  const own = rounds[name] ?? [];
  const middle = (of: (round: Round) => number, digits: number): string => show(median(own.map(of)), digits);
  const speed = (round: Round): number => round.messagesPerSecond;
  const arrival = (round: Round): number => round.paced.arrivalMsP50;
  return [
    pair,
    name,
    Math.round(median(own.map(speed)) / 100) * 100 + "",
    show(ratio(own, rounds["relay"], speed), 2),
    show(ratio(own, rounds["socket.io"], speed), 1),
    show(name === SEALED ? ratio(own, rounds["flotilla"], speed) : NaN, 2),
    middle(arrival, 2),
    middle((round) => round.paced.arrivalMsP99, 2),
    show(ratio(own, rounds["relay"], arrival), 2),
    middle((round) => round.paced.answerMsP50, 2),
    middle((round) => round.cpuUs.sender, 1),
    middle((round) => round.cpuUs.owner, 1),
  ];
}

/** Returns the median ratio of `own` to `other`, compared round by round. `of` selects the metric. */
function ratio(own: readonly Round[], other: readonly Round[] = [], of: (round: Round) => number): number {
  return median(own.flatMap((round, index) => {
    const beside = other[index];
    return beside === undefined ? [] : [of(round) / of(beside)];
  }));
}

function show(value: number, digits: number): string {
  return Number.isNaN(value) ? "–" : rounded(value, digits).toFixed(digits);
}
