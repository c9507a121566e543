/** The options of the directory, their defaults, and its limits. */
export interface DirectoryOptions {
  /**
   * What `resolve()` does if a connection is unknown. `ask`: it asks the peers. `fail`: it reports at once
   * that no node has the connection.
   */
  readonly unknownConnection: "ask" | "fail";
  /** Milliseconds between two heartbeats. A heartbeat contains the digest of this node's claims. */
  readonly directoryHeartbeatMs: number;
  /**
   * How far the clock of a peer may be ahead of this node's clock, in milliseconds. If the stamp of a peer's
   * claim is further ahead, this node does not advance its own stamps to it.
   *
   * The default is a day, because a clock is wrong by some hours if somebody has set it to the local time
   * instead of UTC. Stamps only order the claims, so stamps that are ahead of the real time do no harm.
   */
  readonly clockSkewMaxMs: number;
  /** How many milliseconds this node waits for the peers' answers to a question. */
  readonly askTimeoutMs: number;
  /** How long this node caches the result that no node has a given connection, in milliseconds. */
  readonly nobodyTtlMs: number;
}

export const DIRECTORY_DEFAULTS: DirectoryOptions = {
  unknownConnection: "ask",
  directoryHeartbeatMs: 2_000,
  clockSkewMaxMs: 86_400_000,
  askTimeoutMs: 1_000,
  nobodyTtlMs: 1_000,
};

/**
 * The limit for questions in flight about unknown connections. Also the limit, for each peer, for requests in
 * flight for details and for listings.
 */
export const QUESTIONS_MAX = 10_000;
/** How many connectionIds this node caches as "not found on any node". */
export const NOBODY_IDS_MAX = 10_000;
/**
 * The most characters that the names and values of all tags of a connection may have together. Each tag adds
 * one more to the count.
 */
export const TAGS_CHARS_MAX = 8_192;
/** The most characters that a connection's endpoint may have. */
export const ENDPOINT_CHARS_MAX = 2_048;
/** The most characters that a connection's remote address may have. */
export const REMOTE_ADDRESS_CHARS_MAX = 256;
/** How many connections one call of `Directory.list` can return. */
export const PAGE_CONNECTIONS_MAX = 10_000;
