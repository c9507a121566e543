import { sleep } from "../lib/clock.ts";
import { FlotillaError, notRunning, shown } from "../lib/errors.ts";
import { ClusterManager } from "./manager.ts";

/** How long a guest waits for the first answer of any node, in milliseconds. */
const FIRST_NODE_MS_MAX = 5_000;
/** After the first node has answered, a guest waits at most this many milliseconds for the other nodes. */
const OTHER_NODES_MS_MAX = 1_000;
const POLL_MS = 5;

/**
 * A short-lived node, for example in a serverless request or a Cloudflare Durable Object. It sends messages
 * to the clients of the cluster and leaves. It has no clients of its own and takes no part in Raft. Other
 * nodes cannot connect to it.
 */
export class Guest extends ClusterManager {
  #hasStarted = false;

  /**
   * Resolves when this node is connected to the other nodes, so that it can reach every client of the
   * cluster. If only some nodes answer in time, resolves without the others. If no node answers, shuts down
   * and rejects with `timeout`; other guests and witnesses do not count. Rejects with `not-running` if the
   * guest stops while it waits. With `engine`, it also resolves if Redis shows that no node runs.
   */
  override async start(): Promise<void> {
    await super.start();
    try {
      await this.#meetHost();
    } catch (thrown) {
      if (this.running) await this.shutdown({ force: true });
      throw thrown;
    }
    await this.#until(
      OTHER_NODES_MS_MAX,
      () => !this.node.links.isDiscovering && this.node.statuses.hasMetAll,
    );
    this.#hasStarted = true;
  }

  /**
   * A broker transport ends its discovery soon after the first answer, and so overlooks a node that is busy.
   * A guest could leave before that node answers. So discovery lasts until `start()` has also waited for the
   * nodes that the peers have named.
   *
   * After that, only a named node is worth waiting for. A broker also reports other guests, and these may
   * leave before their handshake has finished.
   */
  protected override get isDiscovering(): boolean {
    return !this.#hasStarted || (this.node.links.isDiscovering && !this.node.statuses.hasMetAll);
  }

  /** Always throws `unsupported`, because a guest has no clients of its own. */
  override registerConnection(connectionId: string): void {
    throw new FlotillaError(
      "unsupported",
      `cannot register ${shown(connectionId)}: a guest has no clients of its own`,
    );
  }

  async #meetHost(): Promise<void> {
    const { links, logger, store: { engine } } = this.node;
    const isDone = async (): Promise<boolean> => {
      if (this.node.statuses.hasMetHost || engine === undefined || await engine.hasLeader()) {
        return this.node.statuses.hasMetHost;
      }
      logger.warn("no node of the cluster runs, so this guest reaches only the data in Redis");
      return true;
    };
    if (engine !== undefined) {
      await this.#until(
        OTHER_NODES_MS_MAX,
        () => this.node.statuses.hasMetHost || (!links.isDiscovering && this.node.statuses.hasMetAll),
      );
      if (await isDone()) return;
    }
    await this.#until(FIRST_NODE_MS_MAX, () => this.node.statuses.hasMetHost);
    if (await isDone()) return;
    const why = `no node of the cluster answered within ${FIRST_NODE_MS_MAX} ms`;
    throw new FlotillaError("timeout", `cannot start the guest ${shown(this.nodeId)}: ${why}`);
  }

  async #until(timeoutMs: number, condition: () => boolean): Promise<void> {
    const { clock } = this.node;
    const deadline = clock.now() + timeoutMs;
    while (this.running && !condition() && clock.now() < deadline) await sleep(clock, POLL_MS);
    if (!this.running) throw notRunning(`start the guest ${shown(this.nodeId)}`, false);
  }
}
