/** The limits of replicated tables. */

/** Milliseconds between two heartbeats. A heartbeat contains the digest of this node's claims. */
export const HEARTBEAT_MS = 2_000;
/** With more peers than this, heartbeats are rarer in proportion, so that they cost a node the same. */
export const HEARTBEAT_PEERS = 4;
/** A frame is sealed once it reaches this many bytes. Its last entry may exceed the limit. */
export const FRAME_BYTES_MAX = 32_768;
/** A snapshot pauses while the tables have this many bytes queued on the session's control lane. */
export const SNAPSHOT_PENDING_BYTES_MAX = 262_144;
/**
 * A paused snapshot may still send one piece whenever the lane has carried this many bytes of changes.
 * Otherwise, steady changes of one table could keep the snapshot of another table paused for ever.
 */
export const CHANGE_BYTES_PER_PIECE: number = 4 * FRAME_BYTES_MAX;
/**
 * Changes pause while the tables have this many bytes queued. All tables share the lane, so with the same limit as
 * for snapshots, a long snapshot of one table would hold back the changes of the others.
 */
export const LANE_PENDING_BYTES_MAX: number = SNAPSHOT_PENDING_BYTES_MAX + 4 * FRAME_BYTES_MAX;
/**
 * A table pauses its changes at this lower limit if another table has waited longer. Otherwise, a table with a long
 * backlog could always refill the lane first, and starve the other tables.
 */
export const OUT_OF_TURN_PENDING_BYTES_MAX: number = SNAPSHOT_PENDING_BYTES_MAX + 2 * FRAME_BYTES_MAX;
/**
 * The delay before sending the remaining changes to a peer whose lane was congested, in ms. Together with
 * `SNAPSHOT_PENDING_BYTES_MAX`, it limits a snapshot to about 50 MB a second.
 */
export const BEHIND_POLL_MS = 5;
/**
 * The maximum number of bytes that the change log retains for lagging peers: enough for about 200,000
 * registrations. A peer that needs older changes gets a snapshot of all claims.
 */
export const LOG_BYTES_MAX = 8_388_608;
/**
 * The maximum number of frames that the change log retains for lagging peers. A loop that awaits each change makes
 * one frame per change. Each frame takes about 300 bytes in addition to its content.
 */
export const LOG_FRAMES_MAX = 32_768;
/**
 * The maximum number of unfinished snapshots kept per peer. If a peer starts more, this node drops the claims
 * from the oldest snapshots.
 */
export const UNFINISHED_SNAPSHOTS_MAX = 8;
/** How many slots of the table one call of `verify()` checks. This takes about 10 ms. */
export const VERIFY_SLOTS_PER_CALL = 65_536;
/** How many slots of the table are searched for dropped claims in one part of the sweep. */
export const SWEEP_SLOTS = 2_048;
