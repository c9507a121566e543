/**
 * Heartbeats let a client and its node detect that they can no longer reach each other, although the socket
 * stays open. This happens when a machine loses its power or its network.
 *
 * An SDK client pings at regular intervals, and a node pings a client that has been silent for a while. A side
 * that has received nothing for `heartbeatTimeoutMs` drops the connection. Any incoming data resets the timeout.
 */

/** The default of `heartbeatTimeoutMs`, for clients and for nodes. */
export const HEARTBEAT_TIMEOUT_MS_DEFAULT = 25_000;
/** The interval between an SDK client's pings, as a fraction of the timeout. */
export const CLIENT_PING_SHARE = 0.6;
/**
 * A node pings its client when it has received nothing for this fraction of the timeout. SDK clients ping
 * first, so a node only has to ping clients without the SDK, and clients in hidden browser tabs, where timers
 * fire late.
 */
export const NODE_PING_SHARE = 0.7;
