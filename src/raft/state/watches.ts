/**
 * Keeps the latest changes of the map for watchers. Each watcher asks for the changes after the last revision
 * it has seen. If those changes have been discarded, the watch ends with the error `compacted`.
 */
import { Deque } from "../../lib/collections/deque.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Change } from "./key_values.ts";
import { HISTORY_BYTES_MAX, HISTORY_CHANGES_MAX, ITEM_BYTES } from "./limits.ts";

export class WatchHub {
  readonly #changes: Deque<Change> = new Deque();
  readonly #watchers: Set<() => void> = new Set();
  /** The revision just before the oldest retained change. */
  #floor: number;
  #bytes = 0;

  /** `revision` is the map's current revision. The history starts with the next change. */
  constructor(revision: number) {
    this.#floor = revision;
  }

  /** The revision of the latest change. */
  get revision(): number {
    return this.#floor + this.#changes.size;
  }

  /**
   * Adds the next change. Does not wake watchers: the caller does so once for a batch of changes, with
   * `wake()`.
   */
  push(change: Change): void {
    // The history must have no gaps, so it starts over if a revision was skipped.
    if (change.revision !== this.revision + 1) this.restart(change.revision - 1);
    this.#changes.pushBack(change);
    this.#bytes += changeBytes(change);
    while (this.#changes.size > HISTORY_CHANGES_MAX || this.#bytes > HISTORY_BYTES_MAX) {
      this.#bytes -= changeBytes(this.#changes.popFront() as Change);
      this.#floor++;
    }
  }

  /**
   * Clears the change history, because the map was restored from a snapshot at `revision`. If `revision` is
   * lower than before, the cluster was re-formed and lost changes that watchers have seen; the caller must
   * end those watches.
   */
  restart(revision: number): void {
    this.#changes.clear();
    this.#bytes = 0;
    this.#floor = revision;
  }

  /**
   * The changes after `revision`, in order. Empty if `revision` is the current or a future one. `compacted`
   * if some of them are no longer kept.
   */
  changesSince(revision: number): readonly Change[] | "compacted" {
    if (revision < this.#floor) return "compacted";
    const changes: Change[] = [];
    for (let at = revision - this.#floor; at < this.#changes.size; at++) {
      changes.push(this.#changes.at(at) as Change);
    }
    return changes;
  }

  /** Calls `woken` on every `wake()`, until the returned function is called. `woken` must not throw. */
  watch(woken: () => void): () => void {
    const watcher = (): void => woken();
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  /** Wakes all watchers, in the order in which they were added. */
  wake(): void {
    for (const watcher of [...this.#watchers]) if (this.#watchers.has(watcher)) watcher();
  }
}

function changeBytes({ key, value }: Change): number {
  return utf8Length(key) + (value?.byteLength ?? 0) + ITEM_BYTES;
}
