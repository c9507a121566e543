/** Runs a cluster for the benchmarks of logs, with one process of `log_node.ts` for each node. */
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../test/support/free_port.ts";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { until } from "../../test/support/until.ts";
import type { Order, Standing } from "./log_node.ts";
import { startOn, startTogether } from "./start.ts";
import type { Worker } from "./worker.ts";

const FILE = `${ROOT}/bench/support/log_node.ts`;
const SETTLED_MS_MAX = 30_000;

export type Storage = "memory" | "disk";

export interface LogNodesOptions {
  readonly runtimes: readonly Runtime[];
  readonly storage: Storage;
  /** The option `logs.store`. */
  readonly store?: string | undefined;
  /** A folder for the CPU profiles of the nodes. */
  readonly profiles?: string | undefined;
}

export interface LogNode extends Worker, Order {
  readonly runtime: Runtime;
}

export class LogNodes implements AsyncDisposable {
  nodes: readonly LogNode[] = [];
  readonly #options: LogNodesOptions;
  readonly #folder = mkdtempSync(join(tmpdir(), "flotilla-bench-logs-"));
  #held = new AsyncDisposableStack();

  private constructor(options: LogNodesOptions) {
    this.#options = options;
  }

  /** Resolves when all nodes vote and agree on a leader. */
  static async start(options: LogNodesOptions): Promise<LogNodes> {
    await using starting = new AsyncDisposableStack();
    const cluster = starting.use(new LogNodes(options));
    const places: { runtime: Runtime; port: number }[] = [];
    for (const runtime of options.runtimes) places.push({ runtime, port: await freePort() });
    await cluster.#startAll(places);
    starting.move();
    return cluster;
  }

  /** Stops all nodes, and starts them again with the same folders. */
  async restart(): Promise<void> {
    await this.#stopAll();
    await this.#startAll(this.nodes);
  }

  /** Starts a further node, which the caller must dispose. It is not among `nodes`. */
  async join(runtime: Runtime): Promise<LogNode> {
    return await this.#start(runtime, await freePort(), this.nodes);
  }

  /** Waits until all nodes vote and agree on a leader. */
  async #settle(): Promise<void> {
    await until("the nodes to agree on a leader", async () => {
      const standings = await this.askAll<Standing>("standing");
      const leader = standings.find(({ role }) => role === "leader");
      return standings.every((each) =>
        each === leader || (each.role === "follower" && each.leaderId === leader?.nodeId)
      );
    }, SETTLED_MS_MAX);
  }

  askAll<Answer>(command: string, argument?: unknown): Promise<Answer[]> {
    return Promise.all(this.nodes.map((node) => node.ask(command, argument) as Promise<Answer>));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stopAll();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #startAll(places: readonly Pick<LogNode, "runtime" | "port">[]): Promise<void> {
    this.#held = new AsyncDisposableStack();
    this.nodes = await startTogether(
      this.#held,
      places.map(({ runtime, port }) => this.#start(runtime, port, places)),
    );
    await this.#settle();
  }

  /** Stops the nodes at the same time, so that none of them sees the others leave. */
  async #stopAll(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
    await this.#held.disposeAsync();
  }

  async #start(runtime: Runtime, port: number, peers: readonly Pick<LogNode, "port">[]): Promise<LogNode> {
    const { storage, profiles: folder } = this.#options;
    const order: Order = {
      port,
      nodes: peers.map((peer) => `ws://127.0.0.1:${peer.port}`),
      dataDir: storage === "disk" ? join(this.#folder, String(port)) : undefined,
      store: this.#options.store,
      isJoining: !peers.some((peer) => peer.port === port),
    };
    const profile = folder === undefined ? undefined : { folder, name: `${runtime}-${storage}-${port}` };
    return {
      ...await startOn({ runtime, file: FILE, args: [JSON.stringify(order)], profile }),
      ...order,
      runtime,
    };
  }
}

/** Returns the size of the files in a node's `dataDir`. */
export function diskBytesOf({ dataDir }: Order): number {
  if (dataDir === undefined) return 0;
  const sizeOf = (file: string): number =>
    statSync(join(dataDir, file), { throwIfNoEntry: false })?.size ?? 0;
  return readdirSync(dataDir).reduce((sum, file) => sum + sizeOf(file), 0);
}

export function clientUrlOf({ port }: Order): string {
  return `ws://127.0.0.1:${port}/ws`;
}
