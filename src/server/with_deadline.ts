import type { Clock } from "../lib/clock.ts";

/** How long `authenticate` and `authorize` may take, in milliseconds. */
export const DECISION_MS_MAX = 10_000;

/** Resolves with the result of `decide()`. Rejects if `decide()` throws or exceeds `DECISION_MS_MAX`. */
export function withDeadline<Answer>(
  clock: Pick<Clock, "timer">,
  decide: () => Answer | Promise<Answer>,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const deadline = clock.timer(DECISION_MS_MAX, () => {
      reject(new Error(`no answer within ${DECISION_MS_MAX} ms`));
    });
    // Otherwise, a hanging `decide()` would keep the process alive after the node has shut down.
    deadline.unref?.();
    Promise.resolve().then(decide).then(resolve, reject).then(() => deadline.cancel());
  });
}
