/**
 * Limits of the replicated state. They decide whether a command is refused, so they must be the same on every
 * node.
 */

/** Maximum bytes of a key in UTF-8. */
export const KEY_BYTES_MAX = 512;
/** Maximum bytes of a value: 1 MiB. */
export const VALUE_BYTES_MAX = 1_048_576;
/**
 * The maximum size of the state: 16 MiB. The size includes all keys, values, lease names and lease holders,
 * plus `ITEM_BYTES` for each key and lease.
 */
export const STATE_BYTES_MAX = 16_777_216;
/**
 * The fixed overhead, in bytes, that each key and lease adds to the state's size. It bounds the number of
 * small items.
 */
export const ITEM_BYTES = 64;

export const LEASES_MAX = 10_000;
/** Maximum bytes of a lease's name in UTF-8. */
export const LEASE_NAME_BYTES_MAX = 512;
/** Maximum bytes of the text that identifies a lease's holder, in UTF-8. */
export const LEASE_HOLDER_BYTES_MAX = 256;
/** Shortest time for which a lease is granted or renewed, in milliseconds. */
export const LEASE_TTL_MS_MIN = 100;
/** Longest time for which a lease is granted or renewed, in milliseconds: one day. */
export const LEASE_TTL_MS_MAX = 86_400_000;

export const SESSIONS_MAX = 10_000;
/** Maximum number of results that one session remembers. These are the results of its latest commands. */
export const RESULTS_PER_SESSION_MAX = 4_096;
/** Maximum number of stored command results, summed over all sessions. */
export const RESULTS_MAX = 262_144;
/** Maximum number of ended sessions that are remembered, so that they cannot be opened again. */
export const ENDED_SESSIONS_MAX = 4_096;

export const MEMBERS_MAX = 1_024;
/** Maximum number of removed members that are remembered, so that a late command cannot add them again. */
export const REMOVED_MEMBERS_MAX = 1_024;
/** Maximum bytes of a member's incarnation in UTF-8. */
export const INCARNATION_BYTES_MAX = 64;
/** Maximum bytes of a cluster's id in UTF-8. */
export const CLUSTER_ID_BYTES_MAX = 128;
/** Maximum number of predecessor cluster ids that a re-formed cluster remembers. */
export const LINEAGE_MAX = 16;

/**
 * Largest revision or token that a state may start with. This leaves ample room below
 * `Number.MAX_SAFE_INTEGER`.
 */
export const COUNTER_MAX: number = 2 ** 52;

/** Maximum number of changes in the history that the replicated map keeps for watchers. */
export const HISTORY_CHANGES_MAX = 8_192;
/** Maximum bytes of the changes that are kept for watchers: 8 MiB. */
export const HISTORY_BYTES_MAX = 8_388_608;
