/** Stands in for a platform: runs three nodes behind one address, and deploys or kills them. */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

export interface Nodes {
  /** The port of the load balancer. */
  readonly port: number;
  /** Starts the nodes for a page with this origin. */
  start(page: string): Promise<void>;
  /** Restarts one node after the other. */
  deploy(): Promise<void>;
  /** Kills the node that wrote the latest answer, and starts it again. */
  kill(): Promise<void>;
  stop(): void;
}

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

export async function createNodes(): Promise<Nodes> {
  const probes = [createServer(), createServer(), createServer()],
    ports = await Promise.all(probes.map(listen));
  const secret = (): string => randomBytes(32).toString("hex");
  const secrets = { SECRET: secret(), JWT_SECRET: secret(), COOKIE_SECRET: secret() };
  const children = new Map<number, ChildProcess>(), ready = new Set<number>();
  let turn = 0, PAGE = "", answering = ports[0] as number;

  const balancer = createServer((client) => {
    const port = [...ready][turn++ % ready.size];
    if (port === undefined) return void client.destroy();
    const node = connect(port, "127.0.0.1");
    client.on("error", () => node.destroy()).pipe(node).on("error", () => client.destroy()).pipe(client);
  });

  const start = (port: number): Promise<void> =>
    new Promise((resolve, reject) => {
      const child = spawn(pathOf("../../node_modules/.bin/bun"), ["--no-orphans", pathOf("server.ts")], {
        env: { ...process.env, PORT: `${port}`, PORTS: ports.join(" "), PAGE, ...secrets },
        stdio: ["ignore", "pipe", "inherit"],
      });
      children.set(port, child);
      child.on("exit", () => (ready.delete(port), reject(new Error(`the node on port ${port} has ended`))));
      createInterface(child.stdout).on("line", (line) => {
        if (line === "answering") answering = port;
        if (line === "ready") resolve(void ready.add(port));
      });
    });

  async function restart(port: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const child = children.get(port);
    ready.delete(port);
    if (child?.kill(signal)) await once(child, "exit");
    await start(port);
  }

  return {
    port: await listen(balancer),
    async start(page) {
      PAGE = page;
      for (const probe of probes) probe.close();
      await Promise.all(ports.map(start));
    },
    async deploy() {
      for (const port of ports) await restart(port, "SIGTERM");
    },
    kill: () => restart(answering, "SIGKILL"),
    stop() {
      balancer.close();
      for (const child of children.values()) child.kill("SIGKILL");
    },
  };
}
