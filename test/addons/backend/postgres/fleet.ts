/** Three processes of the example, one on each runtime. A node changes its runtime at each start. */
import { startChild } from "../../../support/child.ts";
import { freePort } from "../../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../../support/runtimes.ts";
import { until } from "../../../support/until.ts";

export const SECRET = "0123456789abcdef0123456789abcdef";
export const WAIT_MS = 90_000;

export class Fleet {
  nodes = [];
  #env;
  #folder;

  static async open(folder, env) {
    const fleet = new Fleet();
    fleet.#folder = folder;
    fleet.#env = env;
    for (const turn of [0, 1, 2]) fleet.nodes.push({ port: await freePort(), turn });
    return fleet;
  }

  get origins() {
    return this.nodes.map(({ port }) => `ws://127.0.0.1:${port}`);
  }

  async start(nodes) {
    await Promise.all(nodes.map(async (node) => {
      const env = {
        SECRET,
        JWT_SECRET: SECRET,
        API_TOKEN: SECRET,
        PORT: `${node.port}`,
        NODES: this.origins.join(),
        DATA_DIR: `${this.#folder}/${node.port}`,
        ...this.#env,
      };
      const runtime = RUNTIMES[node.turn++ % RUNTIMES.length];
      node.child = startChild(...commandFor(runtime, `${ROOT}/test/addons/backend/postgres/node.ts`), {
        env,
      });
      await node.child.waitFor(/both consumers are registered/, WAIT_MS);
      await until(
        "a node to be ready",
        async () => (await this.ask(node, "/readyz"))?.status === "ready",
        WAIT_MS,
      );
    }));
  }

  /** Also fails if a node has ended by itself. */
  async stop(nodes, signal) {
    for (const { child } of nodes) child.signal(signal);
    for (const { child } of nodes) {
      const ended = await child.ended(WAIT_MS);
      if (signal === "SIGTERM" ? ended.code === 0 : ended.signal === signal) continue;
      throw new Error(
        `after ${signal}, a node has ended with ${ended.code ?? ended.signal}:\n${ended.output}`,
      );
    }
  }

  /** Resolves with the answer of the HTTP API, or with undefined if the request fails. */
  async ask({ port }, path, method = "GET") {
    const init = {
      method,
      headers: { authorization: `Bearer ${SECRET}` },
      signal: AbortSignal.timeout(15_000),
    };
    try {
      const response = await fetch(`http://127.0.0.1:${port}${path}`, init), body = await response.json();
      return response.ok ? body : undefined;
    } catch {
      return undefined;
    }
  }

  /** Asks one node after the other until one answers. */
  async insist(path, method = "GET") {
    let answer, turn = 0;
    const isAnswered = async () =>
      (answer = await this.ask(this.nodes[turn++ % 3], path, method)) !== undefined;
    await until(`an answer to ${method} ${path}`, isAnswered, WAIT_MS);
    return answer;
  }

  get logs() {
    return this.nodes.map(({ port, child }) => `--- node ${port}\n${child?.output.slice(-4_000)}`).join("\n");
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.map(({ child }) => child?.kill()));
  }
}
