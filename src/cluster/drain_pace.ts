/** The number of clients in the first batch. */
export const BATCH_SIZE_FIRST = 1_000;
export const BATCH_SIZE_MIN = 100;
export const BATCH_SIZE_MAX = 10_000;
/**
 * The next batch is sent when this share of the clients in the previous batch has arrived. The node does not
 * wait for all clients, because some may never reconnect.
 */
export const ARRIVED_SHARE = 0.9;
/** How long to wait at most for the clients of a batch to arrive on other nodes, in milliseconds. */
export const BATCH_MS_MAX = 2_000;
/** If the clients of a batch arrived on other nodes within this time, the next batch is larger. */
const FAST_MS = 500;
/**
 * If a batch took at least this time to arrive, the next batch is smaller, because the other nodes are
 * probably overloaded.
 */
const SLOW_MS = 1_500;

/**
 * Returns the size of the next batch. `size` is the size of the batch before it, and `arrivedAfterMs` is how
 * long that batch took to arrive.
 */
export function nextBatchSize(size: number, arrivedAfterMs: number): number {
  if (arrivedAfterMs <= FAST_MS) return Math.min(size * 2, BATCH_SIZE_MAX);
  if (arrivedAfterMs >= SLOW_MS) return Math.max(Math.ceil(size / 2), BATCH_SIZE_MIN);
  return size;
}
