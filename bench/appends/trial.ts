/** Lets the same writers append to three nodes and to Redis, in turns. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import type { Timed } from "../support/log_loads.ts";
import { LogNodes, type Storage } from "../support/log_nodes.ts";
import { percentile } from "../support/numbers.ts";
import { cpuMsOf } from "../support/programs.ts";
import { startOn, startTogether } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";

export const WRITERS = 64;
export const ENTRY_BYTES = 100;
const FILE = `${ROOT}/bench/appends/redis_writers.ts`;
const WARM_UP_MS = 5_000;
const ROUND_MS = 1_000;

/** `spread`: the writers are divided among three processes. `single`: all are in one, which is a follower. */
export type Placement = "spread" | "single";

export interface Round {
  readonly perSecond: number;
  /** The processor time of all processes per append, including the writers and Redis, in microseconds. */
  readonly cpuUs: number;
}

export interface Latency {
  readonly p50: number;
  readonly p99: number;
}

export interface Result {
  readonly runtime: Runtime;
  readonly storage: Storage;
  /** Rounds with the same index are comparable. */
  readonly rounds: Record<Placement, Record<"flotilla" | "redis", Round[]>>;
  /** How long `state.set()` takes on a follower, in ms: idle, and beside the spread writers. */
  readonly stateMs: Record<"idle" | "busy", Latency>;
}

export async function runTrial(
  runtime: Runtime,
  storage: Storage,
  roundsWanted: number,
  profiles: string | undefined,
): Promise<Result> {
  await using held = new AsyncDisposableStack();
  const cluster = held.use(
    await LogNodes.start({ runtimes: [runtime, runtime, runtime], storage, profiles }),
  );
  const folder = mkdtempSync(join(tmpdir(), "flotilla-bench-appends-"));
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  const durable = ["--dir", folder, "--appendonly", "yes", "--appendfsync", "always"];
  const redis = held.use(await startRedis(undefined, storage === "disk" ? durable : []));
  const clients = await startTogether(
    held,
    cluster.nodes.map(() => startOn({ runtime, file: FILE, args: [redis.url] })),
  );
  const followers = await cluster.followers();
  const nodes = [...followers, ...cluster.nodes.filter((node) => !followers.includes(node))];
  await run(nodes, "spread", WARM_UP_MS, true);
  await run(clients, "spread", WARM_UP_MS);
  const rounds: Result["rounds"] = {
    spread: { flotilla: [], redis: [] },
    single: { flotilla: [], redis: [] },
  };
  const busyMs: number[] = [];
  for (let number = 0; number < roundsWanted; number++) {
    for (const placement of ["spread", "single"] as const) {
      const { stateMs, ...round } = await run(nodes, placement, ROUND_MS, placement === "spread");
      busyMs.push(...stateMs);
      rounds[placement].flotilla.push(round);
      const { perSecond, cpuUs } = await run(
        clients,
        placement,
        ROUND_MS,
        false,
        () => cpuMsOf(redis.server),
      );
      rounds[placement].redis.push({ perSecond, cpuUs });
    }
  }
  const idle = { names: [], bytes: 0, ms: ROUND_MS, setsState: true };
  const { stateMs: idleMs } = await nodes[0]?.ask("append", idle) as { stateMs: number[] };
  return { runtime, storage, rounds, stateMs: { idle: latencyOf(idleMs), busy: latencyOf(busyMs) } };
}

/** With `setsState`, the first worker also writes to the shared state. */
async function run(
  workers: readonly Worker[],
  placement: Placement,
  ms: number,
  setsState = false,
  otherCpuMs: () => number = () => 0,
): Promise<Round & { readonly stateMs: readonly number[] }> {
  const cpuMs = async (): Promise<number> =>
    (await Promise.all(workers.map((worker) => worker.ask("cpuMs") as Promise<number>)))
      .reduce((sum, each) => sum + each, otherCpuMs());
  const writing = placement === "spread" ? workers : workers.slice(0, 1), before = await cpuMs();
  const all = Array.from({ length: WRITERS }, (_, number) => `writer/${number}`);
  const results = await Promise.all(writing.map((worker, index) => {
    const names = all.filter((_, number) => number % writing.length === index);
    return worker.ask("append", { names, bytes: ENTRY_BYTES, ms, setsState: setsState && index === 0 });
  })) as (Timed & { readonly stateMs?: number[] })[];
  const sumOf = (field: keyof Timed): number => results.reduce((sum, each) => sum + each[field], 0);
  const cpuUs = (await cpuMs() - before) * 1_000 / sumOf("appends");
  return { perSecond: sumOf("perSecond"), cpuUs, stateMs: results[0]?.stateMs ?? [] };
}

function latencyOf(ms: readonly number[]): Latency {
  return { p50: percentile(ms, 0.5), p99: percentile(ms, 0.99) };
}
