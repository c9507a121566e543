/** Writes a member's changes to its SQLite database, one transaction for each change. */
import { existsSync } from "node:fs";
import type { DatabaseSync, StatementSync } from "node:sqlite";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { HardState, Snapshot } from "../core/types.ts";
import { encodeEntry, encodeSnapshot } from "./log_codec.ts";
import { asidePath, writeWhole } from "./sqlite_file.ts";
import { SqliteTableFile } from "./sqlite_table_file.ts";
import { copyMember } from "./sqlite_tables.ts";
import type { Keeper, Writable } from "./storage.ts";
import type { StoredMember } from "./stored_member.ts";

/** Opens a database, and creates it if it is missing. */
export type Connect = (path: string) => DatabaseSync;

export class SqliteKeeper implements Keeper {
  readonly shelf: SqliteTableFile;
  readonly #db: DatabaseSync;
  readonly #path: string;
  readonly #connect: Connect;
  readonly #logger: Logger;
  readonly #insertEntry: StatementSync;
  readonly #dropFrom: StatementSync;
  readonly #dropThrough: StatementSync;
  readonly #setSnapshot: StatementSync;
  readonly #setHardState: StatementSync;
  readonly #setOffset: StatementSync;
  readonly #setIdentity: StatementSync;
  /** `#stored` is the hard state in the database. `#wanted` is the one that the next commit will store. */
  #stored: HardState | undefined;
  #wanted: HardState | undefined;
  #failed = false;
  #inTransaction = false;

