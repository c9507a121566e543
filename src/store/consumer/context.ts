import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { hex } from "../../lib/bytes.ts";
import type { Random } from "../../lib/random.ts";
import type { BacklogViews } from "../log/backlogs.ts";
import { encodeEvent, homeOf, KINDS } from "../log/events.ts";
import type { LogStore } from "../log/store.ts";

/** What all parts of this folder need of a node. */
export interface Context {
  readonly store: Pick<LogStore, "write" | "watch">;
  readonly views: BacklogViews;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export function randomId({ random }: Pick<Context, "random">): string {
  return hex(random.bytes(10));
}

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
