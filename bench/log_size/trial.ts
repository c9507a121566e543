/** Measures the memory of three nodes, one of each runtime: with one long log, and with many small ones. */
import { rmSync } from "node:fs";
import { ROOT, type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { until } from "../../test/support/until.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import type { Fill } from "../support/log_loads.ts";
import type { Standing } from "../support/log_node.ts";
import { clientUrlOf, diskBytesOf, type LogNode, LogNodes, type Storage } from "../support/log_nodes.ts";
import { startOn } from "../support/start.ts";

export const LONG_ENTRY_BYTES = 1_000;
export const SMALL_ENTRY_BYTES = 100;
const READER = `${ROOT}/bench/log_size/reader.ts`;
const NAME = "long";
/** How many entries one command writes or reads, so that it ends in time. */
const PORTION = 20_000;
const WARM_UP_ENTRIES = 20_000;
const COPY_MS_MAX = 180_000;

/** What one node did with the long log. */
export interface Phase {
  readonly phase: "write" | "read" | "copy";
  readonly runtime: Runtime;
  /** The peak of the node's resident memory, above what it had before. */
  readonly growthBytes: number;
  /** The node's whole heap afterwards, without garbage. */
  readonly heapBytes: number;
  readonly ms: number;
}

/** The bytes that each small log costs on one node, beyond its data. */
export interface SmallLogs {
  readonly storage: Storage;
  readonly runtime: Runtime;
  readonly heapBytes: number;
  readonly residentBytes: number;
  readonly diskBytes: number;
}

/** Yields each measurement when it is made. */
export async function* longLog(entries: number, profiles: string | undefined): AsyncGenerator<Phase> {
  await using cluster = await LogNodes.start({ runtimes: RUNTIMES, storage: "disk", profiles });
  await cluster.askAll("beginPeak");
  const ms = await inPortions(entries, (from, to) => {
    const fill: Fill = { name: NAME, isOneLog: true, from, to, bytes: LONG_ENTRY_BYTES };
    return (cluster.nodes[from / PORTION % cluster.nodes.length] as LogNode).ask("fill", fill);
  });
  await cluster.askAll("entries", NAME);
  for (const node of cluster.nodes) yield await phaseOf("write", node, ms);
  // New processes have nothing of the log in memory, and no free memory that is left from writing it.
  await cluster.restart();
  for (const node of cluster.nodes) {
    await node.ask("beginPeak");
    await using reader = await startOn({ runtime: "bun", file: READER, args: [clientUrlOf(node), NAME] });
    yield await phaseOf("read", node, await inPortions(entries, (_, to) => reader.ask("read", to)));
  }
  for (const runtime of RUNTIMES) yield await copy(cluster, runtime, entries);
}

async function copy(cluster: LogNodes, runtime: Runtime, entries: number): Promise<Phase> {
  const began = performance.now();
  await using held = new AsyncDisposableStack();
  const node = await cluster.join(runtime);
  held.defer(() => rmSync(node.dataDir as string, { recursive: true }));
  held.use(node);
  await until("a new node to copy the log", async () => {
    const { role, leaderId } = await node.ask("standing") as Standing;
    return role !== null && leaderId !== null && diskBytesOf(node) >= entries * LONG_ENTRY_BYTES;
  }, COPY_MS_MAX);
  const copied = await node.ask("entries", NAME);
  if (copied !== entries) throw new Error(`the new node has ${copied} of ${entries} entries`);
  const phase = await phaseOf("copy", node, performance.now() - began);
  await node.ask("leave");
  return phase;
}

export async function smallLogs(logs: number, storage: Storage): Promise<SmallLogs[]> {
  await using cluster = await LogNodes.start({ runtimes: RUNTIMES, storage });
  const { nodes } = cluster;
  const fill = async (name: string, isOneLog: boolean, count: number): Promise<void> => {
    await inPortions(count, (from, to) => {
      const fill: Fill = { name, isOneLog, from, to, bytes: SMALL_ENTRY_BYTES };
      return (nodes[from / PORTION % nodes.length] as LogNode).ask("fill", fill);
    });
    await cluster.askAll("entries", name);
  };
  await fill("warm-up", true, WARM_UP_ENTRIES * nodes.length);
  const before = await cluster.askAll<LiveMemory>("liveMemory"), diskBefore = nodes.map(diskBytesOf);
  await fill("answers", false, logs);
  const after = await cluster.askAll<LiveMemory>("liveMemory");
  const [inMemory, onDisk] = storage === "memory" ? [SMALL_ENTRY_BYTES, 0] : [0, SMALL_ENTRY_BYTES];
  return nodes.map((node, index) => {
    const each = (field: keyof LiveMemory): number =>
      ((after[index] as LiveMemory)[field] - (before[index] as LiveMemory)[field]) / logs - inMemory;
    return {
      storage,
      runtime: node.runtime,
      heapBytes: each("heapBytes"),
      residentBytes: each("residentBytes"),
      diskBytes: (diskBytesOf(node) - (diskBefore[index] as number)) / logs - onDisk,
    };
  });
}

async function phaseOf(phase: Phase["phase"], node: LogNode, ms: number): Promise<Phase> {
  const growthBytes = await node.ask("endPeak") as number;
  const { heapBytes } = await node.ask("liveMemory") as LiveMemory;
  return { phase, runtime: node.runtime, growthBytes, heapBytes, ms };
}

/** Returns how long all portions took, in ms. */
async function inPortions(
  count: number,
  run: (from: number, to: number) => Promise<unknown>,
): Promise<number> {
  const began = performance.now();
  for (let from = 0; from < count; from += PORTION) await run(from, Math.min(from + PORTION, count));
  return performance.now() - began;
}
