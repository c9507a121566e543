export interface NodeRequestOptions {
  /** The deadline, in milliseconds after the call. Default: the option `deliveryTimeoutMs`. */
  readonly timeoutMs?: number;
  /** Aborting this signal stops the wait. */
  readonly signal?: AbortSignal;
}

/**
 * Waits until this node has discovered its peers. Resolves with the unused part of `timeoutMs`, or with
 * undefined if no timeout was given. Concurrent calls resolve in the order in which they were made. Rejects
 * with `timeout`, `aborted` or `not-running`.
 *
 * Pass `timeoutMs` only if the application has set it. Discovery must not count towards the default delivery
 * timeout, or one unresponsive peer could make messages to healthy nodes time out.
 */
export type Joined = (options?: NodeRequestOptions) => Promise<number | undefined>;
