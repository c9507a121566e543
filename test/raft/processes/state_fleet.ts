/**
 * Runs real nodes (`examples/node.ts`) with a replicated state on several runtimes. Tests can kill and
 * restart them.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClusterView } from "../../../src/node/contract.ts";
import { reasonOf } from "../../../src/lib/errors.ts";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { nodeCommand, type Runtime } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { agreedLeader, isSettled, type Leadership, viewText } from "./agreement.ts";

/** Time limit for a request to `/api/cluster`, which a working node answers at once. */
const VIEW_TIMEOUT_MS = 1_000;
/** Default time limit of `untilNodes()`: long enough for an election or a restart on a busy machine. */
const PATIENCE_MS = 30_000;
/** If a node does not answer, error messages show this many characters of its output. */
const SHOWN_CHARS = 500;

interface NodeSpec {
  readonly nodeId: string;
  readonly runtime: Runtime;
  readonly port: number;
  /** Folder for the node's state; undefined if the state is kept in memory. */
  readonly dataDir: string | undefined;
  readonly flags: readonly string[];
}

export class StateNode {
  readonly nodeId: string;
  readonly runtime: Runtime;
  #spec: NodeSpec;
  #child: Child | undefined;

  constructor(spec: NodeSpec) {
    this.nodeId = spec.nodeId;
    this.runtime = spec.runtime;
    this.#spec = spec;
  }

  /** URL of the node's HTTP API: `http://127.0.0.1:port`. */
  get url(): string {
    return `http://127.0.0.1:${this.#spec.port}`;
  }

  /**
   * True from `start()` to `kill()`. It stays true if the process crashes, so that tests do not mistake a
   * crash for a deliberate kill.
   */
  get running(): boolean {
    return this.#child !== undefined;
  }

  /** What the node has printed since it was last started. Empty after `kill()`. */
  get output(): string {
    return this.#child?.output ?? "";
  }

  /** Starts or restarts the node. Resolves when it is listening. */
  async start(): Promise<void> {
    if (this.#child !== undefined) throw new Error(`${this.nodeId} is already running`);
    const { nodeId, port, dataDir, flags } = this.#spec;
    const storage = dataDir === undefined ? [] : ["--data-dir", dataDir];
    const args = ["--id", nodeId, "--port", String(port), ...storage, ...flags];
    this.#child = startChild(...nodeCommand(this.runtime, args));
    await this.#child.waitFor(/^listening on /m);
  }

  /** Kills the process with SIGKILL. Resolves when it has ended. */
  async kill(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    await child?.kill();
  }

  /**
   * Changes the port on which the node listens after its next start. The other nodes are still configured
   * with the old port.
   */
  moveTo(port: number): void {
    if (this.running) throw new Error(`${this.nodeId} is running: kill it before it moves to another port`);
    this.#spec = { ...this.#spec, port };
  }

  /** Deletes the node's data. The node must not be running. */
  wipe(): void {
    if (this.running) throw new Error(`${this.nodeId} is running: kill it before its data is wiped`);
    const { dataDir } = this.#spec;
    if (dataDir === undefined) throw new Error(`${this.nodeId} has no data on disk`);
    rmSync(dataDir, { recursive: true, force: true });
  }

  /** Fetches `/api/cluster`. Returns undefined if the request fails. */
  async view(): Promise<ClusterView | undefined> {
    if (!this.running) return undefined;
    try {
      const response = await fetch(`${this.url}/api/cluster`, {
        signal: AbortSignal.timeout(VIEW_TIMEOUT_MS),
      });
      return response.ok ? await response.json() as ClusterView : undefined;
    } catch {
      return undefined;
    }
  }
}

/**
 * Waits until `condition` is true. Rejects if `limitMs` passes first or `condition` throws. The error shows each
 * node's current view of the cluster.
 */
export async function untilNodes(
  nodes: readonly StateNode[],
  what: string,
  condition: () => boolean | Promise<boolean>,
  limitMs: number = PATIENCE_MS,
): Promise<void> {
  try {
    await until(what, condition, limitMs);
  } catch (thrown) {
    const said = await Promise.all(
      nodes.map(async (node) =>
        viewText(await node.view()) ??
          `${node.nodeId}: no answer; it printed: ${node.output.slice(-SHOWN_CHARS)}`
      ),
    );
    throw new Error(`${reasonOf(thrown)}\n${said.join("\n")}`, { cause: thrown });
  }
}

export interface StateFleetOptions {
  /** Whether each node has a data folder. Default: the state is kept in memory. */
  readonly storage?: boolean;
  /** Additional flags of `examples/node.ts` for every node. */
  readonly flags?: readonly string[];
}

export class StateFleet implements AsyncDisposable {
  readonly nodes: readonly StateNode[];
  readonly #folder: string;

  private constructor(nodes: readonly StateNode[], folder: string) {
    this.nodes = nodes;
    this.#folder = folder;
  }

  /**
   * Starts one node for each of `runtimes`. The nodes are named a, b, c and so on, and each lists all others.
   * Resolves when all are listening.
   */
  static async start(
    runtimes: readonly Runtime[],
    { storage = false, flags = [] }: StateFleetOptions = {},
  ): Promise<StateFleet> {
    const folder = mkdtempSync(join(tmpdir(), "flotilla-state-"));
    const members: { readonly nodeId: string; readonly runtime: Runtime; readonly port: number }[] = [];
    for (const [index, runtime] of runtimes.entries()) {
      members.push({ nodeId: String.fromCharCode(97 + index), runtime, port: await freePort() });
    }
    const nodes = members.map((member) => {
      const others = members.filter((each) => each !== member);
      const list = others.map(({ nodeId, port }) => `ws://127.0.0.1:${port}/${nodeId}`).join(",");
      const nodeList = others.length === 0 ? [] : ["--nodes", list];
      const dataDir = storage ? join(folder, member.nodeId) : undefined;
      return new StateNode({ ...member, dataDir, flags: [...nodeList, ...flags] });
    });
    const fleet = new StateFleet(nodes, folder);
    try {
      await Promise.all(nodes.map((node) => node.start()));
      return fleet;
    } catch (thrown) {
      await fleet[Symbol.asyncDispose]();
      throw thrown;
    }
  }

  node(nodeId: string): StateNode {
    const found = this.nodes.find((node) => node.nodeId === nodeId);
    if (found === undefined) throw new Error(`no node ${nodeId} in this fleet`);
    return found;
  }

  async views(): Promise<(ClusterView | undefined)[]> {
    return await Promise.all(this.nodes.map((node) => node.view()));
  }

  /** Waits until a majority, including the leader itself, agrees on a leader. */
  async leadership(): Promise<Leadership> {
    let found: Leadership | undefined;
    await this.until("a majority agrees on a leader", async () => {
      found = agreedLeader(await this.views(), this.nodes.length);
      return found !== undefined;
    });
    return found as Leadership;
  }

  async leader(): Promise<StateNode> {
    return this.node((await this.leadership()).leaderId);
  }

  /**
   * Waits until every node answers, reports the same leader and has the same commit index. No client may
   * write while this method waits.
   */
  async settled(): Promise<void> {
    await this.until("all nodes are settled", async () => isSettled(await this.views()));
  }

  /** See `untilNodes()`. */
  until(what: string, condition: () => boolean | Promise<boolean>, limitMs?: number): Promise<void> {
    return untilNodes(this.nodes, what, condition, limitMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
