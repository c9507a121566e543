/** Three processes of `flotilla serve --centrifuge`, one on each runtime. */
import { startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

export const SECRET = "0123456789abcdef0123456789abcdef";
export const WAIT_MS = 60_000;
const ENV = { FLOTILLA_SECRET: SECRET, FLOTILLA_JWT_SECRET: SECRET, FLOTILLA_API_TOKEN: SECRET };

export class Fleet {
  nodes = [];
  #flagsOf;

  /** Starts no node yet. The nodes keep their data in the Redis at `engine`, or without one in `folder`. */
  static async open({ engine, folder, publicUrl }) {
    const fleet = new Fleet();
    for (const runtime of RUNTIMES) fleet.nodes.push({ runtime, port: await freePort(), children: [] });
    const all = fleet.nodes.map(({ port }) => `ws://127.0.0.1:${port}`).join();
    fleet.#flagsOf = ({ runtime, port }) => [
      ...["--centrifuge", "--history", "room:*=100000", "--presence", "room:*"],
      ...["--port", `${port}`, "--public-url", publicUrl, "--trust-proxy", "1"],
      ...["--origins", publicUrl.replace("ws", "http")],
      ...engine ? ["--engine", engine] : ["--data-dir", `${folder}/${runtime}`, "--nodes", all],
    ];
    return fleet;
  }

  async start(node) {
    const command = commandFor(node.runtime, `${ROOT}/cli/main.ts`, ["serve", ...this.#flagsOf(node)]);
    const child = startChild(...command, { env: ENV });
    node.children.push(child);
    await child.waitFor(/listening on/, WAIT_MS);
    const isReady = async () => (await this.ask(node, "/readyz")).status === "ready";
    await until(`the node on ${node.runtime} to be ready`, isReady, WAIT_MS);
  }

  /** Resolves with the number of clients that the node had. Also fails if it has ended by itself. */
  async stop(node, signal) {
    const { runtime, children } = node, { connections } = await this.#stateOf(node);
    children.at(-1).signal(signal);
    const ended = await children.at(-1).ended(WAIT_MS);
    if (signal === "SIGTERM" ? ended.code === 0 : ended.signal === signal) return connections;
    throw new Error(`after ${signal}, the node on ${runtime} has ended with ${ended.code ?? ended.signal}`);
  }

  /** Resolves with the leader, if there is one, and with the other nodes, the one with the most clients first. */
  async roles() {
    const seen = await Promise.all(this.nodes.map((node) => this.#stateOf(node)));
    return {
      leader: seen.find(({ leads }) => leads)?.node,
      others: seen.filter(({ leads }) => !leads).sort((a, b) => b.connections - a.connections)
        .map(({ node }) => node),
    };
  }

  async #stateOf(node) {
    const { nodeId, leaderId, nodes } = await this.ask(node, "/api/cluster");
    const { connections } = nodes.find((each) => each.nodeId === nodeId);
    return { node, leads: nodeId === leaderId, connections };
  }

  async ask({ port }, path) {
    const init = { headers: { authorization: `Bearer ${SECRET}` }, signal: AbortSignal.timeout(WAIT_MS) };
    return await (await fetch(`http://127.0.0.1:${port}${path}`, init)).json();
  }

  get logs() {
    return this.nodes.flatMap(({ runtime, children }) =>
      children.map(({ output }, at) => `--- ${runtime}, start ${at + 1}\n${output.slice(-1_500)}`)
    ).join("\n");
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.map(({ children }) => children.at(-1)?.kill()));
  }
}
