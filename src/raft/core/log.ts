/**
 * The whole log: the entries in storage, followed by those not yet written. Also records up to which index
 * entries are committed and applied.
 */
import { entryBytesOf, limited } from "./size.ts";
import type { Storage } from "./storage.ts";
import type { Entry, Snapshot } from "./types.ts";
import { Unstable } from "./unstable.ts";

/** A member's log. Invariant: applied ≤ applying ≤ committed ≤ lastIndex. */
export class RaftLog {
  readonly unstable: Unstable;
  readonly #storage: Storage;
  readonly #applyingBytesMax: number;
  /** The highest index known to be committed. */
  committed: number;
  /** The index of the last entry that was handed out to be applied. */
  #applying: number;
  #applied: number;
  #applyingBytes = 0;
  #applyingPaused = false;

  constructor(storage: Storage, applyingBytesMax: number) {
    this.#storage = storage;
    this.#applyingBytesMax = applyingBytesMax;
    this.unstable = new Unstable(storage.lastIndex() + 1);
    this.committed = this.#applying = this.#applied = storage.firstIndex() - 1;
  }

  get applied(): number {
    return this.#applied;
  }

  /** Whether entries were handed out to be applied, but are not applied yet. */
  get isApplying(): boolean {
    return this.#applying > this.#applied;
  }

  get firstIndex(): number {
    const { snapshot } = this.unstable;
    return snapshot === undefined ? this.#storage.firstIndex() : snapshot.index + 1;
  }

  get lastIndex(): number {
    return this.unstable.lastIndex ?? this.#storage.lastIndex();
  }

  get lastTerm(): number {
    return this.term(this.lastIndex) ?? 0;
  }

  /**
   * Returns the term of the entry at `index`, or undefined if `index` is below `firstIndex - 1` or above
   * `lastIndex`.
   */
  term(index: number): number | undefined {
    const unstable = this.unstable.term(index);
    if (unstable !== undefined) return unstable;
    if (index + 1 < this.firstIndex || index > this.lastIndex) return undefined;
    return this.#storage.term(index);
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Whether a log whose last entry has this index and term is at least as up to date as this log (paper,
   * 5.4.1).
   */
  isUpToDate(index: number, term: number): boolean {
    const { lastTerm } = this;
    return term > lastTerm || (term === lastTerm && index >= this.lastIndex);
  }

  /**
   * The entries from `from` on: as many as fit in `bytesMax`, but at least one. Undefined if the entry at
   * `from` was compacted.
   */
  entries(from: number, bytesMax: number): Entry[] | undefined {
    return this.slice(from, this.lastIndex + 1, bytesMax);
  }

  /** Like `entries()`, but stops before index `to`. */
  slice(from: number, to: number, bytesMax: number): Entry[] | undefined {
    if (from >= to) return [];
    if (from < this.firstIndex) return undefined;
    const { offset } = this.unstable;
    if (from >= offset) return limited(this.unstable.slice(from, to), bytesMax);
    const stable = this.#storage.entries(from, Math.min(to, offset), bytesMax);
    if (stable === undefined || to <= offset || stable.length < offset - from) return stable;
    return limited(stable.concat(this.unstable.slice(offset, to)), bytesMax);
  }

  /**
   * Appends a leader's entries to a follower's log. `index` and `term` are those of the entry directly before
   * `entries`. If this log does not have that entry, appends nothing and returns undefined (paper, 5.3).
   * Otherwise returns the index up to which this log now equals the leader's. `index` must not be below the
   * commit index, so that no committed entry is replaced.
   */
  maybeAppend(
    index: number,
    term: number,
    commit: number,
    entries: readonly Entry[],
  ): number | undefined {
    if (!this.matches(index, term)) return undefined;
    // Skips the entries that the log already has. `append()` truncates the log, so a delayed message could
    // otherwise delete newer entries.
    const fresh = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (fresh >= 0) this.append(fresh === 0 ? entries : entries.slice(fresh));
    const last = index + entries.length;
    this.commitTo(Math.min(commit, last));
    return last;
  }

  append(entries: readonly Entry[]): void {
    this.unstable.truncateAndAppend(entries);
  }

  /**
   * Returns the index and term of the last entry at or below `index` whose term is at most `term`. The
   * returned term is 0 if it is unknown. After a rejected append, this lets the leader skip back over whole
   * terms instead of one entry at a time (paper, end of 5.3).
   */
  lastNotAfter(index: number, term: number): { index: number; term: number } {
    for (let guess = index; guess > 0; guess--) {
      const ours = this.term(guess);
      if (ours === undefined || ours <= term) return { index: guess, term: ours ?? 0 };
    }
    return { index: 0, term: 0 };
  }

  /**
   * Raises the commit index to `index`. Ignores a lower index. Also ignores an index beyond the end of the
   * log, which no correct leader sends.
   */
  commitTo(index: number): void {
    if (index > this.committed && index <= this.lastIndex) this.committed = index;
  }

  /**
   * Commits up to `index` if the entry at `index` has `term`, the leader's current term (paper, 5.4.2).
   * Returns whether the commit index advanced.
   */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.committed || !this.matches(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /**
   * The next committed entries to apply. Returns no entries while a snapshot waits to be written, or while
   * too many bytes are being applied.
   */
  nextCommitted(): Entry[] {
    if (!this.hasNextCommitted) return [];
    return this.slice(this.#applying + 1, this.committed + 1, this.#applyingBytesMax - this.#applyingBytes) ??
      [];
  }

  get hasNextCommitted(): boolean {
    return !this.#applyingPaused && this.unstable.snapshot === undefined && this.#applying < this.committed;
  }

  /**
   * Records that `entries` were handed to the state machine. They must be the latest result of
   * `nextCommitted()`.
   */
  acceptApplying(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    this.#applying = last.index;
    this.#applyingBytes += entryBytesOf(entries);
    // Pauses if the byte limit is reached, or if the next committed entry did not fit within the limit.
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax || last.index < this.committed;
  }

  /**
   * Records that the state machine has applied everything up to `index`. `bytes` is the size of the newly
   * applied entries.
   */
  appliedTo(index: number, bytes: number): void {
    this.#applied = Math.max(this.#applied, Math.min(index, this.committed));
    this.#applying = Math.max(this.#applying, this.#applied);
    this.#applyingBytes = Math.max(0, this.#applyingBytes - bytes);
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax;
  }

  /** Whether a configuration change is committed but not applied yet. */
  hasUnappliedConfChange(): boolean {
    return this.#confChanges(this.#applied + 1, this.committed).next().done !== true;
  }

  /**
   * Marks all configuration changes in the log as committed, except the last one. This is safe because a
   * leader appends a change only after the previous change is committed (thesis, 4.1).
   */
  commitFollowedConfChanges(): void {
    let last = 0;
    for (const index of this.#confChanges(this.committed + 1, this.lastIndex)) {
      this.commitTo(last);
      last = index;
    }
  }

  /** Indexes of the configuration changes from `from` to `to`, both included. */
  *#confChanges(from: number, to: number): Generator<number> {
    while (from <= to) {
      const page = this.slice(from, to + 1, this.#applyingBytesMax);
      if (page === undefined || page.length === 0) return;
      for (const { type, index } of page) if (type === "conf-change") yield index;
      from += page.length;
    }
  }

  snapshot(): Snapshot | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /** Replaces the whole log with `snapshot`, which covers only committed entries. */
  restore(snapshot: Snapshot): void {
    this.committed = snapshot.index;
    this.unstable.restore(snapshot);
  }
}
