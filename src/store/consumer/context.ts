import type { Context } from "../leases/context.ts";
import { encodeEvent, homeOf, KINDS } from "../log/events.ts";

/** Returns the numbers from 0 to `shards` - 1. */
export function allOf(shards: number): number[] {
  return Array.from({ length: shards }, (_, shard) => shard);
}

/** Adds a `gap` to the backlog of one consumer, or of all. Resolves with false if the store is full. */
export async function tellGap(
  { store }: Pick<Context, "store">,
  id: string,
  consumer = "",
): Promise<boolean> {
  const gap = { kind: KINDS.gap, channel: consumer, text: `gap_${id}` };
  const { outcome } = await store.write(homeOf(gap), {
    kind: "tell",
    holder: id,
    entries: [encodeEvent(gap)],
  });
  return outcome === "done";
}
