import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Erased } from "../../mod.ts";
import { startRedis } from "../../test/support/redis.ts";
import type { Runtime } from "../../test/support/runtimes.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import { type LogNode, LogNodes } from "../support/log_nodes.ts";
import { SECRET, type Traffic } from "./commands.ts";

const PHASE_MS_MAX = 1_800_000;
const SEARCH_PAUSE_MS = 5_000;

export interface Phase {
  readonly phase: string;
  readonly ms: number;
  /** For each node. */
  readonly growthBytes: readonly number[];
  readonly heapBytes: readonly number[];
  readonly traffic?: Traffic | undefined;
}

export interface Trial {
  readonly rooms: number;
  readonly phases: readonly Phase[];
  readonly erasure: Erased & { readonly callMs: number; readonly goneMs: number };
}

/** Moves histories from the embedded store into Redis and back, and erases a user. Throws if anything is missing. */
export async function trial(rooms: number, runtimes: readonly Runtime[]): Promise<Trial> {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-bench-backup-")), file = join(folder, "backup");
  using _removal = { [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
  const phases: Phase[] = [];
  let digest: unknown;
  const start = (store?: string): Promise<LogNodes> => LogNodes.start({ runtimes, storage: "disk", store });
  const callerIn = ({ nodes }: LogNodes): LogNode => nodes[0] as LogNode;
  const measure = async (phase: string, cluster: LogNodes, command: "backup" | "restore"): Promise<void> => {
    const caller = callerIn(cluster), writer = command === "backup" ? cluster.nodes.at(-1) : undefined;
    const heaps = async (): Promise<number[]> =>
      (await cluster.askAll<LiveMemory>("liveMemory")).map(({ heapBytes }) => heapBytes);
    const before = await heaps();
    await cluster.askAll("beginPeak");
    await writer?.ask("beginTraffic", rooms);
    const since = performance.now();
    await caller.ask(command, file, PHASE_MS_MAX);
    const ms = performance.now() - since, traffic = await writer?.ask("endTraffic") as Traffic | undefined;
    const growthBytes = await cluster.askAll<number>("endPeak");
    const heapBytes = (await heaps()).map((bytes, at) => bytes - (before[at] as number));
    phases.push({ phase, ms, traffic, growthBytes, heapBytes });
    console.log(rooms, JSON.stringify(phases.at(-1)));
    if (command === "backup") digest ??= await caller.ask("digest", rooms, PHASE_MS_MAX);
    else if (await caller.ask("digest", rooms, PHASE_MS_MAX) !== digest) {
      throw new Error(`${phase}: the histories differ`);
    }
  };
  {
    await using first = await start();
    await callerIn(first).ask("fillRooms", rooms, PHASE_MS_MAX);
    // Memory that the runtimes have kept from writing would hide the growth.
    await first.restart();
    await measure("backup of the embedded store", first, "backup");
  }
  {
    await using redis = await startRedis();
    await using second = await start(redis.url);
    await measure("restore into Redis", second, "restore");
    await second.restart();
    await measure("backup of Redis", second, "backup");
  }
  await using third = await start();
  await measure("restore into the embedded store", third, "restore");
  return { rooms, phases, erasure: await erase(third, callerIn(third)) };
}

async function erase({ nodes }: LogNodes, caller: LogNode): Promise<Trial["erasure"]> {
  const isFound = (): boolean =>
    spawnSync("grep", ["-rqF", SECRET, ...nodes.map(({ dataDir }) => dataDir as string)]).status === 0;
  if (!isFound()) throw new Error("the text to erase is in no file");
  const calledAt = performance.now(),
    erased = await caller.ask("erase", null, PHASE_MS_MAX) as Erased,
    since = performance.now();
  for (; isFound(); await sleep(SEARCH_PAUSE_MS)) {
    if (performance.now() - since > erased.withinMs) {
      throw new Error("the erased text has outlasted its time");
    }
  }
  return { ...erased, callMs: since - calledAt, goneMs: performance.now() - since };
}
