/** Tracks the peers discovered through a broker, and the broker channel to which each peer subscribes. */

/**
 * The maximum number of peers to remember. Beyond that, the peer that has gone longest without introducing
 * itself is evicted.
 */
const PEERS_MAX = 4_096;

export class BrokerPeers {
  /**
   * Maps each peer's broker channel to its nodeId. Ordered by when each peer last announced itself, oldest
   * first.
   */
  readonly #nodeIds = new Map<string, string>();
  readonly #channels = new Map<string, string>();

  get size(): number {
    return this.#channels.size;
  }

  /** Returns the channel to which `nodeId` subscribes, if that node is known. */
  channelOf(nodeId: string): string | undefined {
    return this.#channels.get(nodeId);
  }

  /** Returns the node that subscribes to `channel`, if it is known. */
  nodeAt(channel: string): string | undefined {
    return this.#nodeIds.get(channel);
  }

  /** Records that the node `nodeId` listens on `channel`. */
  introduce(nodeId: string, channel: string): void {
    this.#nodeIds.delete(channel);
    this.#nodeIds.set(channel, nodeId);
    this.#channels.set(nodeId, channel);
    if (this.#nodeIds.size <= PEERS_MAX) return;
    for (const [oldChannel, oldNodeId] of this.#nodeIds) {
      this.#nodeIds.delete(oldChannel);
      // Keeps the node's entry if it points to a newer channel. A node gets a new channel when its secret
      // changes.
      if (this.#channels.get(oldNodeId) === oldChannel) this.#channels.delete(oldNodeId);
      break;
    }
  }
}
