/**
 * The newest part of the log, which is not in storage yet: entries, and possibly a snapshot from the leader.
 */
import type { Entry, Snapshot } from "./types.ts";

/**
 * Holds log entries until storage has written them. If storage already has entries from index `#offset` on,
 * the next write overwrites those stored entries.
 */
export class Unstable {
  #snapshot: Snapshot | undefined;
  #snapshotInProgress = false;
  #entries: Entry[] = [];
  /** Index of the first entry in `#entries`. */
  #offset: number;
  /** Index of the first entry that was not yet handed out to be written. */
  #inProgress: number;

  constructor(offset: number) {
    this.#offset = offset;
    this.#inProgress = offset;
  }

  get offset(): number {
    return this.#offset;
  }

  get snapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  /** The last index of the log; undefined if this part of the log is empty. */
  get lastIndex(): number | undefined {
    return this.#entries.length > 0 ? this.#offset + this.#entries.length - 1 : this.#snapshot?.index;
  }

  term(index: number): number | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    return index === this.#snapshot?.index ? this.#snapshot.term : undefined;
  }

  /** The entries from `from` up to but excluding `to`. All of them must be in `#entries`. */
  slice(from: number, to: number): Entry[] {
    return this.#entries.slice(from - this.#offset, to - this.#offset);
  }

  get hasNextEntries(): boolean {
    return this.#entries.length > this.#inProgress - this.#offset;
  }

  /** The entries that were not yet handed out to be written. */
  nextEntries(): Entry[] {
    return this.#entries.slice(this.#inProgress - this.#offset);
  }

  nextSnapshot(): Snapshot | undefined {
    return this.#snapshotInProgress ? undefined : this.#snapshot;
  }

  /** Records that the snapshot and all entries were handed out to be written. */
  acceptInProgress(): void {
    this.#inProgress = this.#offset + this.#entries.length;
    this.#snapshotInProgress = this.#snapshot !== undefined;
  }

  /**
   * Removes the entries up to `index`, which storage now has. Does nothing if the entry at `index` no longer
   * has `term`, because it was replaced in the meantime.
   */
  stableTo(index: number, term: number): void {
    if (index < this.#offset || this.term(index) !== term) return;
    this.#entries = this.#entries.slice(index + 1 - this.#offset);
    this.#offset = index + 1;
    this.#inProgress = Math.max(this.#inProgress, this.#offset);
  }

  stableSnapshotTo(index: number): void {
    if (this.#snapshot?.index !== index) return;
    this.#snapshot = undefined;
    this.#snapshotInProgress = false;
  }

  restore(snapshot: Snapshot): void {
    this.#offset = snapshot.index + 1;
    this.#inProgress = this.#offset;
    this.#entries = [];
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /** Writes `entries` at their indexes and drops all later entries (paper, 5.3). */
  truncateAndAppend(entries: readonly Entry[]): void {
    const [first] = entries;
    if (first === undefined) return;
    if (first.index <= this.#offset) {
      this.#entries = [...entries];
      this.#offset = first.index;
    } else {
      this.#entries.length = Math.min(this.#entries.length, first.index - this.#offset);
      for (const entry of entries) this.#entries.push(entry);
    }
    this.#inProgress = Math.max(this.#offset, Math.min(this.#inProgress, first.index));
  }
}
