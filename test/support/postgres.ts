/** Starts Debian's `postgresql` for tests: on loopback, on a free port, in a temporary folder. */
import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { type Child, runChild, startChild } from "./child.ts";
import { freePort } from "./free_port.ts";

const VERSIONS = "/usr/lib/postgresql";
const WAIT_MS = 60_000;

/** Returns the command that runs a program of the newest server. PostgreSQL refuses to run as root. */
function commandOf(name: string, args: readonly string[]): [string, string[]] {
  const path = readdirSync(VERSIONS).sort((a, b) => Number(b) - Number(a))
    .map((version) => join(VERSIONS, version, "bin")).find((bin) => existsSync(join(bin, "postgres")));
  if (path === undefined) throw new Error(`${VERSIONS} has no server; install the package postgresql`);
  return process.getuid?.() === 0
    ? ["setpriv", ["--reuid=postgres", "--regid=postgres", "--clear-groups", join(path, name), ...args]]
    : [join(path, name), [...args]];
}

export class Postgres implements AsyncDisposable {
  readonly url: string;
  readonly #folder = mkdtempSync(join(tmpdir(), "flotilla-postgres-"));
  readonly #port: number;
  #server: Child | undefined;
  #frozen: number[] = [];

  private constructor(port: number) {
    this.#port = port;
    this.url = `postgres://test@127.0.0.1:${port}/postgres`;
  }

  /** Resolves when a new, empty database accepts connections. */
  static async create(): Promise<Postgres> {
    const postgres = new Postgres(await freePort()), cwd = postgres.#folder;
    try {
      chmodSync(cwd, 0o1777);
      const args = [
        "-D",
        "data",
        "--username=test",
        "--auth=trust",
        "--encoding=UTF8",
        "--locale=C",
        "--no-sync",
      ];
      const { code, output } = await runChild(...commandOf("initdb", args), { cwd, timeoutMs: WAIT_MS });
      if (code !== 0) throw new Error(`initdb has failed:\n${output}`);
      await postgres.start();
      return postgres;
    } catch (error) {
      await postgres[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Starts the server again after `stop()`, with its data and port. */
  async start(): Promise<void> {
    // The tests end processes and not the machine, so commits survive without fsync.
    const args = ["-D", "data", "-h", "127.0.0.1", "-p", `${this.#port}`, "-k", "", "-c", "fsync=off"];
    this.#server = startChild(...commandOf("postgres", args), { cwd: this.#folder });
    await this.#server.waitFor(/ready to accept connections/, WAIT_MS);
  }

  /** Both modes drop all connections. After `immediate`, the server recovers as after a crash. */
  async stop(mode: "fast" | "immediate"): Promise<void> {
    const server = this.#server;
    if (server === undefined) return;
    this.thaw();
    this.#server = undefined;
    send(server.pid, mode === "fast" ? "SIGINT" : "SIGQUIT");
    await server.ended(WAIT_MS);
  }

  /** Stops the server and the processes of its connections until `thaw()`. Their sockets stay open. */
  freeze(): void {
    if (this.#server === undefined) return;
    const { pid } = this.#server;
    send(pid, "SIGSTOP");
    // Each child of the server has its own process group.
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [];
    this.#frozen = [...children.map(Number), pid];
    for (const each of this.#frozen) send(each, "SIGSTOP");
  }

  thaw(): void {
    for (const pid of this.#frozen.splice(0)) send(pid, "SIGCONT");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("immediate");
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

function send(pid: number, signal: "SIGCONT" | "SIGINT" | "SIGQUIT" | "SIGSTOP"): void {
  try {
    if (pid > 0) process.kill(pid, signal);
  } catch {
    // The process has already ended.
  }
}
