/**
 * Heartbeats let a client and its node detect that they can no longer reach each other, although the socket
 * stays open. This happens when a machine loses its power or its network.
 *
 * Both sides follow the same rule. A side that has received nothing for a while sends a ping. A side that has
 * received nothing for `heartbeatTimeoutMs` drops the connection. Any incoming data resets the timeout.
 */

/** The default of `heartbeatTimeoutMs`, for clients and for nodes. */
export const HEARTBEAT_TIMEOUT_MS_DEFAULT = 25_000;
/** An SDK client pings its node when it has received nothing for this fraction of the timeout. */
export const CLIENT_PING_SHARE = 0.6;
/**
 * A node pings its client when it has received nothing for this fraction of the timeout. SDK clients ping
 * first, so a node only has to ping clients without the SDK, and clients in hidden browser tabs, where timers
 * fire late.
 */
export const NODE_PING_SHARE = 0.7;
