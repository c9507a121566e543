/**
 * Runs the nodes and clients for `npm start`. Each node is a child process, which the demonstration controls
 * through the node's HTTP API.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { request } from "node:http";
import { createServer } from "node:net";
import process from "node:process";
import { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import type { ClusterView, Member, Outcome, Published } from "../mod.ts";
import { runtimes } from "../scripts/install.mjs";

export type Runtime = "deno" | "bun" | "node";
export const RUNTIMES: readonly Runtime[] = ["bun", "deno", "node"];

/** The channel to which the clients of all nodes are subscribed. */
export const ROOM = "room";
/** A channel with history. */
export const NEWS = "news";

const START_MS = 60_000;
const REQUEST_MS = 6_000;
/** A stream fails if it stalls for this long. */
const STREAM_MS = 10_000;

/** The response of the HTTP API to the upload of a stream. */
export interface Streamed {
  readonly outcome: Outcome;
  readonly bytes: number;
}

function here(path: string): string {
  return fileURLToPath(new URL(path, import.meta.url));
}

export class DemoNode {
  readonly name: Runtime;
  readonly port: number;
  readonly #process: ChildProcess;
  #client: WebSocket | undefined;
  /** How many bytes this node's client received in binary messages. */
  receivedBytes = 0;
  readonly #awaited = new Map<string, (at: number) => void>();

  private constructor(name: Runtime, port: number, child: ChildProcess) {
    this.name = name;
    this.port = port;
    this.#process = child;
  }

