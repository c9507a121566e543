import { FlotillaError, shown } from "../../lib/errors.ts";
import { countOf, isOffset } from "../../lib/offset.ts";
import { readAfter } from "./losses.ts";
import { PAGE_BYTES_MAX, PAGE_ENTRIES_MAX } from "./options.ts";
import { endOf } from "./reading.ts";
import { offsetOfAppend } from "./refusals.ts";
import type { LogStore, Query } from "./store.ts";

const NO_ENTRIES: Query = { direction: "forward", limit: 0, bytesMax: PAGE_BYTES_MAX, isFresh: true };

/** See `Log.trim()`. */
export async function trim(store: LogStore, name: string, offset: unknown): Promise<void> {
  const action = `trim the log ${shown(name)}`;
  const refusal = (): FlotillaError =>
    new FlotillaError(
      "invalid-option",
      `cannot ${action}: pass the offset of one of its entries, not ${shown(offset)}`,
    );
  if (!isOffset(offset)) throw refusal();
  // A raised position, or one of another log, may sort after entries that the caller has never seen.
  const { info, isCompacted, start } = await readAfter(store, name, { ...NO_ENTRIES, offset });
  if (info === undefined) throw new FlotillaError("not-found", `cannot ${action}: it does not exist`);
  const { firstOffset } = info, end = isCompacted ? firstOffset : start;
  if (isCompacted && offset > firstOffset && countOf(offset) > countOf(firstOffset)) throw refusal();
  // A store visits each entry that it drops, and does nothing else meanwhile. So it gets a page at a time.
  for (let at = firstOffset;;) {
    const limit = Math.min(countOf(end) - countOf(at), PAGE_ENTRIES_MAX);
    const page = await store.read(name, { ...NO_ENTRIES, offset: at, limit });
    at = page.entries.length > 0 && endOf(page) < end ? endOf(page) : end;
    offsetOfAppend(await store.write(name, { kind: "trim", offset: at }), action);
    if (at === end) return;
  }
}
