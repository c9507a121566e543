/** Starts one node on each runtime. The nodes send streams to each other's clients. */
import type { StreamDelivery, StreamResult } from "../../../../src/delivery/stream/contract.ts";
import type { ClusterView } from "../../../../src/node/contract.ts";
import { type Child, startChild } from "../../../support/child.ts";
import { freePort } from "../../../support/free_port.ts";
import { commandFor, ROOT, type Runtime, RUNTIMES } from "../../../support/runtimes.ts";
import { TcpProxy } from "../../../support/tcp_proxy.ts";
import { until } from "../../../support/until.ts";

/** The settings of a worker process. */
export interface WorkerJob {
  readonly nodeId: string;
  readonly port: number;
  /** The port at which other nodes reach this node: its own port, or that of a proxy in front of it. */
  readonly reachedAt: number;
  readonly nodes: readonly string[];
}

/** A request to send a stream of random bytes. */
export interface Sending {
  readonly connectionId: string;
  readonly bytes: number;
  readonly seed: number;
  readonly delivery?: StreamDelivery;
  readonly chunkSize?: number;
}

export interface Sent extends StreamResult {
  /** The SHA-256 of all data that the source yielded. */
  readonly sha256: string;
  /** The peak increase in the sender's memory use during the stream. */
  readonly grownBytes: number;
}

/** The arguments of the command that connects a client and waits until the client has received a stream. */
export interface Receiving {
  readonly key: string;
  readonly url: string;
  /** Whether the client uses the SDK. */
  readonly sdk: boolean;
  /** The length of the stream. The client has finished when it has received this number of bytes. */
  readonly bytes: number;
}

export interface WasReceived {
  readonly bytes: number;
  readonly messages: number;
  readonly longest: number;
  readonly sha256: string;
  readonly error?: string;
}

const UP_MS = 15_000;

export class StreamNode {
  readonly runtime: Runtime;
  readonly port: number;
  readonly child: Child;

  constructor(runtime: Runtime, port: number, child: Child) {
    this.runtime = runtime;
    this.port = port;
    this.child = child;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  async view(): Promise<ClusterView> {
    return await (await fetch(`${this.url}/api/cluster`)).json() as ClusterView;
  }

  async knows(connectionId: string): Promise<boolean> {
    const { status, body } = await fetch(`${this.url}/api/connections/${connectionId}`);
    await body?.cancel();
    return status === 200;
  }

  send(sending: Sending): Promise<Sent> {
    return this.#post("/send", sending) as Promise<Sent>;
  }

  /** Connects a client in this process to `node`. Call `received()` to find out what has arrived. */
  async receive(receiving: Omit<Receiving, "url">, node: StreamNode): Promise<void> {
    await this.#post("/receive", { ...receiving, url: `ws://127.0.0.1:${node.port}/ws?id=${receiving.key}` });
  }

  async received(key: string): Promise<WasReceived> {
    return await (await fetch(`${this.url}/received/${key}`)).json() as WasReceived;
  }

  /** Returns the number of bytes streamed to `connectionId` so far, as reported by `onProgress`. */
  async sentBytes(connectionId: string): Promise<number> {
    return Number(await (await fetch(`${this.url}/sent/${connectionId}`)).text());
  }

  async #post(path: string, body: unknown): Promise<unknown> {
    return await (await fetch(`${this.url}${path}`, { method: "POST", body: JSON.stringify(body) })).json();
  }
}

/**
 * One node on each runtime. If `proxied` is true, the nodes are connected through proxies that can cut the
 * connections.
 */
export class StreamFleet implements AsyncDisposable {
  readonly nodes: readonly StreamNode[];
  readonly proxies: readonly TcpProxy[];

  private constructor(nodes: readonly StreamNode[], proxies: readonly TcpProxy[]) {
    this.nodes = nodes;
    this.proxies = proxies;
  }

  static async start({ proxied = false }: { proxied?: boolean } = {}): Promise<StreamFleet> {
    const nodes: StreamNode[] = [];
    const proxies: TcpProxy[] = [];
    const reached: string[] = [];
    for (const runtime of RUNTIMES) {
      const port = await freePort();
      const proxy = proxied ? await TcpProxy.start(port) : undefined;
      if (proxy !== undefined) proxies.push(proxy);
      const reachedAt = proxy?.port ?? port;
      const job: WorkerJob = { nodeId: runtime, port, reachedAt, nodes: [...reached] };
      const [command, args] = commandFor(runtime, `${ROOT}/test/delivery/stream/processes/stream_worker.ts`);
      const child = startChild(command, args, { env: { FLOTILLA_WORKER: JSON.stringify(job) } });
      await child.waitFor(/^ready$/m);
      nodes.push(new StreamNode(runtime, port, child));
      reached.push(`ws://127.0.0.1:${reachedAt}/${runtime}`);
    }
    const fleet = new StreamFleet(nodes, proxies);
    await until("all nodes have met", () => fleet.isWhole(), UP_MS);
    return fleet;
  }

  async isWhole(): Promise<boolean> {
    return (await Promise.all(this.nodes.map((node) => node.view()))).every(isWhole);
  }

  node(runtime: Runtime): StreamNode {
    return this.nodes.find((node) => node.runtime === runtime) as StreamNode;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map(({ child }) => child.kill()));
    for (const proxy of this.proxies) await proxy[Symbol.asyncDispose]();
  }
}

function isWhole({ nodes }: ClusterView): boolean {
  return nodes.filter(({ status }) => status === "up").length === RUNTIMES.length;
}
