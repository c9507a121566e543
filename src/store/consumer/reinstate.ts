import { LEASE_TABLE, QUIETLY } from "../log/backlogs.ts";
import { patiently } from "../log/patience.ts";
import { type Context, randomId } from "../leases/context.ts";
import { tellGap } from "./context.ts";
import { CONSUMER, Notes } from "../leases/notes.ts";

/**
 * Registers the consumers again that the store has lost between two looks at the lease table, each with a gap. One that
 * runs on no node would otherwise miss all until its return, and take itself for new. Never rejects.
 */
export async function reinstateLost(context: Context, before: Notes, after: Notes): Promise<void> {
  if (before.generation === undefined || before.generation === after.generation) return;
  const { store, views, clock, logger } = context;
  for (const [consumer, { terms, id }] of before.consumers) {
    if (after.consumers.has(consumer)) continue;
    await patiently(clock, async () => {
      const notes = new Notes(await views.leaseTable(true));
      if (notes.consumers.has(consumer)) return;
      await store.write(QUIETLY, { kind: "enrol", consumer, terms });
      await tellGap(context, id, consumer);
      const value = JSON.stringify({ terms, id: randomId(context) });
      await store.write(LEASE_TABLE, { kind: "post", notes: [notes.change(CONSUMER + consumer, value)] });
    }).catch(() =>
      logger.warn("Redis has lost a consumer, which misses all events until it runs again", { consumer })
    );
  }
}
