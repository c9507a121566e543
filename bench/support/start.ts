/** Starts the processes of a benchmark. */
import { mkdirSync, readdirSync } from "node:fs";
import process from "node:process";
import { commandFor, type Runtime } from "../../test/support/runtimes.ts";
import { describeProfile } from "./cpu_profile.ts";
import { startWorker, type Worker } from "./worker.ts";

/**
 * Raises the limit of open files to the highest allowed value. The default is often 1,024, which is too low
 * for thousands of connections.
 */
const WITH_FILES = 'ulimit -n "$(ulimit -Hn)"; exec "$0" "$@"';

export interface StartOptions {
  readonly runtime: Runtime;
  readonly file: string;
  readonly args: readonly string[];
  /** If set, the process writes a CPU profile to `folder`, as `name.cpuprofile`, when it ends. */
  readonly profile?: { readonly folder: string; readonly name: string } | undefined;
  /** Whether V8 collects garbage without its helper threads, which `busyClockOf()` does not count. */
  readonly collectsAlone?: boolean;
}

/**
 * Starts `file` as a worker process (see worker.ts). Enables manual garbage collection and raises the limit
 * on open files.
 */
export async function startOn(
  { runtime, file, args, profile, collectsAlone }: StartOptions,
): Promise<Worker> {
  const [command, before] = commandFor(runtime, file, args);
  const profiling = profile === undefined
    ? []
    : ["--cpu-prof", `--cpu-prof-dir=${profile.folder}`, `--cpu-prof-name=${profile.name}.cpuprofile`];
  // `liveMemory()` collects garbage. Bun needs no flag for that.
  const v8Flags = ["--expose-gc", ...collectsAlone ? ["--single-threaded-gc"] : []];
  const flags = { bun: [], deno: [`--v8-flags=${v8Flags.join()}`], node: v8Flags }[runtime];
  // The flags must follow the runtime's subcommand (`run`) and precede the file.
  before.splice(before.indexOf(file), 0, ...flags, ...profiling);
  return await startWorker("sh", ["-c", WITH_FILES, command, ...before]);
}

/** Waits for servers that start at the same time. If one of them fails, `held` still gets the others. */
export async function startTogether<Server extends AsyncDisposable>(
  held: AsyncDisposableStack,
  starts: readonly Promise<Server>[],
): Promise<Server[]> {
  await Promise.allSettled(starts.map(async (start) => held.use(await start)));
  return await Promise.all(starts);
}

export function makeFolder(folder: string): void {
  mkdirSync(folder, { recursive: true });
}

/** Prints a summary of each profile in `folder` whose name starts with `prefix`. */
export function printProfiles(folder: string, prefix: string): void {
  for (const file of readdirSync(folder).filter((each) => each.startsWith(prefix)).sort()) {
    process.stdout.write(`\n${describeProfile(`${folder}/${file}`)}\n`);
  }
}
