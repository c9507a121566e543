/**
 * `bun --hot` runs all modules again in the same process, this one included. Nothing stops the nodes of the
 * earlier run, so they would keep their clients, their nodeId and their `dataDir`.
 */
import type { ServedCluster } from "../gateway/serving.ts";

/** One run of the application's modules. */
interface Run {
  readonly clusters: ServedCluster[];
  /** Resolves when the nodes of all earlier runs have stopped. Undefined in the first run. */
  replaced?: Promise<unknown>;
}

const LATEST_RUN: unique symbol = Symbol.for("flotilla.latestRun");

interface RuntimeGlobals {
  readonly process?: { readonly execArgv?: readonly string[] };
  [LATEST_RUN]?: Run;
}

const globals = globalThis as RuntimeGlobals;
const ownRun: Run = { clusters: [] };
const earlierIds: readonly string[] = globals[LATEST_RUN]?.clusters.map(({ nodeId }) => nodeId) ?? [];

/** Under `bun --hot`, returns the id of the node that the next one replaces. That node still holds its file. */
export function nodeIdBeforeReload(): string | undefined {
  return earlierIds[ownRun.clusters.length];
}

/**
 * Under `bun --hot`, shuts down the nodes of the earlier run, so that their clients reconnect, and makes
 * `cluster.start()` wait for that. Must be called for each new node. An application that keeps its node in
 * `globalThis` creates no new one, so that node keeps running.
 */
export function replaceAfterReload(cluster: ServedCluster): void {
  if (!("Bun" in globalThis) || globals.process?.execArgv?.includes("--hot") !== true) return;
  const latest = globals[LATEST_RUN] ?? ownRun;
  globals[LATEST_RUN] = ownRun;
  if (latest !== ownRun) {
    const stopped = latest.clusters.splice(0).map((earlier) => earlier.shutdown({ force: true }));
    ownRun.replaced = Promise.allSettled([latest.replaced, ...stopped]);
  }
  ownRun.clusters.push(cluster);
  const { replaced } = ownRun, start = cluster.start.bind(cluster);
  if (replaced !== undefined) cluster.start = () => replaced.then(start);
}
