/**
 * The core's read-only interface to stable storage. The code that runs the core does the writing, by
 * persisting each `Ready`.
 */
import type { ConfState, Entry, HardState, Snapshot } from "./types.ts";

/**
 * A log in stable storage: the entries from `firstIndex()` to `lastIndex()`, and the term of the entry before
 * them. It may change only between `ready()` and `advance()`, or when the application compacts applied
 * entries.
 */
export interface Storage {
  /** Returns the stored hard state and configuration. `hardState` is undefined if none was ever stored. */
  initialState(): { readonly hardState: HardState | undefined; readonly confState: ConfState };
  /** Index of the first stored entry. With no entries: the index after the snapshot. */
  firstIndex(): number;
  lastIndex(): number;
  /**
   * Returns the term of the entry at `index`, or undefined if `index` is below `firstIndex() - 1` or above
   * `lastIndex()`.
   */
  term(index: number): number | undefined;
  /**
   * The entries from `from` up to but excluding `to`: as many as fit in `bytesMax`, but at least one.
   * Undefined if the entry at `from` was compacted. The caller may modify the array.
   */
  entries(from: number, to: number, bytesMax: number): Entry[] | undefined;
  /** The newest snapshot. Undefined if none is available now; the core asks again later. */
  snapshot(): Snapshot | undefined;
}
