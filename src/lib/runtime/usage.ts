/** What this process uses, as far as its runtime tells. */
import { usedMemoryBytes } from "./memory.ts";

interface RuntimeGlobals {
  readonly Deno?: { readonly version: { readonly deno: string } };
  readonly Bun?: { readonly version: string };
  readonly process?: {
    readonly versions?: { readonly node?: string };
    cpuUsage?(): { user: number; system: number };
  };
}

export interface Usage {
  /** For example `Bun 1.4.5`. */
  readonly runtime: string;
  readonly cpuSeconds: number | null;
  readonly residentBytes: number | null;
}

export function usage(): Usage {
  const { Deno: deno, Bun: bun, process: node } = globalThis as RuntimeGlobals, bytes = usedMemoryBytes();
  const runtime = deno
    ? `Deno ${deno.version.deno}`
    : bun
    ? `Bun ${bun.version}`
    : `Node ${node?.versions?.node ?? "?"}`;
  let cpuSeconds: number | null = null;
  try {
    const used = node?.cpuUsage?.();
    if (used !== undefined) cpuSeconds = (used.user + used.system) / 1e6;
  } catch {
    // Cloudflare Workers have the function, and it throws.
  }
  return { runtime, cpuSeconds, residentBytes: Number.isFinite(bytes) ? bytes : null };
}
