/**
 * `bun --hot` runs all modules again in the same process, this one included. Nothing stops the nodes of the
 * earlier run, so they would keep their clients, their nodeId and their `dataDir`. A restart of Vite does the same
 * to the application's modules.
 */
import type { ClusterManager } from "../node/manager.ts";

/** One run of the application's modules. */
interface Run {
  readonly clusters: ClusterManager[];
  /** Resolves when the nodes of all earlier runs have stopped. Undefined in the first run. */
  replaced?: Promise<unknown>;
}

const LATEST_RUN: unique symbol = Symbol.for("flotilla.latestRun");
const TO_REPLACE: unique symbol = Symbol.for("flotilla.toReplace");

interface RuntimeGlobals {
  readonly process?: { readonly execArgv?: readonly string[] };
  [LATEST_RUN]?: Run;
  [TO_REPLACE]?: ClusterManager | undefined;
}

const globals = globalThis as RuntimeGlobals;
const ownRun: Run = { clusters: [] };
const earlierIds: readonly string[] = globals[LATEST_RUN]?.clusters.map(({ nodeId }) => nodeId) ?? [];

/** Stops a node without keeping a developer waiting. A forced shutdown would not store the latest values. */
export function stopForReload(cluster: ClusterManager): Promise<unknown> {
  return cluster.shutdown({ deadlineMs: 1_000 });
}

/** Calls `load`. If that creates a node, it replaces `earlier`. A cached module creates none. */
export async function reloading<Module>(
  earlier: ClusterManager | undefined,
  load: () => Module | Promise<Module>,
): Promise<Module> {
  globals[TO_REPLACE] = earlier;
  try {
    return await load();
  } finally {
    globals[TO_REPLACE] = undefined;
  }
}

/** After a reload, returns the id of the node that the next one replaces. That node still holds its file. */
export function nodeIdBeforeReload(): string | undefined {
  return globals[TO_REPLACE]?.nodeId ?? earlierIds[ownRun.clusters.length];
}

/**
 * After a reload, shuts down the nodes of the earlier run, so that their clients reconnect, and makes
 * `cluster.start()` wait for that. Must be called for each new node. An application that keeps its node in
 * `globalThis` creates no new one, so that node keeps running.
 */
export function replaceAfterReload(cluster: ClusterManager): void {
  const toReplace = globals[TO_REPLACE];
  globals[TO_REPLACE] = undefined;
  if (toReplace !== undefined) return startAfter(stopForReload(toReplace), cluster);
  if (!("Bun" in globalThis) || globals.process?.execArgv?.includes("--hot") !== true) return;
  const latest = globals[LATEST_RUN] ?? ownRun;
  globals[LATEST_RUN] = ownRun;
  if (latest !== ownRun) {
    const stopped = latest.clusters.splice(0).map((earlier) => earlier.shutdown({ force: true }));
    ownRun.replaced = Promise.allSettled([latest.replaced, ...stopped]);
  }
  ownRun.clusters.push(cluster);
  if (ownRun.replaced !== undefined) startAfter(ownRun.replaced, cluster);
}

function startAfter(replaced: Promise<unknown>, cluster: ClusterManager): void {
  const start = cluster.start.bind(cluster);
  cluster.start = () => replaced.then(start);
}
