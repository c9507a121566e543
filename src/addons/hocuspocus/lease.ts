import { hex } from "../../lib/bytes.ts";
import { Backoff } from "../../lib/backoff.ts";
import { sleep } from "../../lib/clock.ts";
import { shown } from "../../lib/errors.ts";
import { OUTAGE_MS } from "../../lib/limits.ts";
import { isPassing } from "../../store/log/refusals.ts";
import type { Context } from "./context.ts";
import { refusal } from "./reasons.ts";
import { PREFIX } from "./records.ts";

/** How long the lease of a crashed node holds up the others, in ms. */
export const LEASE_MS = 5_000;
const PAUSE_MS = { first: 10, max: 250 } as const;

/**
 * Runs `work` while no other node fills, saves or erases the document. Resolves with false if the lease has ended
 * earlier, so that another node may have done that. `work` must end by itself.
 */
export async function underLease(
  context: Context,
  name: string,
  work: () => Promise<void>,
): Promise<boolean> {
  const { state, node: { clock, random } } = context.cluster;
  const options = { ttlMs: LEASE_MS, holder: hex(random.bytes(8)), renew: true };
  const pauses = new Backoff(random, PAUSE_MS.first, PAUSE_MS.max);
  for (const deadline = clock.now() + context.hookTimeoutMs + OUTAGE_MS; clock.now() < deadline;) {
    const lease = await state.acquireLease(PREFIX + name, options).catch((thrown: unknown) => {
      if (!isPassing(thrown)) throw thrown;
    });
    if (lease === undefined) {
      await sleep(clock, pauses.next());
      continue;
    }
    const release = (): Promise<boolean> => lease.release().catch(() => false);
    return await work().then(release, (thrown: unknown) => {
      void release();
      throw thrown;
    });
  }
  const why = "the store is out of service, or other nodes keep its lease";
  throw refusal("try-again-later", "timeout", `cannot lock the document ${shown(name)}: ${why}`);
}
