import { setTimeout as sleep } from "node:timers/promises";
import { WAIT_MS } from "./patience.mjs";

/** The minimum and maximum polling interval. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 50;

/**
 * Waits, in real time, until `condition` holds. Rejects after `limitMs`, with an error that names `what`.
 * Polling backs off, because many conditions query another process.
 */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  limitMs = WAIT_MS,
): Promise<void> {
  const start = performance.now();
  while (!await condition()) {
    const waitedMs = performance.now() - start;
    if (waitedMs > limitMs) throw new Error(`timed out after ${limitMs} ms waiting for: ${what}`);
    await sleep(Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, waitedMs / 10)));
  }
}

/**
 * Returns the result of `work`. If that takes longer than `limitMs`, rejects with an error that names `what`.
 */
export async function within<Result>(
  what: string,
  work: Promise<Result>,
  limitMs = WAIT_MS,
): Promise<Result> {
  let ended = false;
  const settled = work.finally(() => ended = true);
  await Promise.race([settled, until(what, () => ended, limitMs)]);
  return await settled;
}
