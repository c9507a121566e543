import { isPermitted } from "./runtime.ts";

interface RuntimeGlobals {
  readonly process?: {
    readonly memoryUsage?: { rss(): number };
    constrainedMemory?(): number;
    getBuiltinModule?(name: "node:os"): { totalmem(): number } | undefined;
  };
}

/**
 * The memory size to assume if the runtime does not report one, for example in Deno without
 * `--allow-sys`.
 */
const ASSUMED_BYTES = 1_073_741_824;

/** Returns the memory available to this process: the machine's total, or the container's limit. */
export function memoryBytes(): number {
  if (!isPermitted({ name: "sys", kind: "systemMemoryInfo" })) return ASSUMED_BYTES;
  const { process: node } = globalThis as RuntimeGlobals;
  const totalBytes = node?.getBuiltinModule?.("node:os")?.totalmem();
  if (totalBytes === undefined) return ASSUMED_BYTES;
  return Math.min(totalBytes, node?.constrainedMemory?.() || Infinity);
}

/** Returns the memory that this process uses (RSS), or Infinity if it cannot be measured. */
export function usedMemoryBytes(): number {
  try {
    return (globalThis as RuntimeGlobals).process?.memoryUsage?.rss() ?? Infinity;
  } catch {
    // `rss()` throws if the process has run out of file descriptors.
    return Infinity;
  }
}
