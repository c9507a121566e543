/**
 * Keeps the garbage of bulk transfers small on Bun. Left alone, its collector lets the heap grow to about five times
 * the live objects, so a transfer would cost more memory the more logs and clients a node has. Node and Deno have no
 * such call without a flag.
 */

/** The part of `bun:jsc` that collects garbage. Each call returns the size of the heap afterwards, in bytes. */
interface Collector {
  edenGC?(): number;
  fullGC?(): number;
}

interface BuiltInModules {
  readonly process?: { getBuiltinModule?(name: string): Collector | undefined };
}

/** Young objects are collected after so many transferred bytes. That takes a few milliseconds. */
const STEP_BYTES = 4 * 1_048_576;
/** What is in flight survives such a collection. All objects are collected when the survivors have this size. */
const SURVIVOR_BYTES_MAX = 12 * 1_048_576;
/** A full collection blocks the node for about 1 ms per MB. A larger heap is left to Bun, which does not block. */
const HEAP_BYTES_MAX = 128 * 1_048_576;

let transferredBytes = 0;
/** The smallest size of the heap since the last full collection. */
let liveBytes = Infinity;

/** Notes that a bulk transfer is done with `bytes` bytes, and now and then collects the garbage. */
export function collectAfter(bytes: number): void {
  transferredBytes += bytes;
  if (transferredBytes < STEP_BYTES || !("Bun" in globalThis)) return;
  transferredBytes = 0;
  const collector = (globalThis as BuiltInModules).process?.getBuiltinModule?.("bun:jsc");
  if (collector?.edenGC === undefined || collector.fullGC === undefined) return;
  const heapBytes = collector.edenGC();
  liveBytes = Math.min(liveBytes, heapBytes);
  if (heapBytes - liveBytes > SURVIVOR_BYTES_MAX && heapBytes <= HEAP_BYTES_MAX) {
    liveBytes = collector.fullGC();
  }
}
