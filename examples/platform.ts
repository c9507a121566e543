/** Stands in for a platform in `react_chat` and `playground`: runs three nodes behind one address, and deploys or kills them. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { runtimes } from "../scripts/install.mjs";

export interface Nodes {
  /** The port of the load balancer. */
  readonly port: number;
  /** Says how to open the console, which the nodes serve at `path`. */
  consoleHint(path: string): string;
  /** Starts the nodes for a page with this origin. */
  start(page: string): Promise<void>;
  /** Restarts one node after the other. */
  deploy(): Promise<void>;
  /** The state of each node, by its port. */
  states(): Map<number, "up" | "starting" | "down">;
  kill(port: number): Promise<void>;
  /** Starts a node again, unless it is running. Resolves when it is ready, which may need a second node. */
  revive(port: number): Promise<void>;
  stop(): void;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/**
 * Each node runs the file `server`, and prints "ready" when it takes clients. `onLine` gets all lines that nodes print.
 * Without the variable `DATA_DIR`, the nodes get a temporary folder, which `stop()` deletes.
 */
export async function createNodes(
  server: string,
  onLine?: (line: string, port: number) => void,
): Promise<Nodes> {
  const probes = [createServer(), createServer(), createServer()],
    ports = await Promise.all(probes.map(listen));
  const secret = (): string => randomBytes(32).toString("hex");
  const secrets = {
    SECRET: process.env["SECRET"] ?? secret(),
    JWT_SECRET: secret(),
    COOKIE_SECRET: secret(),
    API_TOKEN: process.env["API_TOKEN"] || randomUUID(),
  };
  const givenFolder = process.env["DATA_DIR"];
  const DATA_DIR = givenFolder ?? mkdtempSync(join(tmpdir(), "flotilla-example-"));
  const children = new Map<number, ChildProcess>(), ready = new Set<number>();
  let turn = 0, PAGE = "";

  const balancer = createServer((client) => {
    const port = [...ready][turn++ % ready.size];
    if (port === undefined) return void client.destroy();
    const node = connect(port, "127.0.0.1");
    client.on("error", () => node.destroy()).pipe(node).on("error", () => client.destroy()).pipe(client);
  });

  const start = (port: number): Promise<void> =>
    new Promise((resolve, reject) => {
      const child = spawn(runtimes.bun.command, ["--no-orphans", server], {
        env: { ...process.env, PORT: `${port}`, PORTS: ports.join(" "), PAGE, DATA_DIR, ...secrets },
        stdio: ["ignore", "pipe", "inherit"],
      });
      children.set(port, child);
      child.on("exit", () => {
        children.delete(port);
        ready.delete(port);
        reject(new Error(`the node on port ${port} has ended`));
      });
      createInterface(child.stdout).on("line", (line) => {
        onLine?.(line, port);
        if (line === "ready") resolve(void ready.add(port));
      });
    });

  async function end(port: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const child = children.get(port);
    ready.delete(port);
    if (child?.kill(signal)) await once(child, "exit");
  }

  const port = await listen(balancer);
  return {
    port,
    consoleHint: (path) =>
      `The console is at http://127.0.0.1:${port}${path} and its token is ${secrets.API_TOKEN}`,
    async start(page) {
      PAGE = page;
      for (const probe of probes) probe.close();
      await Promise.all(ports.map(start));
    },
    async deploy() {
      for (const port of ports) await end(port, "SIGTERM").then(() => start(port));
    },
    states: () =>
      new Map(ports.map((port) => [port, ready.has(port) ? "up" : children.has(port) ? "starting" : "down"])),
    kill: (port) => end(port, "SIGKILL"),
    revive: async (port) => children.has(port) ? undefined : await start(port),
    stop() {
      balancer.close();
      for (const child of children.values()) child.kill("SIGKILL");
      if (givenFolder === undefined) rmSync(DATA_DIR, { recursive: true, force: true, maxRetries: 3 });
    },
  };
}
