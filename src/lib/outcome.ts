/** The outcome of a delivery to one connection. The owner is the node to which the client is connected. */
export type Outcome =
  /** The owner node has written all the data to the kernel's socket buffer. */
  | "delivered"
  /**
   * The client's SDK has confirmed receipt. Only for streams, and for messages that request an
   * acknowledgement.
   */
  | "acknowledged"
  /** No node owns the connection. */
  | "not-found"
  /**
   * The connection closed before the owner node had written all the data to the kernel's socket buffer. The
   * client may still receive the data, because a closing socket sends what it has buffered.
   */
  | "closed"
  /** Too much data is queued for the connection or for its node. */
  | "backpressure"
  /** The message is longer than `messageBytesMax`. */
  | "too-large"
  /** The client does not use the SDK, so it cannot receive requests or framed streams. */
  | "unauthorized"
  /** The session with the client's node ended before that node answered. The data may have arrived. */
  | "node-lost"
  /**
   * The deadline passed, or the caller's signal fired, before the owner answered. The data may have arrived.
   */
  | "timeout";

/** All outcomes. Frames contain the index of an outcome in this list, so add new outcomes at the end. */
export const OUTCOMES: readonly Outcome[] = [
  "delivered",
  "acknowledged",
  "not-found",
  "closed",
  "backpressure",
  "too-large",
  "unauthorized",
  "node-lost",
  "timeout",
];

/** Whether the data have arrived: true for `delivered` and `acknowledged`. */
export function arrived(outcome: Outcome): outcome is "delivered" | "acknowledged" {
  return outcome === "delivered" || outcome === "acknowledged";
}
