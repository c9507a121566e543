import type { Directory } from "../delivery/directory/directory.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import { type Clock, every, type Timer } from "../lib/clock.ts";
import type { Links } from "../peers/link/contract.ts";
import type { Departures } from "./departures.ts";
import type { NodeStatuses } from "./node_status.ts";
import type { Overview } from "./overview.ts";
import type { Redirects } from "./redirects.ts";
import { Spread } from "./spread.ts";

const STEP_MS = 1_000;
/**
 * A node moves clients away only if its number of clients is above `SHARE_MAX` times the average, and at
 * least `SURPLUS_MIN` above the average.
 */
const SHARE_MAX = 1.1;
const SURPLUS_MIN = 5;
/**
 * The fraction of its surplus (its clients above the average) that a node moves in each step. Most of the
 * surplus is gone after a few minutes.
 */
const STEP_SHARE = 1 / 60;
const STEP_CLIENTS_MAX = 100;
/**
 * The maximum number of clients examined per step. Higher than `STEP_CLIENTS_MAX`, because some clients
 * cannot be redirected.
 */
const STEP_CONSIDERED_MAX = 10_000;
/** How often an SDK client tries to move. A load balancer may lead it back to this node each time. */
const ATTEMPTS_MAX = 4;

export interface RebalanceParts {
  readonly clock: Clock;
  readonly links: Pick<Links, "nodeId">;
  readonly overview: Pick<Overview, "nodes">;
  readonly redirects: Redirects;
  readonly departures: Departures;
  readonly streams: Pick<ClusterStreams, "isBusy">;
  readonly directory: Pick<Directory, "localConnections" | "lastHandle">;
  readonly statuses: Pick<NodeStatuses, "onTarget">;
}

/**
 * Moves some of this node's clients to other nodes. Rebalancing begins when another node starts to accept
 * clients, either at its startup or after a drain.
 *
 * Only the clients that are connected at that moment can be moved, each at most once. So no client is
 * redirected in a loop, even if a load balancer always sends the client back to this node.
 */
export class Rebalance {
  readonly #parts: RebalanceParts;
  readonly #spread = new Spread();
  /** The handle of the last client that `#move()` has considered. */
  #consideredHandle = 0;
  /**
   * The handle of this node's newest client when the rebalancing began. Handles increase, so clients with
   * higher handles have connected later.
   */
  #lastHandle = 0;
  #steps: Timer | undefined;

  constructor(parts: RebalanceParts) {
    this.#parts = parts;
    parts.statuses.onTarget = () => {
      this.#consideredHandle = 0;
      this.#lastHandle = parts.directory.lastHandle;
    };
  }

  start(): void {
    this.#steps ??= every(this.#parts.clock, STEP_MS, () => this.#step());
  }

  stop(): void {
    this.#steps?.cancel();
  }

  #step(): void {
    if (this.#lastHandle === 0) return;
    const { links, overview } = this.#parts;
    const nodes = overview.nodes();
    // Waits while a node is being drained. The clients of that node are still arriving on other nodes, so the
    // average is not final yet.
    if (nodes.some(({ draining, connections }) => draining && connections > 0)) return;
    const targets = nodes.filter(({ status, draining, publicUrl }) =>
      status === "up" && !draining && publicUrl !== null
    );
    const average = targets.reduce((sum, { connections }) => sum + connections, 0) / targets.length;
    const own = targets.find(({ nodeId }) => nodeId === links.nodeId)?.connections ?? 0;
    if (own <= average * SHARE_MAX || own - average < SURPLUS_MIN) return;
    this.#spread.update(targets.filter(({ connections }) => connections < average));
    this.#move(Math.min(Math.ceil((own - average) * STEP_SHARE), STEP_CLIENTS_MAX));
  }

  #move(count: number): void {
    const { departures, directory, redirects, streams } = this.#parts;
    let target = this.#spread.next();
    let [moved, considered] = [0, 0];
    for (const connection of directory.localConnections()) {
      if (connection.handle <= this.#consideredHandle) continue;
      if (connection.handle > this.#lastHandle) break;
      if (moved === count || considered++ === STEP_CONSIDERED_MAX) return;
      this.#consideredHandle = connection.handle;
      const { connectionId, details: { endpoint, ownId }, outbox } = connection;
      const canMove = target !== undefined && departures.canMove(connection);
      if (
        !outbox.open || (canMove ? outbox.openQuestions : outbox.openRequests) > 0 || streams.isBusy(outbox)
      ) continue;
      // A slow upload could outlast the time that a redirected client gets for its last messages.
      if (outbox.sink.isUploading === true || departures.isMoving(connection)) continue;
      const url = redirects.urlAt(target, endpoint, ownId ? connectionId : null);
      if (!redirects.canSend(outbox, url)) continue;
      if (canMove && url !== undefined) {
        let attempts = 1;
        departures.start(connection, url, () => attempts++ < ATTEMPTS_MAX ? url : undefined);
      } else redirects.send(connection, url);
      target = this.#spread.next();
      moved++;
    }
    this.#lastHandle = 0;
  }
}
