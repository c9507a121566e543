/** Summarizes the results as a table, and compares them with the performance targets. */
import type { Runtime } from "../../test/support/runtimes.ts";
import { markdownTable, medianOf, met, rounded } from "../support/numbers.ts";
import type { Provenance } from "../support/results.ts";
import type { Joins, Memory, Plan } from "./trial.ts";

export interface Measured {
  readonly memory: Memory;
  readonly joins: readonly Joins[];
}

export interface RuntimeResult extends Provenance {
  readonly runtime: Runtime;
  readonly plan: Plan;
  /** The machine's load average (1 minute) before the benchmark started. */
  readonly loadBefore: number;
  readonly plain: Measured;
  readonly presence: Measured;
}

/** The target for how many bytes of memory a node uses for each remote channel member. */
const MEMBERSHIP_BYTES_AIM = 300;
/** The target for joins per second. A join counts once it has been replicated to all nodes. */
const PER_SECOND_AIM = 50_000;

export function table(results: readonly RuntimeResult[]): string {
  const rows = results.flatMap((result) =>
    (["plain", "presence"] as const).map((kind) => {
      const { memory, joins } = result[kind];
      return [
        result.runtime,
        kind,
        `${Math.round(memory.remoteBytesPerChannel)}`,
        kind === "plain" ? "0" : `${Math.round(memberBytes(result))}`,
        `${Math.round(memory.ownBytes)}`,
        `${Math.round(medianOf(joins, ({ perSecond }) => perSecond) / 100) * 100}`,
        rounded(medianOf(joins, ({ cpuUs }) => cpuUs), 1).toFixed(1),
      ];
    })
  );
  const head = [
    "runtime",
    "channels",
    "remote bytes per channel",
    "of these, per member",
    "own bytes per member",
    "joins/s",
    "µs per join",
  ];
  return markdownTable(head, rows, 2);
}

export function aims(results: readonly RuntimeResult[]): string[] {
  return results.flatMap((result) => {
    const { runtime, plan } = result;
    return (["plain", "presence"] as const).flatMap((kind) => {
      const { memory, joins } = result[kind];
      const bytes = memory.remoteBytesPerChannel / plan.membersPerChannel;
      const perSecond = medianOf(joins, (each) => each.perSecond);
      const speed = `${Math.round(perSecond / 100) * 100} joins/s`;
      return [
        `${runtime}, ${kind}: ${
          Math.round(bytes)
        } bytes for a membership on a node without members, aim at most ` +
        `${MEMBERSHIP_BYTES_AIM}: ${met(bytes <= MEMBERSHIP_BYTES_AIM)}`,
        `${runtime}, ${kind}: ${speed}, aim at least ${PER_SECOND_AIM}: ${met(perSecond >= PER_SECOND_AIM)}`,
      ];
    });
  });
}

/** Returns a node's memory overhead for presence, in bytes per remote member. */
function memberBytes({ plan, plain, presence }: RuntimeResult): number {
  const added = presence.memory.remoteBytesPerChannel - plain.memory.remoteBytesPerChannel;
  return added / plan.membersPerChannel;
}
