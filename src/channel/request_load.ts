/** A waiting request takes up to 6.5 KB, so this many take up to 130 MB. */
const NODE_REQUESTS_MAX = 20_000;
/** Even on an overloaded node, a client may have this many requests pending, plus `connectionChannelsMax`. */
const CLIENT_REQUESTS_MIN = 1_000;

/**
 * Counts the unanswered channel requests of this node's clients. Even a client without rights can send requests
 * faster than `authorize` answers, so an overloaded node refuses the clients that have unusually many.
 */
export class RequestLoad {
  readonly #clientShare: number;
  #count = 0;

  constructor(connectionChannelsMax: number) {
    this.#clientShare = CLIENT_REQUESTS_MIN + connectionChannelsMax;
  }

  /** Counts a new request of a client that has `openRequests` already. Returns false if it must be refused. */
  take(openRequests: number): boolean {
    if (this.#count >= NODE_REQUESTS_MAX && openRequests >= this.#clientShare) return false;
    this.#count++;
    return true;
  }

  /** Must be called when a counted request has been answered. */
  give(): void {
    this.#count--;
  }
}
