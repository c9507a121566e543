/** Three nodes in processes of their own, whose clocks are seconds apart, and the database of their application. */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

export const PEER_TIMEOUT_MS = 3_000, WAIT_MS = 40_000;
const API_TOKEN = "t0ken-t0ken-t0ken-42";

export class Site {
  nodes = [];
  #database = { banned: [], removed: [], refused: [], cuts: [] };
  #folder = mkdtempSync(join(tmpdir(), "rights-"));
  #random;
  #starts = 0;

  /** Without `engine`, the nodes keep the logs on their disks. */
  async start(engine, random) {
    const ports = [await freePort(), await freePort(), await freePort()];
    this.#random = random;
    this.set({});
    this.nodes = ports.map((port, at) => ({
      port,
      runtime: RUNTIMES[at],
      options: engine ? { engine } : {
        nodeId: `n${at}`,
        nodes: ports.map((each) => `ws://127.0.0.1:${each}`),
        dataDir: join(this.#folder, `${at}`),
      },
    }));
    await Promise.all(this.nodes.map((node) => this.#run(node)));
    await this.met();
  }

  /** Changes the database. */
  set(changes) {
    const file = join(this.#folder, "database.json");
    writeFileSync(`${file}.new`, JSON.stringify(Object.assign(this.#database, changes)));
    renameSync(`${file}.new`, file);
  }

  /** Resolves with the status and the JSON of an answer. */
  async ask({ port }, method, path, body) {
    const headers = { authorization: `Bearer ${API_TOKEN}`, "content-type": "text/plain" };
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, headers, body });
    return { ...await response.json().catch(() => ({})), status: response.status };
  }

  /** Repeats a call until it succeeds. */
  insist(node, method, path, body) {
    return until(
      `${method} ${path}`,
      async () => (await this.ask(node, method, path, body)).status < 300,
      WAIT_MS,
    );
  }

  /** Calls the application's code on a node: see `backend` in node.ts. */
  backend({ backendPort }, name, args) {
    return this.ask({ port: backendPort }, "POST", `/${name}`, JSON.stringify(args));
  }

  /** Waits until all nodes reach each other. */
  async met() {
    for (const node of this.nodes) {
      await until("the nodes to meet", async () => {
        const { nodes } = await this.ask(node, "GET", "/api/cluster");
        return nodes.filter(({ status }) => status === "up").length === this.nodes.length;
      }, WAIT_MS);
    }
  }

  /** Stops a node in good order, and starts one in its place. With `engine`, that has a new nodeId. */
  async replace(node) {
    node.child.signal("SIGTERM");
    await node.child.ended(WAIT_MS);
    await this.#run(node);
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.map(({ child }) => child?.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #run(node) {
    node.nodeId = node.options.nodeId ?? `run${++this.#starts}`;
    node.backendPort = await freePort();
    const settings = JSON.stringify({
      ...node.options,
      nodeId: node.nodeId,
      port: node.port,
      backendPort: node.backendPort,
      peerTimeoutMs: PEER_TIMEOUT_MS,
      skewMs: Math.round((this.#random() - 0.5) * 20_000),
      file: join(this.#folder, "database.json"),
      apiToken: API_TOKEN,
    });
    node.child = startChild(...commandFor(node.runtime, `${ROOT}/test/rights/node.ts`, [settings]));
    await node.child.waitFor(/listening/, WAIT_MS);
  }
}
