import type { Clock } from "../lib/clock.ts";

/** The number of clients in the first batch. */
export const BATCH_SIZE_FIRST = 1_000;
export const BATCH_SIZE_MIN = 100;
export const BATCH_SIZE_MAX = 10_000;
/**
 * A batch is cut short once its clients have this total `reloadCostOf()`, which keeps one node busy for about a
 * second. In a larger batch, the last clients could reconnect after `leaveDelayMs`, which
 * causes `leave` and `join` events. Does not apply while no node can take clients.
 */
export const BATCH_RELOAD_COST_MAX = 30_000_000;
/**
 * The next batch is redirected once this fraction of the previous batch has reconnected. The node does not
 * wait for all clients, because some may never reconnect.
 */
export const ARRIVED_SHARE = 0.9;
/**
 * After a batch that was cut short, the node also waits until late clients have reconnected and subscribed, even
 * beyond `BATCH_MS_MAX`. Otherwise, a queue would build up at the other nodes. The node stops waiting if nothing has
 * changed for this many ms, or if the batch has used up its share of the remaining time.
 */
export const QUIET_MS = 200;
/** The maximum time to wait for a batch of clients to reconnect, in ms. For an exception, see `QUIET_MS`. */
export const BATCH_MS_MAX = 2_000;
/** If a batch of clients reconnected to other nodes within this time, the next batch is larger. */
const FAST_MS = 500;
/**
 * If a batch took at least this long to reconnect, the next batch is smaller, because the other nodes are
 * probably overloaded.
 */
const SLOW_MS = 1_500;

/**
 * Returns the next batch size, given the previous batch's `size` and the time its clients took to reconnect
 * (`arrivedAfterMs`).
 */
export function nextBatchSize(size: number, arrivedAfterMs: number): number {
  if (arrivedAfterMs <= FAST_MS) return Math.min(size * 2, BATCH_SIZE_MAX);
  if (arrivedAfterMs >= SLOW_MS) return Math.max(Math.ceil(size / 2), BATCH_SIZE_MIN);
  return size;
}

/**
 * Returns how large the batches must be to move `clients` within `leftMs`, if each batch takes `batchMs`. No batch
 * is cut short below this size, because the clients that remain at the deadline are all redirected at once.
 */
export function batchSizeToFinish(clients: number, batchMs: number, leftMs: number): number {
  return leftMs <= 0 ? Infinity : Math.max(clients * batchMs / leftMs, BATCH_SIZE_MIN);
}

/** Returns a function that reports the ms since `progress()` last changed. It detects changes only when called. */
export function quietTimer(clock: Clock, progress: () => number): () => number {
  let [last, since] = [progress(), clock.now()];
  return () => {
    if (progress() !== last) [last, since] = [progress(), clock.now()];
    return clock.now() - since;
  };
}
