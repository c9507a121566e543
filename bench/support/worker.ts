/** Lets a benchmark send commands to its worker processes. Both sides exchange JSON, one value per line. */
import { spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { until } from "../../test/support/until.ts";

/** How long a command may take. */
const ANSWER_MS_MAX = 60_000;
/** How long a worker may take to stop before it is killed. It may have to write a CPU profile. */
const STOP_MS_MAX = 15_000;
const ERRORS_CHARS_MAX = 8_192;

/** A worker's command handlers, by command name. The worker sends each result to its parent process. */
export type Commands = Readonly<Record<string, (argument: never) => unknown>>;

export interface Worker extends AsyncDisposable {
  readonly pid: number;
  /** The value that the worker passed to `serveCommands()` as `ready`. */
  readonly ready: unknown;
  /**
   * Runs a command in the worker. Rejects if the command throws or takes more than `timeoutMs`, by default a
   * minute, or if the worker ends.
   */
  ask(command: string, argument?: unknown, timeoutMs?: number): Promise<unknown>;
}

type Answer = { readonly value: unknown } | { readonly error: string };

/** Starts a program that calls `serveCommands()`, and waits until the program is ready. */
export async function startWorker(command: string, args: readonly string[]): Promise<Worker> {
  const child = spawn(command, args, {
    stdio: ["pipe", "pipe", "pipe"],
    env: { ...process.env, NO_COLOR: "1" },
  });
  const name = args.filter((argument) => !argument.startsWith("-")).join(" ");
  const waiting: ((answer: Answer) => void)[] = [];
  let errors = "";
  let died = false;
  child.stderr.setEncoding("utf8").on(
    "data",
    (text: string) => errors = (errors + text).slice(-ERRORS_CHARS_MAX),
  );
  createInterface({ input: child.stdout }).on(
    "line",
    (line) => waiting.shift()?.(JSON.parse(line) as Answer),
  );
  const ended = new Promise<void>((resolve) => {
    const end = (why: string): void => {
      died = true;
      for (const hear of waiting.splice(0)) hear({ error: `${why}\n${errors}` });
      resolve();
    };
    child.on("error", (error) => end(error.message));
    child.on("close", (code, signal) => end(`ended with ${code ?? signal}`));
  });
  const answer = async (what: string, timeoutMs = ANSWER_MS_MAX): Promise<unknown> => {
    if (died) throw new Error(`${name}: ${what}: the process has already ended\n${errors}`);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const heard = await new Promise<Answer>((resolve) => {
      waiting.push(resolve);
      const late = { error: `no answer within ${timeoutMs} ms\n${errors}` };
      timer = setTimeout(() => resolve(late), timeoutMs);
    });
    clearTimeout(timer);
    if ("error" in heard) throw new Error(`${name}: ${what}: ${heard.error}`);
    return heard.value;
  };
  const stop = async (): Promise<void> => {
    const kill = setTimeout(() => child.kill("SIGKILL"), STOP_MS_MAX);
    child.stdin.end();
    await ended;
    clearTimeout(kill);
  };
  try {
    const ready = await answer("start");
    return {
      pid: child.pid ?? -1,
      ready,
      ask(what, argument = null, timeoutMs) {
        child.stdin.write(`${JSON.stringify({ command: what, argument })}\n`);
        return answer(what, timeoutMs);
      },
      [Symbol.asyncDispose]: stop,
    };
  } catch (thrown) {
    child.kill("SIGKILL");
    throw thrown;
  }
}

/**
 * Turns this process into a worker: sends `ready` to the parent and runs its commands one after another. When
 * the parent closes the connection, calls `stop` and exits.
 */
export async function serveCommands(
  ready: unknown,
  commands: Commands,
  stop: () => Promise<unknown>,
): Promise<void> {
  const say = (answer: Answer): void => void process.stdout.write(`${JSON.stringify(answer)}\n`);
  say({ value: ready });
  for await (const line of createInterface({ input: process.stdin })) {
    const { command, argument } = JSON.parse(line) as { command: string; argument: never };
    try {
      const run = commands[command];
      if (run === undefined) throw new Error(`there is no command ${command}`);
      say({ value: await run(argument) ?? null });
    } catch (thrown) {
      say({ error: thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown) });
    }
  }
  await stop();
  // Exit explicitly: a library under test may leave handles open. `process.exit()` does not prevent the
  // runtime from writing a CPU profile.
  process.exit(0);
}

/** Returns the processor time that this process has used, in milliseconds. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Adds up the answers to the command `cpuMs`. */
export async function cpuMsOfAll(workers: readonly Worker[]): Promise<number> {
  const times = await Promise.all(workers.map((worker) => worker.ask("cpuMs") as Promise<number>));
  return times.reduce((sum, ms) => sum + ms, 0);
}

/** Waits until each worker has answered the command `isReady` with true. */
export async function untilReady(workers: readonly Worker[]): Promise<void> {
  for (const worker of workers) {
    await until("a server to be ready", () => worker.ask("isReady") as Promise<boolean>, ANSWER_MS_MAX);
  }
}