  /**
   * `db` must be open and locked, and its commits durable. `hardState`: the hard state that the database
   * contains.
   */
  constructor(
    path: string,
    db: DatabaseSync,
    hardState: HardState | undefined,
    connect: Connect,
    logger: Logger,
  ) {
    this.#path = path;
    this.#db = db;
    this.#connect = connect;
    this.#logger = logger;
    this.#stored = this.#wanted = hardState;
    this.#insertEntry = db.prepare("INSERT INTO entry VALUES (?, ?)");
    this.#dropFrom = db.prepare("DELETE FROM entry WHERE position >= ?");
    this.#dropThrough = db.prepare("DELETE FROM entry WHERE position <= ?");
    this.#setSnapshot = db.prepare("INSERT OR REPLACE INTO snapshot VALUES (1, ?)");
    this.#setHardState = db.prepare("UPDATE member SET term = ?, vote = ?, commit_index = ?");
    this.#setOffset = db.prepare("UPDATE member SET offset_index = ?, offset_term = ?");
    this.#setIdentity = db.prepare("UPDATE member SET raft_id = ?, cluster_id = ?");
    this.shelf = new SqliteTableFile(path, db, logger, {
      add: (change) => this.#add("write logs", change),
      commit: () => this.#commit("write logs", this.#wanted, () => undefined),
      outside: (work) => {
        if (this.#inTransaction) this.shelf.commit();
        this.#demandUsable("remove deleted content");
        try {
          return work();
        } catch (cause) {
          throw this.#failure("remove deleted content", cause);
        }
      },
    });
  }

  /**
   * Stores the hard state, the entries and the snapshot. A write that only advances the commit index is
   * deferred, because Raft can recover that index after a crash. `mustSync` forces such a write to disk, so
   * that a crash cannot undo the commit of a configuration change.
   */
  write({ hardState, entries, snapshot, mustSync }: Writable, lastIndex: number): void {
    const stored = this.#stored, wanted = hardState ?? this.#wanted;
    const isLag = wanted?.term === stored?.term && wanted?.vote === stored?.vote;
    const mayWait = !mustSync || wanted?.commit === stored?.commit;
    if (mayWait && isLag && entries.length === 0 && snapshot === undefined) {
      this.#demandUsable("write");
      this.#wanted = wanted;
      return;
    }
    this.#commit("write to the log", wanted, () => {
      if (snapshot !== undefined) {
        this.#dropFrom.run(0);
        this.#setSnapshot.run(encodeSnapshot(snapshot));
        this.#setOffset.run(snapshot.index, snapshot.term);
      }
      const first = entries[0];
      if (first !== undefined && snapshot === undefined && first.index <= lastIndex) {
        this.#dropFrom.run(first.index);
      }
      for (const entry of entries) this.#insertEntry.run(entry.index, encodeEntry(entry));
    });
  }

  /**
   * Replaces the whole content. If the old content belonged to a cluster, keeps a copy of it in another file.
   */
  replace({ clusterId }: { readonly clusterId: string | undefined }, next: StoredMember): void {
    if (clusterId !== undefined) this.#keepAside(clusterId);
    this.#commit(`start as Raft member ${next.raftId}`, next.hardState, () => {
      this.#db.exec("DELETE FROM entry; DELETE FROM snapshot");
      if (next.snapshot !== undefined) this.#setSnapshot.run(encodeSnapshot(next.snapshot));
      this.#setOffset.run(next.offset, next.offsetTerm);
      this.#setIdentity.run(next.raftId, next.clusterId ?? null);
    });
  }

  compact(snapshot: Snapshot | undefined, offset: number, offsetTerm: number): void {
    this.#commit(`compact the log up to entry ${offset}`, this.#wanted, () => {
      if (snapshot !== undefined) this.#setSnapshot.run(encodeSnapshot(snapshot));
      this.#dropThrough.run(offset);
      this.#setOffset.run(offset, offsetTerm);
    });
  }

  close(): void {
    try {
      if (!this.#failed && !this.#inTransaction && this.#wanted !== this.#stored) {
        this.#commit("close", this.#wanted, () => undefined);
      }
      this.#db.close();
      this.shelf.close();
    } catch (thrown) {
      // A warning is enough, because everything that must be durable was already synced.
      this.#logger.warn("Raft's storage did not close cleanly", {
        file: this.#path,
        reason: reasonOf(thrown),
      });
    }
  }

  /** Runs `change` in a transaction that also stores `hardState`. */
  #commit(action: string, hardState: HardState | undefined, change: () => void): void {
    this.#add(action, () => {
      change();
      if (hardState !== this.#stored) {
        this.#setHardState.run(hardState?.term ?? null, hardState?.vote ?? null, hardState?.commit ?? null);
      }
      this.#db.exec("COMMIT");
    });
    this.#inTransaction = false;
    this.#stored = this.#wanted = hardState;
  }

  /** Runs `change` in the open transaction, and opens one if there is none. */
  #add<Result>(action: string, change: () => Result): Result {
    this.#demandUsable(action);
    try {
      if (!this.#inTransaction) this.#db.exec("BEGIN IMMEDIATE");
      this.#inTransaction = true;
      return change();
    } catch (cause) {
      throw this.#failure(action, cause);
    }
  }

  /**
   * Marks the storage as failed and returns the error to throw. All later writes are refused, because after a
   * failed sync the operating system may drop the data and report success for the next sync.
   */
  #failure(action: string, cause: unknown): FlotillaError {
    this.#failed = true;
    const message = `cannot ${action} in Raft's storage ${JSON.stringify(this.#path)}: ${reasonOf(cause)}`;
    return new FlotillaError("storage-failed", message, { cause });
  }

  #demandUsable(action: string): void {
    if (!this.#failed) return;
    throw new FlotillaError(
      "invalid-option",
      `cannot ${action} in Raft's storage ${
        JSON.stringify(this.#path)
      }: an earlier change failed, so the storage is unusable until it is opened again`,
    );
  }

  #keepAside(clusterId: string): void {
    const aside = asidePath(this.#path, clusterId);
    this.#demandUsable("copy the old content");
    if (existsSync(aside)) return;
    try {
      writeWhole(aside, (draft) => {
        const copy = this.#connect(draft);
        try {
          copyMember(this.#db, copy);
        } finally {
          copy.close();
        }
      });
    } catch (cause) {
      throw this.#failure(`copy the content of cluster ${clusterId}`, cause);
    }
    this.#logger.info("copied the storage of the former cluster to another file", { clusterId, file: aside });
  }
}
