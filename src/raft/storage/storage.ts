/** The storage of a member: its log, votes and snapshot, in memory and optionally on disk. */
import { FlotillaError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { TableFile } from "../state_machine.ts";
import type { MemoryStorage } from "../core/memory_storage.ts";
import type { Ready } from "../core/ready.ts";
import type { Storage } from "../core/storage.ts";
import type { ConfState, Entry, HardState, RaftId, Snapshot } from "../core/types.ts";
import type { NodeFile } from "./folder.ts";
import {
  drawRaftId,
  faultOf,
  memberWith,
  mirrorOf,
  runFault,
  snapshotFault,
  type StoredMember,
} from "./stored_member.ts";

/** The parts of a `Ready` that must be stored. */
export type Writable = Pick<Ready, "hardState" | "entries" | "snapshot" | "mustSync">;

/**
 * Stores a member's log, snapshot and hard state. All methods are synchronous. If the storage is durable, a
 * change is on disk when its method returns, except for a `write()` without `mustSync`.
 *
 * Methods that change the storage throw `invalid-option` if the change contradicts the log, `not-running`
 * after `close()`, and `storage-failed` if the disk fails. A failed change is not visible to readers.
 *
 * After `storage-failed`, the content of the disk is unknown, and all later changes throw too. The member
 * must stop without sending any message that depends on the failed change.
 */
export interface RaftStorage extends Storage {
  /** Whether the content survives the end of the process. */
  readonly durable: boolean;
  /** Where the embedded store keeps the logs. A durable storage without it keeps its cluster from having them. */
  readonly shelf?: TableFile | undefined;
  /** Identifies this member: a random number from 1 to 2^48, drawn when the storage was created or reset. */
  readonly raftId: RaftId;
  /**
   * The id of this member's cluster, 16 hexadecimal digits. Undefined if it has none; then the log is empty.
   */
  readonly clusterId: string | undefined;
  /**
   * Stores a `Ready` atomically. If `mustSync` is false, a crash may lose the write even after this call has
   * returned.
   */
  write(ready: Writable): void;
  /**
   * Assigns this storage to `clusterId` and replaces its content with `snapshot`. The member keeps its raftId
   * but forgets its vote. `clusterId` must differ from the current cluster id, or the member could vote twice
   * in one term. The change is atomic and durable.
   */
  begin(clusterId: string, snapshot: Snapshot | undefined): void;
  /**
   * Deletes the cluster id, the log and the vote. Also generates a new raftId, because a member that has
   * forgotten its vote could vote twice in a term. The change is atomic and durable.
   */
  reset(): void;
  /** While this member has no cluster: returns a file of a cluster that has the same folder, if there is one. */
  occupant?(): NodeFile | undefined;
  /** Closes the storage and keeps its whole content under another name, so that it is empty when it is opened again. */
  setAside?(): void;
  /**
   * Stores `snapshot`, unless the stored one is at least as new. Drops all entries up to and including
   * `through`, which must not be above the snapshot's index. The change is atomic and durable.
   */
  compact(snapshot: Snapshot, through: number): void;
  /** Closes the underlying file, if any. The content can still be read. A second call does nothing. */
  close(): void;
}

/**
 * The persistence backend of a `RaftStorage`. Each call stores one valid change in one commit. If a call
 * throws, its change may or may not be stored, and all later calls throw too.
 */
export interface Keeper {
  readonly shelf?: TableFile;
  /** Stores the content of a `Ready`. `lastIndex`: the last index of the log before this change. */
  write(ready: Writable, lastIndex: number): void;
  /**
   * Replaces the whole content with `next`, which has no log entries. May keep a backup of the old content,
   * which belonged to the cluster `before.clusterId`.
   */
  replace(before: { readonly clusterId: string | undefined }, next: StoredMember): void;
  /** Drops the entries up to and including `offset`. Stores `snapshot`, unless it is undefined. */
  compact(snapshot: Snapshot | undefined, offset: number, offsetTerm: number): void;
  close(): void;
}

/**
 * Keeps a copy of the content in memory for reading. Checks each change, writes it to the disk and then
 * applies it to the copy.
 */
export class MirroredStorage implements RaftStorage {
  readonly durable: boolean;
  readonly #keeper: Keeper | undefined;
  readonly #random: Random;
  #raftId: RaftId;
  #clusterId: string | undefined;
  #mirror: MemoryStorage;
  #closed = false;

  /**
   * `keeper` persists the changes; without it, they stay in memory. `member` is the initial state, and must
   * match what `keeper` has stored.
   */
  constructor(member: StoredMember, random: Random, keeper: Keeper | undefined) {
    this.durable = keeper !== undefined;
    this.#keeper = keeper;
    this.#random = random;
    this.#raftId = member.raftId;
    this.#clusterId = member.clusterId;
    this.#mirror = mirrorOf(member);
  }

  get shelf(): TableFile | undefined {
    return this.#keeper?.shelf;
  }

  get raftId(): RaftId {
    return this.#raftId;
  }

  get clusterId(): string | undefined {
    return this.#clusterId;
  }

  initialState(): { hardState: HardState | undefined; confState: ConfState } {
    return this.#mirror.initialState();
  }

  firstIndex(): number {
    return this.#mirror.firstIndex();
  }

  lastIndex(): number {
    return this.#mirror.lastIndex();
  }

  term(index: number): number | undefined {
    return this.#mirror.term(index);
  }

  entries(from: number, to: number, bytesMax: number): Entry[] | undefined {
    return this.#mirror.entries(from, to, bytesMax);
  }

  snapshot(): Snapshot | undefined {
    return this.#mirror.snapshot();
  }

  write(ready: Writable): void {
    const { hardState, entries, snapshot, mustSync } = ready;
    // With `mustSync`, even a write without data has work to do: it syncs earlier writes to disk.
    const isEmpty = hardState === undefined && entries.length === 0 && snapshot === undefined;
    if (isEmpty && (!mustSync || this.#clusterId === undefined)) return;
    this.#demand("write to the log", this.#whyNotWrite(ready));
    this.#keeper?.write(ready, this.#mirror.lastIndex());
    if (snapshot !== undefined) this.#mirror.applySnapshot(snapshot);
    this.#mirror.append(entries);
    if (hardState !== undefined) this.#mirror.setHardState(hardState);
  }

  begin(clusterId: string, snapshot: Snapshot | undefined): void {
    const next = memberWith(this.#raftId, clusterId, snapshot);
    const again = clusterId === this.#clusterId ? "it is already a member of this cluster" : undefined;
    this.#demand(`start in cluster ${clusterId}`, again ?? faultOf(next));
    this.#replace(next);
  }

  reset(): void {
    this.#demand("reset", undefined);
    let raftId = drawRaftId(this.#random);
    while (raftId === this.#raftId) raftId = drawRaftId(this.#random);
    this.#replace(memberWith(raftId, undefined, undefined));
  }

  compact(snapshot: Snapshot, through: number): void {
    this.#demand(`compact the log up to entry ${through}`, this.#whyNotCompact(snapshot, through));
    const isNewer = snapshot.index > (this.#mirror.snapshot()?.index ?? 0);
    const offset = Math.max(through, this.#mirror.firstIndex() - 1);
    if (!isNewer && offset < this.#mirror.firstIndex()) return;
    this.#keeper?.compact(isNewer ? snapshot : undefined, offset, this.#mirror.term(offset) ?? 0);
    if (isNewer) this.#mirror.createSnapshot(snapshot.index, snapshot.confState, snapshot.data);
    this.#mirror.compact(offset);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#keeper?.close();
  }

  #replace(next: StoredMember): void {
    this.#keeper?.replace({ clusterId: this.#clusterId }, next);
    this.#raftId = next.raftId;
    this.#clusterId = next.clusterId;
    this.#mirror = mirrorOf(next);
  }

  #whyNotWrite({ hardState, entries, snapshot }: Writable): string | undefined {
    if (this.#clusterId === undefined) return "the member belongs to no cluster";
    let last = this.#mirror.lastIndex(), first = this.#mirror.firstIndex();
    if (snapshot !== undefined) {
      const kept = this.#mirror.snapshot()?.index ?? 0;
      if (snapshot.index <= kept) {
        return `the snapshot at index ${snapshot.index} is not newer than the stored one at ${kept}`;
      }
      const fault = snapshotFault(snapshot);
      if (fault !== undefined) return fault;
      last = snapshot.index;
      first = last + 1;
    }
    if (entries[0] !== undefined) {
      const { index } = entries[0];
      if (index < first || index > last + 1) {
        return `entry ${index} cannot be added to a log from ${first} to ${last}`;
      }
      const before = snapshot?.index === index - 1 ? snapshot.term : this.#mirror.term(index - 1);
      const fault = runFault(entries, index, before ?? 0);
      if (fault !== undefined) return fault;
      last = index + entries.length - 1;
    }
    const commit = hardState?.commit ?? 0;
    return commit > last ? `entry ${commit} is committed, but the log ends at ${last}` : undefined;
  }

  #whyNotCompact(snapshot: Snapshot, through: number): string | undefined {
    const { index, term } = snapshot;
    if (through > index) return `the snapshot ends at ${index}`;
    // The log is already compacted past this snapshot. That is not an error: the snapshot is ignored.
    if (index < this.#mirror.firstIndex() - 1) return undefined;
    const here = this.#mirror.term(index);
    if (here !== term) return `the log has no entry ${index} of term ${term}, at which the snapshot ends`;
    return snapshotFault(snapshot);
  }

  #demand(action: string, fault: string | undefined): void {
    if (this.#closed) throw new FlotillaError("not-running", `cannot ${action}: the storage is closed`);
    if (fault === undefined) return;
    throw new FlotillaError("invalid-option", `cannot ${action} as Raft member ${this.#raftId}: ${fault}`);
  }
}

/** In-memory storage. Neither its content nor its raftId is persisted. */
export class MemoryRaftStorage extends MirroredStorage {
  constructor(random: Random) {
    super(memberWith(drawRaftId(random), undefined, undefined), random, undefined);
  }
}
