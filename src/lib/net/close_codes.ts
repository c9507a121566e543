/** The WebSocket close codes that the library sends. 4000–4999 are for private use (RFC 6455, 7.4.2). */
export const CLOSE = {
  /** The connection ended normally. */
  normal: 1000,
  /**
   * The node is shutting down, draining, or rebalancing its clients. For clients, the close reason is JSON:
   * `{"redirect":"ws://..."}` (the URL of another node), `{"reconnect":true}` or `{}`.
   */
  leaving: 1001,
  /** The other side violated the protocol that SDK clients use to talk to a node. */
  protocolError: 1002,
  /**
   * The node ran out of memory for partly received messages while this client was in the middle of sending a
   * message. The node also uses this code if it has queued too many of the client's messages and cannot pause
   * the socket or has no memory for them.
   */
  unfinished: 1008,
  /** A message from the client exceeded the size limit. */
  tooLarge: 1009,
  /** A handler on the server threw an error. */
  internal: 1011,
  /** The node has no memory for another client, or a client has taken too long to sign in or to move. */
  tryAgainLater: 1013,
  /** Credentials are missing or wrong. */
  unauthorized: 4001,
  /** The client reads too slowly and its queue is full. */
  slowConsumer: 4008,
  /**
   * Between nodes: the peer violated the protocol, did not finish the handshake, or now uses another
   * connection.
   */
  peerRefused: 4009,
  /** The node has answered a probe. The reason has the answer. */
  probed: 4200,
  /** No node has the kind of actor that the client has asked for. The SDK does not reconnect. */
  notFound: 4404,
  /** A newer connection with the same connectionId replaced this one. The client must not reconnect. */
  replaced: 4409,
  /** The client has taken more than its share of the actors' memory or store. The SDK does not reconnect. */
  overLimit: 4429,
} as const;

/** The reason with which the clients of an erased actor are closed. */
export const ACTOR_ERASED = "the actor was erased";

/** The code that is reported for a connection that ended without a close frame (RFC 6455, 7.1.5). */
export const ABNORMAL = 1006;

/**
 * The close reason sent with `CLOSE.unauthorized` when the credentials of a client have expired. The
 * client may connect again with new credentials.
 */
export const EXPIRED = "expired";

/** The close reason sent with `CLOSE.unauthorized` when new credentials belong to another user. The client ends. */
export const USER_CHANGED = "user-changed";

/** Precedes the application's own reason for a `CLOSE.unauthorized`. The client ends, and tries no other token. */
export const REFUSED = "refused: ";

/** The close reason sent with `CLOSE.leaving` when there is no other node to redirect the client to. */
export const NOWHERE = "{}";
