/** Tracks one member's replication progress and flow control on the leader. */
import { Inflights } from "./inflights.ts";

/**
 * How a leader sends entries to a member:
 * - `probe`: the leader does not know how far the logs match. It sends one append at a time to find out.
 * - `replicate`: the leader sends appends without waiting for answers, up to the limits of `Inflights`.
 * - `snapshot`: the member needs entries that were compacted. The leader sends nothing more until the member
 *   has the snapshot.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

export interface InflightLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

export class Progress {
  state: ProgressState = "probe";
  /** The highest index up to which the member's log is known to equal the leader's. */
  match = 0;
  /** Index of the next entry to send; always above `match`. */
  next: number;
  /** In state `snapshot`: the index of the snapshot that was sent. Otherwise 0. */
  pendingSnapshot = 0;
  /**
   * Whether the member responded since the last quorum check. A newly added member counts as active until the
   * first check.
   */
  recentActive: boolean;
  /**
   * True while a probe is in flight or the window of unacknowledged appends is full. The leader then sends no
   * entries until the member answers a heartbeat or acknowledges new entries.
   */
  paused = false;
  readonly inflights: Inflights;
  /** The highest commit index that was sent to the member. */
  #sentCommit = 0;

  constructor(next: number, recentActive: boolean, limits: InflightLimits) {
    this.next = next;
    this.recentActive = recentActive;
    this.inflights = new Inflights(limits.inflightMessagesMax, limits.inflightBytesMax);
  }

  becomeProbe(): void {
    // If a snapshot was sent, assumes that it arrived. A member that missed it will reject the next append.
    const from = this.state === "snapshot" ? Math.max(this.match, this.pendingSnapshot) : this.match;
    this.#become("probe");
    this.next = from + 1;
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#become("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#become("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  /** Whether the leader must not send an append to the member now. */
  get isPaused(): boolean {
    return this.state === "snapshot" || this.paused;
  }

  /** Records that an append with `count` entries, starting at `next`, was sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === "replicate") {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      this.paused = this.inflights.full;
    } else if (count > 0) {
      this.paused = true;
    }
  }

  /** Whether the member could raise its commit index if the leader sent it `commit`. */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  sentCommit(commit: number): void {
    this.#sentCommit = commit;
  }

  /** Records that the logs match up to `index`. Returns false if that was already known. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.paused = false;
    return true;
  }

  /**
   * Moves `next` back after the member rejected an append. `rejected` is the index just before that append's
   * entries. `hint` is the last index at which the logs may match. Returns false, and changes nothing, if the
   * rejection is stale.
   */
  maybeDecreaseTo(rejected: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
    } else {
      if (this.next - 1 !== rejected) return false;
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
      this.paused = false;
    }
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
    return true;
  }

  #become(state: ProgressState): void {
    this.state = state;
    this.paused = false;
    this.pendingSnapshot = 0;
    this.inflights.clear();
  }
}
