/** Summarizes the results as tables. */
import { markdownTable, medianOf, medianRatio, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Contender, Delivery } from "./contract.ts";
import type { Reception } from "./process.ts";
import type { Growth, Round } from "./trial.ts";

/**
 * A row of the result tables. It shows either the baseline (`relay`) or one configuration of this library: a
 * kind of delivery, with or without encryption.
 */
export interface Line {
  readonly name: string;
  readonly contender: Contender;
  readonly delivery: Delivery;
}

export const LINES: readonly Line[] = [
  { name: "chunks", contender: "flotilla", delivery: "chunks" },
  { name: "framed", contender: "flotilla", delivery: "framed" },
  { name: "message", contender: "flotilla", delivery: "message" },
  { name: "chunks sealed", contender: "sealed", delivery: "chunks" },
  { name: "relay", contender: "relay", delivery: "chunks" },
];

/** A scenario in which memory usage is measured. */
export interface MemoryCase {
  readonly name: string;
  readonly delivery: Delivery;
  /** The length of each stream, as a fraction of the option `--bytes`. */
  readonly share: number;
  readonly streams: number;
  /** The client's maximum read rate. 0: unlimited. */
  readonly bytesPerSecond: number;
  readonly stopAfterMs: number;
}

const FAST = { share: 1, streams: 1, bytesPerSecond: 0, stopAfterMs: 0 } as const;
const SLOW = { share: 1, streams: 1, bytesPerSecond: 5_000_000, stopAfterMs: 15_000 } as const;
export const MEMORY_CASES: readonly MemoryCase[] = [
  { name: "chunks, fast", delivery: "chunks", ...FAST },
  { name: "framed, fast", delivery: "framed", ...FAST },
  { name: "chunks, 5 MB/s", delivery: "chunks", ...SLOW },
  { name: "framed, 5 MB/s", delivery: "framed", ...SLOW },
  { name: "chunks, 100 streams", delivery: "chunks", ...FAST, share: 1 / 100, streams: 100 },
];

/**
 * The results for one pair of runtimes. All benchmark cases run round 1, then all run round 2, and so on.
 * Rounds with the same number therefore run under similar load and can be compared.
 */
export interface PairResult extends Provenance {
  /** The runtimes of the sending node and the clients' node: `node > bun`, or just `bun` if both use Bun. */
  readonly pair: string;
  readonly bytes: number;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  readonly rounds: Readonly<Record<string, readonly Round[]>>;
  readonly latencies: Readonly<Record<string, readonly Reception[]>>;
  /** Memory growth, keyed by case name. Empty if memory was not measured. */
  readonly growth: Readonly<Record<string, Readonly<Record<"flotilla" | "relay", readonly Growth[]>>>>;
}

const MIB = 1_048_576;
const speed = ({ mibPerSecond }: Round): number => mibPerSecond;

export function throughputTable(results: readonly PairResult[]): string {
  const rows = results.flatMap(({ pair, rounds }) =>
    Object.entries(rounds).map(([name, own]) => {
      const cpu = (role: keyof Round["cpuMs"]): string =>
        shown(medianOf(own, (round) => round.cpuMs[role]), 2);
      const share = medianRatio(own, rounds["relay"] ?? [], speed);
      const unsealed = name.endsWith("sealed") ? medianRatio(own, rounds["chunks"] ?? [], speed) : NaN;
      const speeds = [shown(medianOf(own, speed), 0), shown(share, 2), shown(unsealed, 2)];
      return [pair, name, ...speeds, cpu("source"), cpu("owner"), cpu("clients")];
    })
  );
  const head = [
    "source > owner",
    "delivery",
    "MiB/s",
    "× relay",
    "× unsealed",
    "source ms/MiB",
    "owner ms/MiB",
    "client ms/MiB",
  ];
  return markdownTable(head, rows, 2);
}

export function latencyTable(results: readonly PairResult[]): string {
  const rows = results.flatMap(({ pair, latencies }) =>
    Object.entries(latencies).map(([name, own]) => {
      const ms = (of: (reception: Reception) => number): string => shown(medianOf(own, of), 2);
      return [pair, name, ms(({ arrivalMsP50 }) => arrivalMsP50), ms(({ arrivalMsP99 }) => arrivalMsP99)];
    })
  );
  return markdownTable(["source > owner", "delivery", "p50 ms", "p99 ms"], rows, 2);
}

export function memoryTable(results: readonly PairResult[]): string {
  const rows = results.flatMap(({ pair, growth }) =>
    Object.entries(growth).map(([name, { flotilla, relay }]) => [
      pair,
      name,
      ...(["source", "owner"] as const).flatMap((role) => {
        const own = medianOf(flotilla, (each) => each[role]) / MIB;
        const other = medianOf(relay, (each) => each[role]) / MIB;
        return [shown(own, 0), shown(other, 0), shown(own - other, 0)];
      }),
    ])
  );
  const head = [
    "source > owner",
    "case",
    "source",
    "relay's",
    "difference",
    "owner",
    "relay's",
    "difference",
  ];
  return markdownTable(head, rows, 2);
}

function shown(value: number, digits: number): string {
  return Number.isNaN(value) ? "–" : rounded(value, digits).toFixed(digits);
}
