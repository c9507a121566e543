import { type Clock, sleep } from "../../lib/clock.ts";
import { OUTAGE_MS } from "../../lib/limits.ts";
import { isPassing } from "./refusals.ts";

/** The pause before a store that is out of service is asked again, in ms. */
export const RETRY_MS = 200;

/** Decides after each failure whether it is the last one. */
export type GivesUp = (thrown: unknown) => boolean;

/** Waits for a store that is out of service, however long that takes. */
export const whenRefused: GivesUp = (thrown) => !isPassing(thrown);

/** Waits for a store that is out of service for `OUTAGE_MS` from now, or until `signal` fires. */
export function afterOutage(clock: Pick<Clock, "now">, signal?: AbortSignal): GivesUp {
  const deadline = clock.now() + OUTAGE_MS;
  return (thrown) => whenRefused(thrown) || clock.now() >= deadline || signal?.aborted === true;
}

/** Repeats a call until it succeeds. Rejects with the failure at which it gives up. */
export async function patiently<Result>(
  clock: Clock,
  call: () => Promise<Result>,
  givesUp: GivesUp = afterOutage(clock),
): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch (thrown) {
      if (givesUp(thrown)) throw thrown;
    }
    await sleep(clock, RETRY_MS);
  }
}
