/**
 * Child processes for tests: collects their output, waits for lines in it, and kills them when the tests end.
 * For `*.mixed.test.ts` files.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import process from "node:process";
import { WAIT_MS } from "./patience.mjs";

/** The maximum number of output characters kept per child. The oldest are dropped first. */
const OUTPUT_CHARS_MAX = 256_000;

/**
 * Each running child has a file in this folder, named after its pid. If the test runner kills this process, it
 * reads the folder and kills the children, too.
 */
const GROUPS_FOLDER = process.env.FLOTILLA_TEST_GROUPS;

/** For each running child, the function that kills it. */
const running = new Set<() => void>();
process.on("exit", () => running.forEach((kill) => kill()));

/** The result of a child process that has exited. */
export interface Ended {
  /** The exit code, or null when a signal ended the process. */
  readonly code: number | null;
  readonly signal: string | null;
  /** The output of stdout and stderr, in the order of arrival. */
  readonly output: string;
}

export interface Child extends AsyncDisposable {
  readonly pid: number;
  /** The output of stdout and stderr so far, in the order of arrival. */
  readonly output: string;
  /**
   * Waits until the output matches `pattern`, and resolves with the match. Rejects when the child ends before
   * that, or after `timeoutMs`.
   */
  waitFor(pattern: RegExp, timeoutMs?: number): Promise<RegExpMatchArray>;
  /** Resolves when the child has ended. Rejects after `timeoutMs`, without killing it. */
  ended(timeoutMs?: number): Promise<Ended>;
  /** Sends a signal to the child, but not to the processes it has started. */
  signal(name: "SIGINT" | "SIGTERM" | "SIGKILL" | "SIGSTOP" | "SIGCONT"): void;
  /** Kills the child and all processes that it has started. Resolves when the child has ended. */
  kill(): Promise<void>;
}

export interface ChildOptions {
  readonly cwd?: string;
  /** The child gets the environment of this process with these changes. Undefined removes a variable. */
  readonly env?: Readonly<Record<string, string | undefined>>;
}

/** Starts a program in a new process group, without a terminal and without standard input. */
export function startChild(command: string, args: readonly string[], options: ChildOptions = {}): Child {
  const child: ChildProcess = spawn(command, args, {
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    env: { ...process.env, NO_COLOR: "1", ...options.env },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  const name = [command.split("/").at(-1), ...args].join(" ");
  const pid = child.pid ?? -1;
  const watchers = new Set<() => void>();
  const wake = (): void => [...watchers].forEach((watcher) => watcher());
  let output = "";
  let ended: Ended | undefined;
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding("utf8");
    stream?.on("data", (text: string) => {
      output = (output + text).slice(-OUTPUT_CHARS_MAX);
      wake();
    });
  }
  const killGroup = (): void => {
    if (pid <= 0) return;
    try {
      process.kill(-pid, "SIGKILL");
    } catch {
      // All processes of the group have already ended.
    }
  };
  // A test that times out cannot kill its child, so the child is also killed when this process exits.
  running.add(killGroup);
  const groupFile = GROUPS_FOLDER === undefined || pid <= 0 ? undefined : `${GROUPS_FOLDER}/${pid}`;
  if (groupFile !== undefined) writeFileSync(groupFile, "");
  const finish = (code: number | null, signal: string | null): void => {
    ended ??= { code, signal, output };
    running.delete(killGroup);
    if (groupFile !== undefined) rmSync(groupFile, { force: true });
    wake();
  };
  child.on("close", finish);
  child.on("error", (error) => {
    output += error.message;
    finish(null, null);
  });

  /**
   * Calls `look` now and whenever the child prints something or ends, until `look` returns a value. Resolves
   * with that value.
   */
  function until<Found>(what: string, timeoutMs: number, look: () => Found | undefined): Promise<Found> {
    return new Promise((resolve, reject) => {
      const settle = (act: () => void): void => {
        clearTimeout(timer);
        watchers.delete(watch);
        act();
      };
      const watch = (): void => {
        try {
          const found = look();
          if (found !== undefined) settle(() => resolve(found));
        } catch (thrown) {
          settle(() => reject(thrown instanceof Error ? thrown : new Error(String(thrown))));
        }
      };
      const timer = setTimeout(() => {
        settle(() => reject(new Error(`${name}: ${what} took longer than ${timeoutMs} ms:\n${output}`)));
      }, timeoutMs);
      watchers.add(watch);
      watch();
    });
  }

  const self: Child = {
    pid,
    get output() {
      return output;
    },
    waitFor: (pattern, timeoutMs = WAIT_MS) =>
      until(`waiting for ${pattern}`, timeoutMs, () => {
        const found = output.match(pattern);
        if (found !== null) return found;
        if (ended === undefined) return undefined;
        throw new Error(
          `${name}: ended with ${ended.code ?? ended.signal} before it printed ${pattern}:\n${output}`,
        );
      }),
    ended: (timeoutMs = WAIT_MS) => until("ending", timeoutMs, () => ended),
    signal: (signal) => void child.kill(signal),
    async kill() {
      killGroup();
      await until("being killed", WAIT_MS, () => ended);
    },
    [Symbol.asyncDispose]: () => self.kill(),
  };
  return self;
}

/** Runs a program until it ends. If that takes longer than `timeoutMs`, kills the program and rejects. */
export async function runChild(
  command: string,
  args: readonly string[],
  options: ChildOptions & { readonly timeoutMs?: number } = {},
): Promise<Ended> {
  const child = startChild(command, args, options);
  try {
    return await child.ended(options.timeoutMs);
  } finally {
    await child.kill();
  }
}
