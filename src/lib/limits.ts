/** Limits that several layers share. */

/** The maximum length of a nodeId, in UTF-8 bytes. */
export const NODE_ID_BYTES_MAX = 128;
/** The maximum length of a connectionId, in UTF-8 bytes. */
export const CONNECTION_ID_BYTES_MAX = 256;
/** The maximum length of a channel name, in UTF-8 bytes. */
export const CHANNEL_BYTES_MAX = 255;
/** The maximum length of a node's public URL, in UTF-8 bytes. */
export const PUBLIC_URL_BYTES_MAX = 2_048;
/**
 * The maximum length of a close reason, in UTF-8 bytes: a close frame's 125-byte payload minus the 2-byte
 * close code (RFC 6455, 5.5).
 */
export const CLOSE_REASON_BYTES_MAX = 123;
/** The longest delay that the timers of every runtime support, in milliseconds. */
export const TIMER_MS_MAX = 2_147_483_647;
/** The maximum time that a new node spends discovering its peers and their connections, in ms. */
export const JOIN_MS_MAX = 5_000;
/** How long a reader of a log or a history waits for a store that is out of service, in ms. */
export const OUTAGE_MS = 30_000;
/** The default limit for one message from or to a client, in bytes: 16 MiB. */
export const MESSAGE_BYTES_MAX_DEFAULT = 16_777_216;

/** How long the SDK waits for a reply by default, in ms. */
export const REPLY_TIMEOUT_MS_DEFAULT = 10_000;
/** The same for an actor, whose reply may have to wait until the cluster has missed a crashed host. */
export const ACTOR_TIMEOUT_MS_DEFAULT = 30_000;
