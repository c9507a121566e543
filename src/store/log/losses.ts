/**
 * How the readers of a log hear of a loss in its store, and only once. A store that may have lost writes raises its
 * `eraFloor`, and a reader whose position has a lower era is told. It then gets a _raised_ position: the floor in place
 * of the era, and the same count. No entry has that offset, but it stands for the same place in the log.
 */
import { countOf, eraOf, offsetOf } from "../../lib/offset.ts";
import type { LogStore, Query, Slice } from "./store.ts";

/** Returns 0 if the log does not exist. */
export function floorOf({ eraFloor, info }: Slice): number {
  return info === undefined ? 0 : eraFloor ?? eraOf(info.lastOffset);
}

/** Like `floorOf()`, but 0 for a log that cannot have lost anything. A history can, because it is never closed. */
export function floorOfLog(slice: Slice): number {
  const { info, isIntact } = slice, floor = floorOf(slice);
  return isIntact ?? (info !== undefined && info.state !== "open" && eraOf(info.lastOffset) < floor)
    ? 0
    : floor;
}

/** Answers a forward query whose offset may be a raised position. */
export async function readAfter(store: Pick<LogStore, "read">, name: string, query: Query): Promise<Slice> {
  let slice = await store.read(name, query);
  if (!slice.isCompacted || query.offset === undefined || eraOf(query.offset) > floorOf(slice)) return slice;
  // The store has gone on after the last entry that sorts before the offset. The wanted one is in that era or before.
  const count = countOf(query.offset);
  for (let era = eraOf(query.offset); slice.isCompacted && slice.info !== undefined;) {
    if (eraOf(slice.start) >= era || countOf(slice.start) < count) break;
    if (countOf(slice.start) === count) return { ...slice, isCompacted: false };
    era = eraOf(slice.start);
    slice = await store.read(name, { ...query, offset: offsetOf(era, count) });
  }
  return slice;
}
