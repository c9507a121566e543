/** Reads a log in pages for the callers of the HTTP routes, and keeps it alive while they read. */
import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import type { Node } from "../../node/node.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { eraOf, raised, ZERO_OFFSET } from "../../lib/offset.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { type KeepAlive, keepAlive } from "../../store/log/keep_alive.ts";
import { floorOfLog, readAfter } from "../../store/log/losses.ts";
import { endOf, SLICE_BYTES, SLICE_ENTRIES } from "../../store/log/reading.ts";
import type { LogInfo, Query, Slice, StoredEntry } from "../../store/log/store.ts";

/** Reads no entries, at the end of a log. */
export const TAIL: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
/** A read gives a log its full `ttlMs` again, unless this node has done that within this share of it. */
const TOUCH_SHARE = 0.1;
/** How many logs' latest touches are remembered. */
const TOUCHES_MAX = 10_000;
/** What the scheduler counts for sending an entry. */
const ENTRY_STEPS = 4;
/** A read that is not live ends once it has so many bytes or entries. */
const CATCH_UP_BYTES = 4 * 1_024 * 1_024;
const CATCH_UP_ENTRIES = 100_000;

export interface Page extends Pick<Slice, "entries" | "start" | "isStopRequested"> {
  readonly info: LogInfo;
  /** The position after `entries`. */
  readonly end: string;
  readonly isUpToDate: boolean;
  /** Whether the log is closed or has failed, and has no entries after these. */
  readonly isLast: boolean;
}

export class Pages {
  readonly #node: Node;
  readonly #keptAlive = new BoundedMap<KeepAlive>(TOUCHES_MAX);

  constructor(node: Node) {
    this.#node = node;
  }

  /** Reads the entries after `offset`, which may be `now`. Rejects with `not-found`, `compacted`, or as the store does. */
  async read(name: string, offset: string | undefined, isFresh: boolean): Promise<Page> {
    const query: Query = {
      direction: "forward",
      offset,
      limit: SLICE_ENTRIES,
      bytesMax: SLICE_BYTES,
      isFresh,
    };
    const { store } = this.#node.logs,
      isReturning = offset !== undefined && offset !== "now" && offset !== ZERO_OFFSET;
    let slice = await (offset === "now" ? store.read(name, TAIL) : readAfter(store, name, query));
    // Neither an alarm nor the last page comes before the verdict.
    if (isReturning && slice.isCheckingLoss === true && (slice.isCompacted || slice.info?.state !== "open")) {
      slice = await readAfter(store, name, { ...query, awaitsLossCheck: true });
    }
    const page = pageOf(name, slice, isReturning && eraOf(offset) < floorOfLog(slice));
    this.#touch(name, page.info);
    // A node's own copy answers without any I/O, so many readers would block the node.
    const scheduler = Scheduler.of(this.#node.clock);
    scheduler.spend((page.entries.length + 1) * ENTRY_STEPS);
    await scheduler.pause();
    return page;
  }

  /** Like `read()`, but joins many pages. With `live: false`, the protocol's own client never asks for a second one. */
  async catchUp(name: string, offset: string | undefined): Promise<Page> {
    const first = await this.read(name, offset, true), entries: StoredEntry[] = [];
    let page = first, bytes = 0;
    for (;; page = await this.read(name, page.end, false)) {
      entries.push(...page.entries);
      for (const entry of page.entries) bytes += entry.bytes.byteLength;
      const isFull = bytes >= CATCH_UP_BYTES || entries.length >= CATCH_UP_ENTRIES;
      if (isFull || page.isUpToDate || page.entries.length === 0) {
        return { ...page, entries, start: first.start };
      }
    }
  }

  /** Like `read()` at `now`, but does not keep the log alive. */
  async peek(name: string): Promise<Page> {
    return pageOf(name, await this.#node.logs.store.read(name, TAIL));
  }

  #touch(name: string, { ttlMs }: LogInfo): void {
    if (ttlMs === undefined) return;
    let keepLog = this.#keptAlive.get(name);
    if (keepLog === undefined) {
      keepLog = keepAlive(this.#node.logs.store, name, this.#node.clock, { share: TOUCH_SHARE });
      this.#keptAlive.set(name, keepLog);
    }
    keepLog(ttlMs);
  }
}

function pageOf(name: string, slice: Slice, isLoss = false): Page {
  const { info, entries, start, isStopRequested } = slice,
    floor = floorOfLog(slice),
    end = raised(endOf(slice), floor);
  if (info === undefined) {
    throw new FlotillaError("not-found", `cannot read the log ${shown(name)}: it does not exist`);
  }
  if (slice.isCompacted || isLoss) {
    const next = raised(slice.isCompacted ? info.firstOffset : start, floor);
    const why =
      `entries after this offset were dropped or may be lost; continue after ${next}, or read from -1`;
    throw new FlotillaError("compacted", `cannot read the log ${shown(name)}: ${why}`);
  }
  const isUpToDate = endOf(slice) === info.lastOffset;
  return {
    info,
    entries,
    start,
    end,
    isStopRequested,
    isUpToDate,
    isLast: isUpToDate && info.state !== "open",
  };
}