  /** Starts a node and waits until it listens. */
  static async start(
    name: Runtime,
    port: number,
    peers: readonly number[],
    blocked: string | undefined,
  ): Promise<DemoNode> {
    // Without `--node-modules-dir`, Deno would download the packages that npm has already installed.
    const before = {
      deno: ["run", "-A", "--quiet", "--node-modules-dir=manual"],
      bun: ["run", "--no-env-file"],
      node: [],
    }[name];
    const program = blocked === undefined ? "node.ts" : "blocked_node.ts";
    const nodes = peers.map((peer) => `ws://127.0.0.1:${peer}`).join(",");
    const flags = [
      "--dev",
      "--id",
      name,
      "--port",
      String(port),
      `--config=${here("start.jsonc")}`,
      ...(nodes === "" ? [] : ["--nodes", nodes]),
    ];
    // With the user's settings, the node could demand an API token, or join the user's real cluster.
    const env = Object.entries(process.env).filter(([variable]) => !variable.startsWith("FLOTILLA_"));
    const child = spawn(runtimes[name].command, [...before, here(program), ...flags], {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...Object.fromEntries(env), ...(blocked === undefined ? {} : { BLOCKED_NODE: blocked }) },
    });
    // Kills the node even if the demonstration crashes, or is interrupted while the node is starting.
    process.once("exit", () => child.kill("SIGKILL"));
    let output = "";
    await new Promise<void>((resolve, reject) => {
      const timer = setTimeout(() => {
        child.kill("SIGKILL");
        reject(new Error(`the node on ${name} did not start:\n${output}`));
      }, START_MS);
      const read = (data: unknown): void => {
        output = (output + String(data)).slice(-10_000);
        if (!output.includes("listening on")) return;
        clearTimeout(timer);
        resolve();
      };
      child.stdout?.on("data", read);
      child.stderr?.on("data", read);
      child.on("error", reject);
      child.on("exit", () => reject(new Error(`the node on ${name} ended:\n${output}`)));
    });
    return new DemoNode(name, port, child);
  }

  get pid(): number | undefined {
    return this.#process.pid;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  get clientId(): string {
    return `client-on-${this.name}`;
  }

  kill(): void {
    this.#process.kill("SIGKILL");
  }

  /**
   * Disconnects the node's plain client. Used before the node shuts down, because a plain client does not
   * follow the redirect to another node.
   */
  disconnect(): void {
    this.#client?.close();
  }

  /**
   * Shuts the node down, as a deployment does. It uses the HTTP API, because on Windows each signal kills at once.
   * Resolves with the output of the node during the shutdown.
   */
  async leave(): Promise<string> {
    const ended = new Promise((resolve) => this.#process.once("exit", resolve));
    let output = "";
    this.#process.stdout?.on("data", (text) => output += String(text));
    await this.#request("/api/shutdown", { method: "POST" });
    await ended;
    return output.trim();
  }

  async stop(): Promise<void> {
    this.#client?.close();
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    const ended = new Promise((resolve) => this.#process.once("exit", resolve));
    this.#process.kill("SIGTERM");
    const timer = setTimeout(() => this.kill(), 5_000);
    await ended;
    clearTimeout(timer);
  }

  /** Connects a plain WebSocket client to this node, and subscribes it to the channel `ROOM`. */
  async connect(): Promise<void> {
    const client = new WebSocket(`ws://127.0.0.1:${this.port}/ws?id=${this.clientId}&channel=${ROOM}`);
    this.#client = client;
    client.binaryType = "arraybuffer";
    client.addEventListener("message", ({ data }) => {
      if (typeof data === "string") this.#awaited.get(data)?.(performance.now());
      else this.receivedBytes += data.byteLength;
    });
    await new Promise<void>((resolve, reject) => {
      client.addEventListener("open", () => resolve());
      client.addEventListener(
        "error",
        () => reject(new Error(`no client can connect to the node on ${this.name}`)),
      );
    });
  }

  /** Resolves with the time at which this node's client receives `text`. */
  awaitMessage(text: string, limitMs: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const late = (): void => {
        this.#awaited.delete(text);
        reject(
          new Error(`the client on ${this.name} did not get ${JSON.stringify(text)} within ${limitMs} ms`),
        );
      };
      const timer = setTimeout(late, limitMs);
      this.#awaited.set(text, (at) => {
        clearTimeout(timer);
        this.#awaited.delete(text);
        resolve(at);
      });
    });
  }

  /** Waits until this node's client has received `bytes` in total. Gives up after `REQUEST_MS`. */
  async awaitBytes(bytes: number): Promise<void> {
    const end = performance.now() + REQUEST_MS;
    while (this.receivedBytes < bytes && performance.now() < end) {
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }

  async view(): Promise<ClusterView> {
    return await this.#request("/api/cluster") as ClusterView;
  }

  /** Asks this node to send a message to a connection, which may be on any node. */
  async send(connectionId: string, text: string): Promise<{ outcome: Outcome }> {
    const headers = { "content-type": "text/plain" };
    return await this.#request(`/api/messages/${connectionId}`, { method: "POST", headers, body: text }) as {
      outcome: Outcome;
    };
  }

  async sendBatch(connectionIds: readonly string[], text: string): Promise<Record<string, Outcome>> {
    const headers = { "content-type": "application/json" };
    const body = JSON.stringify({ connectionIds, text });
    return (await this.#request("/api/messages", { method: "POST", headers, body }) as {
      results: Record<string, Outcome>;
    }).results;
  }

  /** Returns the ids of the clients in the room, in alphabetical order. */
  async members(): Promise<string[]> {
    const { members } = await this.#request(`/api/channels/${ROOM}`) as { members: Member[] };
    return members.map(({ connectionId }) => connectionId).sort();
  }

  /** Asks this node to send a message to all clients in a channel. Returns `Published.connections`. */
  async publish(text: string, channel: string = ROOM): Promise<number> {
    const init = { method: "POST", headers: { "content-type": "text/plain" }, body: text };
    return (await this.#request(`/api/channels/${channel}`, init) as Published).connections;
  }

  /**
   * Uploads `body`, which has `bytes` bytes, to this node. The node streams it to the connection, which may be on
   * any node.
   */
  stream(connectionId: string, body: Iterable<Uint8Array>, bytes: number): Promise<Streamed> {
    const path = `${this.url}/api/streams/${connectionId}?delivery=chunks`;
    const init = { method: "PUT", headers: { "content-length": bytes }, timeout: STREAM_MS };
    return new Promise((resolve, reject) => {
      const upload = request(path, init, (answer) => {
        let text = "";
        answer.on("data", (part) => text += String(part));
        answer.on("end", () => resolve(JSON.parse(text) as Streamed));
      });
      upload.on("error", reject);
      upload.on("timeout", () => upload.destroy(new Error(`a stream to ${connectionId} makes no progress`)));
      Readable.from(body).pipe(upload);
    });
  }

  /** Writes to the replicated state. Returns false if the write was not acknowledged and may be lost. */
  async put(key: string, value: string): Promise<boolean> {
    try {
      const answer = await fetch(`${this.url}/api/state/${key}`, {
        method: "PUT",
        body: value,
        signal: AbortSignal.timeout(REQUEST_MS),
      });
      await answer.arrayBuffer();
      return answer.ok;
    } catch {
      return false;
    }
  }

  /** Reads from the replicated state. */
  async get(key: string): Promise<string | undefined> {
    const answer = await fetch(`${this.url}/api/state/${key}`, { signal: AbortSignal.timeout(REQUEST_MS) });
    const text = await answer.text();
    return answer.ok ? text : undefined;
  }

  async #request(path: string, init: RequestInit = {}): Promise<unknown> {
    return await (await fetch(`${this.url}${path}`, { ...init, signal: AbortSignal.timeout(REQUEST_MS) }))
      .json();
  }
}

