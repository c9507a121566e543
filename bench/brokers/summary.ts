/** Summarizes the results as a table. */
import type { Runtime } from "../../test/support/runtimes.ts";
import type { Round } from "../messages/trial.ts";
import { median, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";

export interface BrokerRound extends Round {
  readonly streamMibPerSecond: number | null;
}

/** All rounds on one runtime. Contenders take turns, so rounds with the same index are comparable. */
export interface BrokerResult extends Provenance {
  readonly runtime: Runtime;
  readonly loadBefore: number;
  readonly rounds: Readonly<Record<string, readonly BrokerRound[]>>;
}

const SOCKET_IO = "socket.io redis";
/** Maps each benchmarked setup to its baseline, which is plain ("raw") publish/subscribe through a broker. */
const RAW: Readonly<Record<string, string>> = {
  "redis": "raw redis",
  "redis unsealed": "raw redis",
  "redis by HTTP": "raw redis",
  "socket.io redis": "raw redis",
  "socket.io redis streams": "raw redis",
  "rabbitmq": "raw rabbitmq",
  "rabbitmq by WebSocket": "raw rabbitmq",
  "hybrid": "raw rabbitmq",
};

const HEAD = [
  "runtime",
  "contender",
  "messages/s",
  "× raw",
  "× Socket.IO",
  "arrival p50 ms",
  "p99 ms",
  "packets, full / paced",
  "bytes, full / paced",
  "stream MiB/s",
];

export function table(results: readonly BrokerResult[]): string {
  const rows = results.flatMap((result) => Object.keys(result.rounds).map((name) => row(result, name)));
  return [HEAD, HEAD.map((_, index) => index < 2 ? "---" : "---:"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function row({ runtime, rounds }: BrokerResult, name: string): string[] {
  const own = rounds[name] ?? [];
  const middle = (of: (round: BrokerRound) => number): number => median(own.map(of));
  const wire = (of: "packets" | "bytes", digits: number): string =>
    own[0]?.wire == null ? "–" : (["full", "paced"] as const)
      .map((when) => show(middle(({ wire: each }) => each?.[when][of] ?? NaN), digits)).join(" / ");
  return [
    runtime,
    name,
    String(Math.round(middle(speedOf) / 100) * 100),
    show(ratio(own, rounds[RAW[name] ?? ""]), 2),
    show(ratio(own, rounds[SOCKET_IO]), 1),
    show(middle(({ paced }) => paced.arrivalMsP50), 2),
    show(middle(({ paced }) => paced.arrivalMsP99), 2),
    wire("packets", 2),
    wire("bytes", 0),
    show(middle(({ streamMibPerSecond }) => streamMibPerSecond ?? NaN), 0),
  ];
}

const speedOf = (round: BrokerRound): number => round.messagesPerSecond;

/** Returns the median throughput ratio of `own` to `other`, compared round by round. */
function ratio(own: readonly BrokerRound[], other: readonly BrokerRound[] = []): number {
  return median(own.flatMap((round, index) => {
    const beside = other[index];
    return beside === undefined ? [] : [speedOf(round) / speedOf(beside)];
  }));
}

function show(value: number, digits: number): string {
  return Number.isNaN(value) ? "–" : rounded(value, digits).toFixed(digits);
}
