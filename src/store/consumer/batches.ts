/** Cuts what was read from the shards into the batches of a handler. */
import type { Pending, StoredEvent } from "../log/backlogs.ts";
import type { ConsumerEvent } from "./contract.ts";
import { gapOf } from "./options.ts";

export const BATCH_EVENTS_MAX = 500;
export const BATCH_BYTES = 1_048_576;

export interface Page extends Pending {
  readonly shard: number;
}

export interface Batch {
  /** May be empty. */
  readonly events: readonly ConsumerEvent[];
  /** By shard: the position after the batch. */
  readonly cursors: ReadonlyMap<number, string>;
}

/**
 * Takes one shard after the other, so that a batch needs few acknowledgements. What all shards have dropped comes first.
 * `eventOf` returns undefined for an event to leave out, and `limit` returns how many events the next batch may have.
 */
export function* batchesOf(
  pages: readonly Page[],
  eventOf: (stored: StoredEvent) => ConsumerEvent | undefined,
  now: number,
  limit: () => number,
): Generator<Batch, void> {
  const cut = pages.filter(({ dropped }) => dropped > 0), gaps = new Set<string>();
  let cursors = new Map(cut.map(({ shard, start }) => [shard, start]));
  let events: { readonly event: ConsumerEvent; readonly rank: number }[] = [], bytes = 0;
  if (cut[0] !== undefined) {
    const dropped = cut.reduce((sum, page) => sum + page.dropped, 0);
    const { shard, start } = cut.reduce((one, other) => one.shard < other.shard ? one : other);
    events.push({ event: gapOf(`gap_${shard}_${start}_${dropped}`, now, dropped), rank: 0 });
  }
  const batch = (): Batch => ({
    events: events.sort((a, b) => a.rank - b.rank).map(({ event }) => event),
    cursors,
  });
  for (const page of pages) {
    // A batch is sorted by time. A clock that was set back must not change the order within a shard.
    let rank = 0;
    for (const stored of page.events) {
      if (events.length >= limit() || (bytes > 0 && bytes + stored.bytes.byteLength > BATCH_BYTES)) {
        yield batch();
        [events, bytes, cursors] = [[], 0, new Map()];
      }
      const event = eventOf(stored);
      cursors.set(page.shard, stored.cursor);
      if (event === undefined || (event.type === "gap" && gaps.has(event.id))) continue;
      if (event.type === "gap") gaps.add(event.id);
      events.push({ event, rank: rank = Math.max(rank, stored.time) });
      bytes += stored.bytes.byteLength;
    }
    cursors.set(page.shard, page.end);
  }
  if (cursors.size > 0) yield batch();
}
