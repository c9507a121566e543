/** Tracks the peers discovered through a broker, and the broker channel to which each peer subscribes. */

/**
 * The maximum number of peers to remember. Beyond that, the peer that has gone longest without introducing
 * itself is evicted.
 */
const PEERS_MAX = 4_096;

export class BrokerPeers {
  /**
   * Maps each peer's broker channel to its nodeId, or to null if the channel is ignored. Ordered by when each peer
   * last announced itself, oldest first.
   */
  readonly #nodeIds = new Map<string, string | null>();
  readonly #channels = new Map<string, string>();
  /** The peers whose channel belongs to this node's database. */
  readonly #inDatabase = new Set<string>();

  get size(): number {
    return this.#channels.size;
  }

  /** Returns the channel to which `nodeId` subscribes, if that node is known. */
  channelOf(nodeId: string): string | undefined {
    return this.#channels.get(nodeId);
  }

  isInDatabase(nodeId: string): boolean {
    return this.#inDatabase.has(nodeId);
  }

  /** Returns the node that subscribes to `channel`: undefined if it is unknown, and null if it is ignored. */
  nodeAt(channel: string): string | null | undefined {
    return this.#nodeIds.get(channel);
  }

  /** Records that the node `nodeId` listens on `channel`. */
  introduce(nodeId: string, channel: string, isInDatabase = false): void {
    this.#channels.set(nodeId, channel);
    if (isInDatabase) this.#inDatabase.add(nodeId);
    else this.#inDatabase.delete(nodeId);
    this.#remember(channel, nodeId);
  }

  /** Records that packets from `channel` are not meant for this node, until a node is introduced there. */
  ignore(channel: string): void {
    this.#forget(channel);
    this.#remember(channel, null);
  }

  #remember(channel: string, nodeId: string | null): void {
    this.#nodeIds.delete(channel);
    this.#nodeIds.set(channel, nodeId);
    if (this.#nodeIds.size <= PEERS_MAX) return;
    const [oldest] = this.#nodeIds.keys();
    this.#forget(oldest as string);
  }

  #forget(channel: string): void {
    const nodeId = this.#nodeIds.get(channel);
    this.#nodeIds.delete(channel);
    // Keeps the node's entry if it points to a newer channel. A node gets a new channel when its secret
    // changes.
    if (typeof nodeId !== "string" || this.#channels.get(nodeId) !== channel) return;
    this.#channels.delete(nodeId);
    this.#inDatabase.delete(nodeId);
  }
}
