/** Processes of `flotilla serve --engine` on all runtimes, without names and folders. */
import { SignJWT } from "jose";
import { connect, silentLogger } from "../../../../mod.ts";
import { runChild, startChild } from "../../../support/child.ts";
import { freePort } from "../../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../../support/runtimes.ts";
import { until } from "../../../support/until.ts";
import { SECRET } from "./site.ts";

const ENV = { FLOTILLA_SECRET: SECRET, FLOTILLA_JWT_SECRET: SECRET, FLOTILLA_API_TOKEN: SECRET };
const MAIN = `${ROOT}/cli/main.ts`;
export const WAIT_MS = 60_000;

export async function clientOf(sub, origins) {
  const token = await new SignJWT({
    sub,
    channels: { "room:*": ["subscribe", "publish"], "plain:*": ["subscribe"] },
  })
    .setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(SECRET));
  return await connect(origins.map((origin) => `${origin}/ws?token=${token}`), {
    logger: silentLogger,
    reconnectDelayMsMax: 500,
  });
}

export class EngineFleet {
  running = [];
  /** The program of the nodes that start from now on, and how they name their Redis. */
  main = MAIN;
  redisFlags;
  #ports = [];
  #started = 0;
  #stack = new AsyncDisposableStack();

  static async open(engine) {
    const fleet = Object.assign(new EngineFleet(), { redisFlags: ["--engine", engine] });
    while (fleet.#ports.length < 5) fleet.#ports.push(await freePort());
    return fleet;
  }

  get origins() {
    return this.#ports.map((port) => `ws://127.0.0.1:${port}`);
  }

  launch(count, ...flags) {
    return Promise.all(Array.from({ length: count }, async () => {
      const port = this.#ports.find((port) => this.running.every((other) => other.port !== port));
      const words = [
        "serve",
        ...this.redisFlags,
        "--history",
        "room:*=10000",
        "--port",
        `${port}`,
        ...flags,
      ];
      const command = commandFor(RUNTIMES[this.#started++ % RUNTIMES.length], this.main, words);
      const node = { port, child: this.#stack.use(startChild(...command, { env: ENV })) };
      this.running = [...this.running, node];
      await node.child.waitFor(/listening on/, WAIT_MS);
      return node;
    }));
  }

  async start(count, ...flags) {
    for (const node of await this.launch(count, ...flags)) {
      await until(
        "a node to be ready",
        async () => (await this.http(node, "/readyz")).status === "ready",
        WAIT_MS,
      );
    }
  }

  async stop(nodes, signal = "SIGTERM") {
    for (const { child } of nodes) child.signal(signal);
    for (const { child } of nodes) {
      const { code, output } = await child.ended(WAIT_MS);
      if (signal === "SIGTERM" && code !== 0) throw new Error(output);
    }
    this.running = this.running.filter((node) => !nodes.includes(node));
  }

  async http({ port }, path, init) {
    return await (await fetch(`http://127.0.0.1:${port}${path}`, {
      ...init,
      headers: { authorization: `Bearer ${SECRET}` },
    })).json();
  }

  command({ port }, ...words) {
    const env = { ...ENV, FLOTILLA_URL: `http://127.0.0.1:${port}` };
    return runChild(...commandFor("bun", MAIN, words), { env, timeoutMs: WAIT_MS });
  }

  async client(sub) {
    return this.#stack.use(await clientOf(sub, this.origins));
  }

  [Symbol.asyncDispose]() {
    return this.#stack.disposeAsync();
  }
}
