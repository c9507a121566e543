/** Asks about the other programs in a benchmark, such as `redis-server`. */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import type { ServerProcess } from "../../test/support/server_process.ts";

/** The unit of the times in /proc/PID/stat. */
const TICK_MS = 10;
/** The names of the threads in which Node, Deno and Bun compile. */
const COMPILER = /V8|JIT/;

/** Returns the version of a program, or undefined if it is not installed. */
export function versionOf(program: string): string | undefined {
  const { error, stdout } = spawnSync(program, ["--version"], { encoding: "utf8" });
  return error === undefined ? /\d+(\.\d+)+/.exec(stdout)?.[0] ?? "unknown" : undefined;
}

/** Returns the processor time of a server in milliseconds, or NaN on a system without /proc. */
export function cpuMsOf({ pid }: ServerProcess): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const [userTicks, systemTicks] = stat.slice(stat.lastIndexOf(") ") + 2).split(" ").slice(11);
    return (Number(userTicks) + Number(systemTicks)) * TICK_MS;
  } catch {
    return NaN;
  }
}

/** Returns a clock for the processor time of processes, in µs, without the threads that compile. Needs Linux. */
export function busyClockOf(pids: readonly number[]): () => number {
  // A thread that has ended keeps its last time.
  const nsByThread = new Map<string, number>();
  return () => {
    for (
      const thread of pids.flatMap((pid) =>
        readdirSync(`/proc/${pid}/task`).map((id) => `/proc/${pid}/task/${id}`)
      )
    ) {
      try {
        if (COMPILER.test(readFileSync(`${thread}/comm`, "utf8"))) continue;
        nsByThread.set(thread, parseInt(readFileSync(`${thread}/schedstat`, "utf8")));
      } catch {
        // The thread has just ended.
      }
    }
    return nsByThread.values().reduce((sum, ns) => sum + ns, 0) / 1_000;
  };
}
