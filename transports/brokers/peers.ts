/** The nodes that have introduced themselves over a broker, and their channels. */

/** The maximum number of known nodes. The least recently introduced node is evicted first. */
const PEERS_MAX = 4_096;

export class BrokerPeers {
  /** The nodeIds by channel, least recently introduced first. */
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

  /** Remembers that `nodeId` has introduced itself and subscribes to `channel`. */
  introduce(nodeId: string, channel: string): void {
    this.#nodeIds.delete(channel);
    this.#nodeIds.set(channel, nodeId);
    this.#channels.set(nodeId, channel);
    if (this.#nodeIds.size <= PEERS_MAX) return;
    for (const [oldChannel, oldNodeId] of this.#nodeIds) {
      this.#nodeIds.delete(oldChannel);
      // A node moves to a new channel when its secret changes. Evicting the old channel must not remove the
      // new one.
      if (this.#channels.get(oldNodeId) === oldChannel) this.#channels.delete(oldNodeId);
      break;
    }
  }
}
