import { systemClock } from "../../lib/clock.ts";

/** How long a stopped answer may take to end by itself, in ms, and how many chunks it may still make. */
const STOPPING_MS = 2_000;
const STOPPING_CHUNKS = 1_000;

/**
 * Pipes an answer into its log, which ends at once when `signal` fires. The answer is then read a little longer, because
 * the AI SDK tells `onEnd` of a stop only if its chunk `abort` has passed.
 */
export async function pipeUntilStopped(
  entries: ReadableStream<string>,
  log: WritableStream<string>,
  signal: AbortSignal,
): Promise<void> {
  try {
    await entries.pipeTo(log, { signal, preventCancel: true });
  } catch (thrown) {
    const reader = entries.getReader(), cancel = (): void => void reader.cancel(thrown).catch(() => {});
    const timer = systemClock.timer(STOPPING_MS, cancel);
    timer.unref?.();
    try {
      for (let count = 0; signal.aborted && count < STOPPING_CHUNKS && !(await reader.read()).done;) count++;
    } finally {
      timer.cancel();
      cancel();
    }
    throw thrown;
  }
}
