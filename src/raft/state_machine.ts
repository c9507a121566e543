/**
 * The contract of a _state machine_ that is attached to Raft's log beside the replicated state, and whose content is too
 * large for a snapshot. It stores its content in a `TableFile`, and fetches it from a peer in pieces. A snapshot only
 * says at which entry it last changed. A member installs a snapshot together with its content of that moment, or not at
 * all.
 */
import type { Bytes } from "../lib/bytes.ts";
import type { Session } from "../peers/link/contract.ts";

/** Copies the shared state out of a cluster and into one. Calls reject like those of `ReplicatedMap`. */
export interface StateArchive {
  /** Resolves with all keys at one moment, and the highest revision or fencing token so far. */
  read(): Promise<{ readonly counter: number; readonly values: readonly KeyValue[] }>;
  /**
   * Refuses all writes but those of the restore `token`, and makes later revisions and fencing tokens exceed `floor`.
   * Resolves with false instead if there are keys, unless they are of an unfinished restore.
   */
  hold(token: number, floor: number): Promise<boolean>;
  /** Replaces all keys. Resolves with false if another restore has taken over. */
  load(token: number, values: readonly KeyValue[]): Promise<boolean>;
  /** Accepts writes again. Resolves like `load()`. */
  release(token: number): Promise<boolean>;
  readonly isHeld: boolean;
}

export interface KeyValue {
  readonly key: string;
  readonly value: Uint8Array;
}

/**
 * Room for a state machine in a member's durable storage: records by key, and blocks by key and number. Changes take
 * effect atomically with `commit()`, or with the storage's next change. All methods throw `storage-failed`.
 */
export interface TableFile {
  records(): Iterable<{ readonly key: number; readonly bytes: Uint8Array }>;
  /** For each key that has blocks, their lowest and highest number. */
  ranges(): Iterable<{ readonly key: number; readonly low: number; readonly high: number }>;
  /** Returns the first block of `key` whose number is at least `number`. */
  block(key: number, number: number): { readonly number: number; readonly bytes: Uint8Array } | undefined;
  /** Null deletes the record. */
  putRecord(key: number, bytes: Uint8Array | null): void;
  dropRecords(): void;
  putBlock(key: number, number: number, bytes: Uint8Array): void;
  /** Deletes up to `limit` blocks of `key` with numbers from `low` to `high`. Returns how many it has deleted. */
  dropBlocks(key: number, low: number, high: number, limit: number): number;
  commit(): void;
  /** Prepares the storage of an earlier release for `shrink()` and `wipe()`. May take as long as copying it. */
  migrate(): void;
  /** Gives the storage the newest format, which every command may need. Returns whether that is new. */
  raiseFormat(): boolean;
  /** Gives some unused space back to the disk, if there is much. */
  shrink(): void;
  /** Removes all traces of what was deleted from the storage, and all unused space, in short steps. Each may commit. */
  wipe(): Iterable<void>;
  /** The paths of the files that may have content which `wipe()` does not reach. `members` wipe their own files. */
  unwipedFiles(members: readonly string[]): string[];
}

/**
 * A command of the state machine, with the index of its entry. Without data, it says that a leader has begun its term.
 */
export interface StateMachineCommand {
  readonly index: number;
  readonly data: Uint8Array;
}

/** The content of a peer's state machine, ready to replace this node's. Call exactly one of the methods. */
export interface StateMachineDraft {
  /** The encoded snapshot to which the content belongs. */
  readonly snapshot: Bytes;
  /** False if this node's state machine has changed since. The draft can then only be discarded. */
  readonly isValid: boolean;
  /** Does not commit the table file. */
  install(): void;
  discard(): void;
}

/** Raft's log, which has copies of the state machine's latest commands. */
export interface AppliedLog {
  readonly applied: number;
  /** Drops the entries up to `index`, even if followers still need them. */
  dropThrough(index: number): void;
}

export interface StateMachine {
  /** The capability that the cluster must have enabled for the commands. Begins with `raft:`. */
  readonly capability: string;
  /** The index of the last command in the content; 0 if there is none. */
  readonly applied: number;
  /** Entries after this index should stay in the log, because a peer that has fetched the content will need them. */
  readonly transferredAt: number;
  /** Whether `beat()`, `save()` or `tidy()` has work, now or within the next seconds. */
  readonly isBusy: boolean;
  /**
   * Replaces the content with that of `tableFile`. Without a table file, the content stays in memory. Throws
   * `malformed`.
   */
  open(tableFile: TableFile | undefined): void;
  /** Applies a committed command, unless the content has it already. Throws only if the storage fails. */
  apply(command: StateMachineCommand): void;
  /** Commits the content to the table file. Without `isForced`, only if that is worth a write. */
  save(isForced: boolean): void;
  /** Does a short piece of housekeeping, if one is due. Throws only if the storage fails. */
  tidy(log: AppliedLog): void;
  /** Empties the content. Does not commit the table file. */
  clear(): void;
  /**
   * Applies the `rest` of the log for a re-formed cluster, which may lack later commands. Does not commit the table
   * file.
   */
  reform(rest: readonly StateMachineCommand[]): void;
  /** Rejects if the peer does not deliver, or if this node's content changes meanwhile. */
  fetch(from: Session): Promise<StateMachineDraft>;
  /** Called about every 100 ms. Unless `isBusy`, an idle node calls it only once a second. */
  beat(leads: boolean): void;
}

/** What Raft does for its state machine. */
export interface StateMachineHost {
  /** The id of the cluster. Undefined while the state machine is not kept current, so that it must not be read. */
  readonly clusterId: string | undefined;
  /** Why no leader is available; undefined if one is. */
  obstacle(): string | undefined;
  /**
   * Resolves when this node has applied the command, which happens at most once. After `timeout`, the command may
   * still take effect, but not after a later one. Also rejects with `no-leader`, `unsupported` or `not-running`.
   */
  propose(data: Uint8Array): Promise<void>;
  /** The nodeIds of the members that have the state machine. */
  members(): string[];
  isEnabled(capability: string): boolean;
  /** Enables a capability for the cluster. Rejects like `propose()`. `action` completes "cannot …" in the error. */
  enable(capability: string, action: string): Promise<void>;
  /** The shared state, which belongs into a backup with the state machine. */
  readonly state: StateArchive;
  /** Resolves when this node has applied all that was committed before the call. Rejects with `no-leader`. */
  barrier(): Promise<void>;
  /** The encoded snapshot that belongs to the state machine's present content; undefined if there is none. */
  snapshot(): { readonly index: number; readonly bytes: Bytes } | undefined;
  /** Whether a connected node is still getting the content, and may depend on this node for it. */
  isNeeded(): boolean;
}
