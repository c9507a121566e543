/** Runs a Cloudflare Worker on this machine, for `*.mixed.test.ts` files. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runChild, startChild } from "./child.ts";
import { programOf } from "./runtimes.ts";

export interface WorkerOptions {
  /** Keeps the storage of Durable Objects as SQLite in files. */
  readonly isOnDisk?: boolean;
  /** Texts that the worker gets in `env`. */
  readonly env?: Readonly<Record<string, string>>;
  /** What esbuild leaves out. The default is Node's modules, which only the package hides from a bundler. */
  readonly external?: readonly string[];
}

export interface RunningWorker extends AsyncDisposable {
  readonly url: string;
  readonly pid: number;
  /** The output of workerd so far. */
  readonly output: string;
}

/**
 * Pins workerd's behaviour. This date is recent enough for workers to import some Node modules without the
 * `nodejs_compat` flag.
 */
const COMPATIBILITY_DATE = "2026-11-01";

/**
 * Returns the configuration of workerd for one worker. If the worker exports a class `Room`, it can use that
 * class as a Durable Object through `env.ROOM`.
 */
const configOf = (compatibilityDate: string, { isOnDisk = false, env = {} }: WorkerOptions): string =>
  `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = .main),
    (name = "network", network = (allow = ["local"])),
    (name = "disk", disk = (path = "objects", writable = true)),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")],
);
const main :Workerd.Worker = (
  modules = [
    (name = "worker", esModule = embed "worker.js"),
  ],
  compatibilityDate = "${compatibilityDate}",
  globalOutbound = "network",
  durableObjectNamespaces = [(className = "Room", uniqueKey = "room", enableSql = ${isOnDisk})],
  durableObjectStorage = (${isOnDisk ? 'localDisk = "disk"' : "inMemory = void"}),
  bindings = [
    (name = "ROOM", durableObjectNamespace = "Room"),
    ${Object.entries(env).map(([name, text]) => `(name = "${name}", text = "${text}"),`).join(" ")}
  ],
);
`;

/** Bundles the module `file` as Cloudflare's tools do, and serves it on a free port of this machine. */
export async function startWorker(
  file: string,
  compatibilityDate: string = COMPATIBILITY_DATE,
  options: WorkerOptions = {},
): Promise<RunningWorker> {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-worker-"));
  const bundled = await runChild(programOf("esbuild"), [
    file,
    "--bundle",
    "--format=esm",
    "--platform=browser",
    "--conditions=workerd,worker,browser",
    ...(options.external ?? ["node:*"]).map((name) => `--external:${name}`),
    `--outfile=${join(folder, "worker.js")}`,
  ]);
  if (bundled.code !== 0) throw new Error(`esbuild cannot bundle ${file}:\n${bundled.output}`);
  writeFileSync(join(folder, "config.capnp"), configOf(compatibilityDate, options));
  mkdirSync(join(folder, "objects"));
  const child = startChild(programOf("workerd"), ["serve", "config.capnp", "--control-fd=1"], {
    cwd: folder,
  });
  const [, port] = await child.waitFor(/"port":(\d+)/);
  return {
    url: `http://127.0.0.1:${port}`,
    pid: child.pid,
    get output() {
      return child.output;
    },
    async [Symbol.asyncDispose]() {
      await child.kill();
      rmSync(folder, { recursive: true });
    },
  };
}
