/**
 * Helpers for testing how users install the library: fresh clones of the repository, a web server, a terminal
 * and sample programs.
 */
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join, normalize } from "node:path";
import process from "node:process";
import { ROOT } from "./runtimes.ts";

export interface Folder extends AsyncDisposable {
  readonly path: string;
  /** Writes a file, creates its parent folders if needed, and returns its path. */
  write(name: string, text: string): string;
}

/**
 * Creates an empty folder outside the repository, so that runtimes find no package.json or node_modules above
 * it.
 */
export function emptyFolder(): Folder {
  const path = mkdtempSync(join(tmpdir(), "flotilla-getting-"));
  return {
    path,
    write(name, text) {
      const file = join(path, name);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, text);
      return file;
    },
    async [Symbol.asyncDispose]() {
      rmSync(path, { recursive: true, force: true });
    },
  };
}

/**
 * Copies the last commit into a new folder, as `git clone` would: without node_modules and uncommitted
 * changes.
 */
export function freshClone(): Folder {
  const folder = emptyFolder();
  const archive = execFileSync("git", ["archive", "HEAD"], { cwd: ROOT, maxBuffer: 256 * 1024 * 1024 });
  execFileSync("tar", ["-x", "-C", folder.path], { input: archive });
  return folder;
}

/** Links this repository's node_modules into a clone, so that `npm ci` need not run there. */
export function shareNodeModules(clone: Folder): void {
  symlinkSync(join(ROOT, "node_modules"), join(clone.path, "node_modules"));
}

/** What the code of the npm package is built from. */
const PACKAGE_SOURCES = [
  "mod.ts",
  "src",
  "transports",
  "cli",
  "entry",
  "scripts",
  "package.json",
  "package-lock.json",
  "tsconfig.json",
];

/** Returns the path of the last commit's npm package. Builds it only if its sources have changed. */
export async function packedTarball(): Promise<string> {
  const sources = execFileSync("git", ["ls-tree", "HEAD", ...PACKAGE_SOURCES], { cwd: ROOT });
  const cache = join(ROOT, ".cache", "package");
  const tarball = join(cache, `${createHash("sha1").update(sources).digest("hex")}.tgz`);
  if (existsSync(tarball)) return tarball;
  rmSync(cache, { recursive: true, force: true });
  await using clone = freshClone();
  shareNodeModules(clone);
  const printed = execFileSync("npm", ["pack", "--silent"], { cwd: clone.path, encoding: "utf8" });
  const partial = `${tarball}.${process.pid}`;
  cpSync(join(clone.path, printed.trim().split("\n").at(-1) ?? ""), partial);
  renameSync(partial, tarball);
  return tarball;
}

/** A program that runs in a pseudo-terminal. Its permission prompts are automatically answered with yes. */
export interface OnTerminal extends AsyncDisposable {
  /** The terminal's output so far. */
  readonly output: string;
  /** How many permission prompts the program has shown. */
  readonly questions: number;
}

const ANSWER_INTERVAL_MS = 200;

/** Runs `command` on a pseudo-terminal, which the program `script` (util-linux) provides. */
export function startOnTerminal(
  command: readonly string[],
  options: { cwd: string; env: Readonly<Record<string, string>> },
): OnTerminal {
  const line = command.map((word) => `'${word}'`).join(" ");
  const child = spawn(
    "script",
    ["--quiet", "--flush", "--return", "--command", `exec ${line}`, "/dev/null"],
    {
      cwd: options.cwd,
      env: { ...process.env, NO_COLOR: "1", SHELL: "/bin/sh", ...options.env },
      stdio: ["pipe", "pipe", "inherit"],
    },
  );
  const ended = new Promise((resolve) => child.once("exit", resolve));
  let output = "";
  const count = (text: string): number => output.split(text).length - 1;
  child.stdout.setEncoding("utf8").on("data", (text: string) => void (output += text));
  // Deno discards input that arrives before it is ready to read an answer, so repeat the answer until Deno
  // accepts it.
  const answering = setInterval(() => {
    if (count("Allow?") > count("Granted")) child.stdin.write("y\n");
  }, ANSWER_INTERVAL_MS);
  return {
    get output() {
      return output;
    },
    get questions() {
      return count("Allow?");
    },
    async [Symbol.asyncDispose]() {
      clearInterval(answering);
      // Killing the `script` process closes the terminal, which also ends the program that runs on it.
      child.kill("SIGTERM");
      await ended;
    },
  };
}

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  ts: "application/typescript",
  json: "application/json",
  mjs: "text/javascript",
  js: "text/javascript",
};

export interface WebServer extends AsyncDisposable {
  /** The address of the server: `127.0.0.1:port`. */
  readonly host: string;
}

/** Serves the files of a folder over HTTP on loopback. */
export async function serveFolder(folder: string): Promise<WebServer> {
  const server = createServer((request, response) => {
    const file = join(folder, normalize(new URL(request.url ?? "/", "http://host").pathname));
    const type = CONTENT_TYPES[file.split(".").at(-1) ?? ""];
    if (!file.startsWith(folder) || type === undefined || !existsSync(file)) {
      response.writeHead(404).end();
      return;
    }
    response.writeHead(200, { "content-type": type }).end(readFileSync(file));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/**
 * Returns a sample program that starts two nodes, connects a client to one of them and sends a message to the
 * client from the other.
 */
export const programImporting = (specifier: string): string =>
  `import { createCluster, serve } from "${specifier}";
const a = createCluster({ nodeId: "a", dev: true });
const served = await serve(a, { port: 0 });
await a.start();
const b = createCluster({ nodeId: "b", nodes: ["ws://127.0.0.1:" + served.port], dev: true });
const serving = await serve(b, { port: 0 });
const met = new Promise((resolve) => b.on("nodeup", resolve));
await b.start();
await met;
const client = new WebSocket("ws://127.0.0.1:" + served.port + "/ws?id=alice");
const heard = new Promise((resolve) => client.addEventListener("message", ({ data }) => resolve(data)));
await new Promise((resolve) => client.addEventListener("open", resolve));
console.log("routed", await b.routeText("alice", "hello"), await heard);
client.close();
for (const cluster of [b, a]) await cluster.shutdown();
for (const listener of [served, serving]) await listener.close();
`;

/**
 * Returns a program that imports modules and prints the types of their exports. `modules` maps each import
 * specifier to the name of the export to check.
 */
export const programImportingAll = (modules: Readonly<Record<string, string>>): string =>
  `const printed = await Promise.all(${JSON.stringify(Object.entries(modules))}.map(
  async ([specifier, name]) => typeof (await import(specifier))[name],
));
console.log(printed.join(" "));
`;

/** The output of the program from `programImportingAll()` when all five imports are functions. */
export const ALL_FUNCTIONS = "function function function function function";