/** The whole cluster of the demonstration. */
export class Demo {
  readonly nodes: DemoNode[] = [];
  readonly #blocked: readonly string[];
  readonly #ports = new Map<Runtime, number>();

  /** `blocked` contains the names of two nodes that cannot reach each other, or is empty. */
  constructor(blocked: readonly string[]) {
    this.#blocked = blocked;
  }

  async startNode(name: Runtime): Promise<void> {
    // Choose the ports of all nodes before the first one starts. Each node gets a list of all nodes, so that
    // they agree on which nodes form the cluster.
    for (const each of RUNTIMES) {
      if (!this.#ports.has(each)) this.#ports.set(each, await freePort([...this.#ports.values()]));
    }
    this.nodes.push(await this.#start(name));
  }

  /** Starts a node again after its process has ended. */
  async restart(node: DemoNode): Promise<void> {
    this.nodes.splice(this.nodes.indexOf(node), 1, await this.#start(node.name));
  }

  /** Returns the node that all of `nodes` regard as the leader, or undefined while they disagree. */
  async leader(nodes: readonly DemoNode[] = this.nodes): Promise<DemoNode | undefined> {
    const views = await Promise.all(nodes.map((node) => node.view()));
    const leaderId = views[0]?.leaderId;
    const agreed = views.every((view) => view.leaderId === leaderId) &&
      views.some(({ role }) => role === "leader");
    return agreed ? nodes.find(({ name }) => name === leaderId) : undefined;
  }

  async pause(ms: number): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, ms));
  }

  async #start(name: Runtime): Promise<DemoNode> {
    const others = RUNTIMES.filter((each) => each !== name).map((each) => this.#ports.get(each) as number);
    return await DemoNode.start(name, this.#ports.get(name) as number, others, this.#blockedBy(name));
  }

  async connect(node: DemoNode): Promise<void> {
    await this.nodes.find(({ name }) => name === node.name)?.connect();
  }

  async isWhole(): Promise<boolean> {
    const views = await Promise.all(this.nodes.map((node) => node.view()));
    return views.every(({ nodes }) =>
      nodes.filter(({ status }) => status === "up").length === this.nodes.length
    );
  }

  async knowsAll(nodes: readonly DemoNode[]): Promise<boolean> {
    const views = await Promise.all(nodes.map((node) => node.view()));
    return views.every(({ connections }) => connections.total === nodes.length);
  }

  /** Whether `others` report `gone` as down and have forgotten its connections. */
  async forgot(gone: DemoNode, others: readonly DemoNode[]): Promise<boolean> {
    const views = await Promise.all(others.map((node) => node.view()));
    return views.every(({ nodes, connections }) =>
      connections.total === others.length &&
      nodes.some(({ nodeId, status }) => nodeId === gone.name && status === "down")
    );
  }

  /**
   * Polls until `condition` holds, and returns how many ms that took. Rejects after `limitMs`, with an error
   * that names `what`. Polling backs off, because a typical `condition` sends a request to every node.
   */
  async until(what: string, limitMs: number, condition: () => Promise<boolean>): Promise<number> {
    const from = performance.now();
    while (!await condition()) {
      const waitedMs = performance.now() - from;
      if (waitedMs > limitMs) throw new Error(`${what}: not within ${limitMs} ms`);
      await this.pause(Math.max(20, waitedMs / 10));
    }
    return performance.now() - from;
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /**
   * Returns the peer whose packets the node `name` must drop, if any. Dropping packets at one end is enough
   * to block a link, so only the first node in `#blocked` does so.
   */
  #blockedBy(name: string): string | undefined {
    return this.#blocked[0] === name ? this.#blocked[1] : undefined;
  }
}

/** Returns a free port that is not in `taken`. The kernel may offer a port again while no node listens on it. */
export async function freePort(taken: readonly number[]): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  await new Promise((resolve) => server.close(resolve));
  if (address === null || typeof address === "string") throw new Error("no free port");
  return taken.includes(address.port) ? await freePort(taken) : address.port;
}
