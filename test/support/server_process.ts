/** Starts a server program for tests and benchmarks, and can pause it, kill it and start it again. */
import { type ChildProcess, spawn } from "node:child_process";
import process from "node:process";

/** How long a server may take to stop before it is killed, in milliseconds. */
const STOP_MS_MAX = 20_000;
/** The maximum number of output characters kept. The oldest are dropped first. */
const OUTPUT_CHARS_MAX = 10_000;

export interface ServerProgram {
  readonly program: string;
  readonly args: readonly string[];
  /** The environment. Default: inherited from this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** The server is ready when its output contains this text. */
  readonly readyText: string;
  readonly startMsMax: number;
}

interface Run {
  readonly child: ChildProcess;
  readonly ended: Promise<void>;
}

export class ServerProcess implements AsyncDisposable {
  readonly #program: ServerProgram;
  #run: Run;

  private constructor(program: ServerProgram, run: Run) {
    this.#program = program;
    this.#run = run;
  }

  /** Resolves when the server is ready. Rejects if it exits first or its startup times out. */
  static async start(program: ServerProgram): Promise<ServerProcess> {
    return new ServerProcess(program, await run(program));
  }

  get pid(): number | undefined {
    return this.#run.child.pid;
  }

  /** Stops the process with SIGSTOP until `resume()` is called. */
  pause(): void {
    send(this.#run.child, "SIGSTOP");
  }

  resume(): void {
    send(this.#run.child, "SIGCONT");
  }

  /** Kills the server, as in a crash, and starts it again with the same arguments. */
  async restart(): Promise<void> {
    await this.#end("SIGKILL");
    this.#run = await run(this.#program);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#end("SIGTERM");
  }

  async #end(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const { child, ended } = this.#run;
    // A paused process would not receive SIGTERM.
    for (const each of ["SIGCONT", signal] as const) send(child, each);
    const late = setTimeout(() => send(child, "SIGKILL"), STOP_MS_MAX);
    await ended;
    clearTimeout(late);
  }
}

async function run({ program, args, env, readyText, startMsMax }: ServerProgram): Promise<Run> {
  const child = spawn(program, args, { env: env ?? process.env, stdio: ["ignore", "pipe", "pipe"] });
  // A test that times out cannot stop its server, so the server is also killed when this process exits.
  const kill = (): void => send(child, "SIGKILL");
  process.on("exit", kill);
  const ended = new Promise<void>((resolve) => {
    child.on("exit", () => {
      process.off("exit", kill);
      resolve();
    });
  });
  let output = "";
  await new Promise<void>((resolve, reject) => {
    const fail = (why: string): void => {
      clearTimeout(late);
      reject(new Error(`could not start ${program}: ${why}\n${output}`));
    };
    const late = setTimeout(() => {
      kill();
      fail(`it was not ready after ${startMsMax} ms`);
    }, startMsMax);
    child.on("error", ({ message }) => {
      fail(`${message}. npm test installs it; npm test -- --without-brokers skips tests with brokers`);
    });
    child.on("exit", () => fail("it exited"));
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => {
        output = (output + text).slice(-OUTPUT_CHARS_MAX);
        if (!output.includes(readyText)) return;
        clearTimeout(late);
        resolve();
      });
    }
  });
  return { child, ended };
}

/** Sends a signal by pid. `child.kill()` is not usable, because on Deno it works only once for each child. */
function send(child: ChildProcess, signal: "SIGCONT" | "SIGKILL" | "SIGSTOP" | "SIGTERM"): void {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  try {
    process.kill(child.pid, signal);
  } catch {
    // The process has already ended.
  }
}
