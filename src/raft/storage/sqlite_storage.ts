import { existsSync } from "node:fs";
import { dirname } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { Snapshot } from "../core/types.ts";
import { moveAside } from "./sqlite_file.ts";
import { idleFiles, type NodeFile, noteCluster, occupantOf } from "./folder.ts";
import { type Connect, SqliteKeeper } from "./sqlite_keeper.ts";
import { MirroredStorage } from "./storage.ts";
import type { StoredMember } from "./stored_member.ts";

/** An open, locked database file and the member data read from it. */
export interface OpenSqlite {
  readonly path: string;
  readonly db: DatabaseSync;
  readonly connect: Connect;
  readonly member: StoredMember;
}

/** A member's storage as one file among others in a folder. */
export class SqliteStorage extends MirroredStorage {
  readonly #path: string;
  readonly #logger: Logger;

  constructor({ path, db, connect, member }: OpenSqlite, random: Random, logger: Logger) {
    super(member, random, new SqliteKeeper(path, db, member.hardState, connect, logger));
    this.#path = path;
    this.#logger = logger;
    const { clusterId } = member;
    if (clusterId === undefined) return;
    this.#inFolder((folder) => {
      noteCluster(folder, path, clusterId);
      for (const other of idleFiles(folder, path)) {
        if (other.clusterId === undefined || other.clusterId === clusterId) continue;
        logger.warn(
          "dataDir has a file of another cluster, whose data this node does not serve: to get them back, stop this " +
            "node, and start it with that id (nodeId, --id), for good or to take a backup; if nobody needs them, " +
            "delete the files whose names begin like that one",
          { file: other.path, id: other.nodeId },
        );
      }
    });
  }

  override begin(clusterId: string, snapshot: Snapshot | undefined): void {
    const former = this.clusterId;
    super.begin(clusterId, snapshot);
    this.#inFolder((folder) => {
      const other = noteCluster(folder, this.#path, clusterId, former);
      if (other === undefined || former !== undefined) return;
      this.#logger.warn(
        "this node begins in another cluster than the one that has used dataDir: if they are meant to be one, " +
          "list the running node (nodes, --nodes), or stop it and restart this node with its id (nodeId, --id)",
        { file: other.path, id: other.nodeId },
      );
    });
  }

  /** See `RaftStorage.occupant()`. */
  occupant(): NodeFile | undefined {
    let found: NodeFile | undefined;
    this.#inFolder((folder) => found = occupantOf(folder, this.#path));
    return found;
  }

  /** The cluster that had the folder when this one began may have stopped since. */
  override close(): void {
    const { clusterId } = this;
    super.close();
    if (clusterId === undefined || !existsSync(this.#path)) return;
    this.#inFolder((folder) => noteCluster(folder, this.#path, clusterId));
  }

  /** See `RaftStorage.setAside()`. */
  setAside(): void {
    super.close();
    try {
      const file = moveAside(this.#path, this.clusterId ?? "");
      this.#logger.warn("set this node's data aside, with their logs; delete the file if nobody needs them", {
        file,
      });
    } catch (cause) {
      const message = `cannot set ${JSON.stringify(this.#path)} aside: ${reasonOf(cause)}`;
      throw new FlotillaError("storage-failed", message, { cause });
    }
  }

  /** This node's own data do not depend on the rest of the folder. */
  #inFolder(use: (folder: string) => void): void {
    try {
      use(dirname(this.#path));
    } catch (thrown) {
      this.#logger.warn("cannot use the index of dataDir", { reason: reasonOf(thrown) });
    }
  }
}
