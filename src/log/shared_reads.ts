import { OrderedNameMap } from "../lib/collections/name_map.ts";
import type { LogStore, Slice } from "./store.ts";

/**
 * Returns a store in which equal reads share one result if they begin together. That is so for all readers that have
 * waited at the end of a log when it changes.
 */
export function withSharedReads(store: LogStore): LogStore {
  let begun = new OrderedNameMap<Promise<Slice>>();
  return {
    start: () => store.start(),
    stop: () => store.stop(),
    write: (name, write) => store.write(name, write),
    peek: (name, query) => store.peek?.(name, query),
    list: (query) => store.list(query),
    watch: (name, changed) => store.watch(name, changed),
    read(name, query) {
      // A feed is the only reader that may lag, and its followers share each read already.
      if (query.isFresh || query.mayLag === true) return store.read(name, query);
      const key =
        `${query.direction} ${query.offset} ${query.limit} ${query.bytesMax} ${query.isLive} ${query.needsVerdict} ${name}`;
      // After `clear()`, V8 would keep all earlier slices until its next full garbage collection.
      if (begun.size === 0) queueMicrotask(() => void (begun = new OrderedNameMap()));
      const slice = begun.get(key) ?? store.read(name, query);
      begun.set(key, slice);
      return slice;
    },
  };
}
