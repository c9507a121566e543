/** The options of the directory, their defaults, and its limits. */
export interface DirectoryOptions {
  /**
   * What `resolve()` does if a connection is unknown. `ask`: it asks the peers. `fail`: it reports at once
   * that no node has the connection. While the node is still joining the cluster, `fail` behaves like `ask`.
   */
  readonly unknownConnection: "ask" | "fail";
  /** Milliseconds between two heartbeats. A heartbeat carries a digest of this node's directory entries. */
  readonly directoryHeartbeatMs: number;
  /**
   * How far the clock of a peer may be ahead of this node's clock, in milliseconds. This node does not
   * advance its hybrid logical clock to a timestamp that is further ahead.
   *
   * The default is a day, because a clock set to local time instead of UTC is off by hours. The timestamps
   * only decide which registration of a connectionId is newer, so they can safely be ahead of the real time.
   */
  readonly clockSkewMaxMs: number;
  /** The timeout for directory queries to peers, in milliseconds. */
  readonly askTimeoutMs: number;
  /** How long this node caches the result that no node owns a given connection, in milliseconds. */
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
 * The maximum number of requests in flight. Three kinds are counted separately: queries for unknown
 * connections, requests for connection details (per peer), and requests for connection lists (per peer).
 */
export const QUESTIONS_MAX = 10_000;
/** The maximum number of connectionIds in the "not found" cache. */
export const NOBODY_IDS_MAX = 10_000;
/** The maximum length of a connection's endpoint, in characters. */
export const ENDPOINT_CHARS_MAX = 2_048;
/** The maximum length of a connection's remote address, in characters. */
export const REMOTE_ADDRESS_CHARS_MAX = 256;
/** The maximum page size of `Directory.list`. */
export const PAGE_CONNECTIONS_MAX = 10_000;
