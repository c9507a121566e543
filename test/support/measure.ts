import { appendFileSync } from "node:fs";
import process from "node:process";
import { full } from "./scale.ts";

/** Measured values. Names include the unit (`p99Ms`, `heapBytes`). `seed` is the seed of a random test. */
export type Figures = Readonly<Record<string, number | string | boolean>>;

function runtimeName(): "bun" | "deno" | "node" {
  if (process.versions["bun"] !== undefined) return "bun";
  return "Deno" in globalThis ? "deno" : "node";
}

/**
 * Reports figures to `npm run verify`, which writes them to `bench/results/verify`. Does nothing in `npm
 * test`.
 */
export function report(name: string, figures: Figures): void {
  const file = process.env["FLOTILLA_REPORT"];
  if (file) appendFileSync(file, JSON.stringify({ name, runtime: runtimeName(), figures }) + "\n");
}

/**
 * Returns the first seed of a random test. `npm test` uses `fixed`, so that results are reproducible. `npm
 * run verify` uses a new seed and records it. Set FLOTILLA_SEED to repeat a failed run.
 */
export function firstSeed(fixed: number): number {
  return Number(process.env["FLOTILLA_SEED"] ?? (full ? Date.now() % 1_000_000_000 : fixed));
}
