import type { Clock } from "../../lib/clock.ts";
import { CompactedError } from "../../lib/compacted.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { eraOf, raised, ZERO_OFFSET } from "../../lib/offset.ts";
import { collectAfter } from "../../lib/runtime/garbage.ts";
import { Changes } from "./changes.ts";
import { keepAlive } from "./keep_alive.ts";
import { floorOfLog, readAfter } from "./losses.ts";
import { afterOutage, patiently } from "./patience.ts";
import type { LogStore, Query, Slice } from "./store.ts";

/** How long a reader waits for its log to be created, in ms. */
export const CREATION_MS = 10_000;
/** After this much silence, a reader makes sure that its node is not cut off. */
const SILENCE_MS = 15_000;
/** The size of what a reader gets at once. */
export const SLICE_ENTRIES = 1_000;
export const SLICE_BYTES = 65_536;

export interface Reading {
  readonly name: string;
  readonly after: string | undefined;
  readonly isLive: boolean;
  readonly signal: AbortSignal | undefined;
}

export interface ReadSlice extends Slice {
  /** Where the reader can go on later, without being told of a loss again. */
  readonly end: string;
}

/** Returns the position after the entries of a slice. */
export function endOf({ entries, start }: Pick<Slice, "entries" | "start">): string {
  return entries.at(-1)?.offset ?? start;
}

/** Yields the slices of a log, which have entries unless the log is empty. Ends and throws as `Log.read()` does. */
export async function* slicesOf(
  store: LogStore,
  clock: Clock,
  reading: Reading,
): AsyncGenerator<ReadSlice, void> {
  const { name, isLive, signal } = reading;
  const changes = new Changes(store, name, clock);
  const keepLog = keepAlive(store, name, clock);
  const refusal = (code: FlotillaError["code"], why: string): FlotillaError =>
    new FlotillaError(code, `cannot read the log ${shown(name)}: ${why}`);
  const creationDeadline = clock.now() + (isLive ? CREATION_MS : 0);
  let offset = reading.after;
  let isFresh = true;
  /** The reader has heard of all losses below this era. Undefined for a new one, to which no earlier loss is news. */
  let heard = offset === undefined || offset === ZERO_OFFSET ? undefined : eraOf(offset);
  let awaitsLossCheck = heard !== undefined;
  try {
    for (;;) {
      if (signal?.aborted === true) throw refusal("aborted", "the caller's signal has fired");
      const query: Query = {
        direction: "forward",
        offset,
        limit: SLICE_ENTRIES,
        bytesMax: SLICE_BYTES,
        isFresh,
        awaitsLossCheck,
      };
      const slice = await patiently(clock, () => readAfter(store, name, query), afterOutage(clock, signal));
      const { info } = slice;
      const floor = floorOfLog(slice);
      const isGap = slice.isCompacted || floor > (heard ?? floor);
      const isLast = !isLive || (info !== undefined && info.state !== "open");
      // Neither an alarm nor the end comes before the result of the loss check.
      awaitsLossCheck = slice.isCheckingLoss === true && (isGap || (isLast && heard !== undefined));
      if (awaitsLossCheck) continue;
      if (isGap) {
        // A reader that has lost nothing of its own goes on where it is. At the beginning, it would soon be told again.
        const next = (slice.isCompacted ? info?.firstOffset : offset) ?? ZERO_OFFSET;
        throw new CompactedError(name, offset ?? ZERO_OFFSET, raised(next, floor));
      }
      if (info !== undefined && slice.isCheckingLoss !== true) heard ??= floor;
      if (info === undefined) {
        if (clock.now() >= creationDeadline) throw refusal("not-found", "it does not exist");
        await changes.next(signal, creationDeadline - clock.now());
        continue;
      }
      keepLog(info.ttlMs);
      // A reader of an empty log gets a position, too.
      const isNews = slice.entries.length > 0 || offset === undefined;
      offset = endOf(slice);
      isFresh = false;
      if (isNews) yield { ...slice, end: raised(offset, floor) };
      if (offset !== info.lastOffset) {
        collectAfter(SLICE_BYTES);
        continue;
      }
      if (info.state === "failed") throw refusal("producer-failed", `it has failed, because ${info.failure}`);
      if (info.state === "closed" || !isLive) return;
      // A reader that waits uses its log, too.
      isFresh = !await changes.next(signal, Math.min(SILENCE_MS, Math.ceil((info.ttlMs ?? Infinity) / 3)));
    }
  } finally {
    changes.end();
  }
}
