/**
 * Writes the results of a benchmark: all data to `bench/results/NAME.json`, and a report to `NAME.md` beside it.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { programOf, ROOT, type Runtime } from "../../test/support/runtimes.ts";

/** When, where and on which commit a benchmark ran. */
export interface Provenance {
  /** The short commit hash, followed by `+` if the library has uncommitted changes. */
  readonly commit: string;
  /** The date and time of the run (ISO 8601, UTC). */
  readonly date: string;
  readonly machine: string;
  readonly versions: Readonly<Record<Runtime, string>>;
}

export function provenance(): Provenance {
  const commit = output("git", ["rev-parse", "--short", "HEAD"]);
  const changed = output("git", ["status", "--porcelain", "mod.ts", "src", "transports"]) !== "";
  const processors = cpus();
  return {
    commit: changed ? `${commit}+` : commit,
    date: new Date().toISOString(),
    machine: `${processors.length} × ${processors[0]?.model ?? "unknown processor"}`,
    versions: {
      bun: output(programOf("bun"), ["--version"]),
      deno: output(programOf("deno"), ["eval", "console.log(Deno.version.deno)"]),
      node: output(programOf("node"), ["--version"]).replace(/^v/, ""),
    },
  };
}

/** Describes a run in one line: the versions of `runtimes`, the commit, the date and the machine. */
export function ranOn({ commit, date, machine, versions }: Provenance, runtimes: readonly Runtime[]): string {
  const on = [...new Set(runtimes)].map((runtime) => `${runtime} ${versions[runtime]}`).join(", ");
  return `${on}; ${commit}, ${date.slice(0, 16)}Z, ${machine}`;
}

function output(command: string, args: readonly string[]): string {
  return (spawnSync(command, args, { cwd: ROOT, encoding: "utf8" }).stdout ?? "").trim();
}

/** Returns the results of earlier runs, or undefined if there are none. */
export function readResults(name: string): unknown {
  const path = `${ROOT}/bench/results/${name}.json`;
  return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;
}

export function writeResults(name: string, results: unknown): void {
  mkdirSync(`${ROOT}/bench/results`, { recursive: true });
  writeFileSync(`${ROOT}/bench/results/${name}.json`, `${JSON.stringify(results, null, 2)}\n`);
}

/** Writes the report of the benchmark `name`. `npm run check` fails while the README quotes other figures. */
export function writeSection(name: string, markdown: string): void {
  mkdirSync(`${ROOT}/bench/results`, { recursive: true });
  writeFileSync(`${ROOT}/bench/results/${name}.md`, `${markdown}\n`);
}
