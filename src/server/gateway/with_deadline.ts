import type { Clock } from "../../lib/clock.ts";
import { within } from "../../lib/within.ts";

/** How long `authenticate` and `authorize` may take, in milliseconds. */
export const DECISION_MS_MAX = 10_000;

/**
 * Resolves with the result of `decide()`. Rejects if `decide()` throws or exceeds `DECISION_MS_MAX`. With `unref`,
 * the deadline does not keep the process alive. A handshake must not use that, because the application's
 * `server.close()` may wait for the handshake, and the process would end before that call returns.
 */
export function withDeadline<Answer>(
  clock: Pick<Clock, "timer">,
  decide: () => Answer | Promise<Answer>,
  { unref = false }: { unref?: boolean } = {},
): Promise<Answer> {
  return within(
    clock,
    DECISION_MS_MAX,
    Promise.resolve().then(decide),
    () => Promise.reject(new Error(`no answer within ${DECISION_MS_MAX} ms`)),
    { unref },
  );
}
