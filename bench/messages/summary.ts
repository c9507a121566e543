/**
 * Summarizes the results as a table, and checks whether Flotilla meets its throughput and latency targets.
 */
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

/**
 * The target throughput is min(`RELAY_SHARE` × the relay's throughput, `SOCKET_IO_TIMES` × Socket.IO's
 * throughput).
 */
export const RELAY_SHARE = 0.8;
export const SOCKET_IO_TIMES = 10;
/** The latency target: the median latency is at most `LATENCY_TIMES` × the relay's median latency. */
export const LATENCY_TIMES = 1.3;

/** The target throughput with encryption, as a share of that without. */
const SEALED_SHARE = 0.9;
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

/** Returns one line per performance target, with the measured value and whether it meets the target. */
export function aims(results: readonly PairResult[]): string[] {
  return results.flatMap(({ pair, rounds }) => {
    const own = rounds["flotilla"] ?? [];
    const speed = (round: Round): number => round.messagesPerSecond;
    const ofRelay = ratio(own, rounds["relay"], speed);
    const socketIoOfRelay = ratio(rounds["socket.io"] ?? [], rounds["relay"], speed);
    const aim = Math.min(
      RELAY_SHARE,
      Number.isNaN(socketIoOfRelay) ? Infinity : SOCKET_IO_TIMES * socketIoOfRelay,
    );
    const times = ratio(own, rounds["relay"], (round) => round.paced.arrivalMsP50);
    if (Number.isNaN(ofRelay)) return [];
    const sealed = rounds[SEALED] ?? [], share = ratio(sealed, own, speed);
    const sealedTimes = ratio(sealed, rounds["relay"], (round) => round.paced.arrivalMsP50);
    return [
      `${pair}: sealed throughput ${show(share, 2)} × the unsealed, aim at least ${SEALED_SHARE}: ${
        met(share >= SEALED_SHARE)
      }`,
      `${pair}: sealed median arrival time ${
        show(sealedTimes, 2)
      } × the relay's, aim at most ${LATENCY_TIMES}: ${met(sealedTimes <= LATENCY_TIMES)}`,
      `${pair}: throughput ${show(ofRelay, 2)} × the relay's, aim at least ${show(aim, 2)}: ${
        met(ofRelay >= aim)
      }`,
      `${pair}: median arrival time ${show(times, 2)} × the relay's, aim at most ${LATENCY_TIMES}: ${
        met(times <= LATENCY_TIMES)
      }`,
    ];
  });
}

function met(yes: boolean): string {
  return yes ? "met" : "missed";
}
