/**
 * Opens a member's storage on disk: an SQLite file, accessed with the built-in `node:sqlite` of Deno, Bun or
 * Node. Only one process at a time can open the file.
 */
import { basename, dirname } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { type Clock, sleep, systemClock } from "../../lib/clock.ts";
import { type ErrorCode, FlotillaError, notRunning, reasonOf, shown } from "../../lib/errors.ts";
import { isNodeId } from "../../lib/ids.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import { demandDatabase, demandNoOrphan, demandRoom, fileNameOf, preparedPath } from "./sqlite_file.ts";
import {
  type FileClaim,
  FOLDER_WAIT_MS,
  forgetLostCluster,
  isBusy,
  makePrivate,
  SEVERAL_NODES,
} from "./folder.ts";
import type { Connect } from "./sqlite_keeper.ts";
import { migrate } from "./sqlite_migration.ts";
import { APPLICATION_ID, createMember, readMember, TABLE_FILE_FORMAT, TRIM_FORMAT } from "./sqlite_tables.ts";
import { type OpenSqlite, SqliteStorage } from "./sqlite_storage.ts";
import type { RaftStorage } from "./storage.ts";
import { drawRaftId, memberWith, type StoredMember } from "./stored_member.ts";

export type SqliteOptions =
  & {
    /** The nodeId of the owner. A file of another node is refused. */
    readonly nodeId: string;
    readonly random: Random;
    readonly logger: Logger;
    /**
     * Whether the storage is being reopened after a disk failure. Default false.
     *
     * Reopening rewrites any data that a failed sync may have lost. It throws `storage-failed` if the file is
     * missing or the disk has fewer than `ROOM_BYTES_MIN` bytes free.
     */
    readonly hasFailed?: boolean;
    /** Given if the nodeId comes from the folder. */
    readonly claim?: FileClaim | undefined;
    /**
     * Makes the call wait `FOLDER_WAIT_MS` for a process that has the file, unless `stopped` fires. A process manager
     * may start a node's successor before it stops the node.
     */
    readonly patience?: { readonly clock: Clock; readonly stopped: AbortSignal } | undefined;
  }
  & (
    /** The data folder, created if missing. The file name is derived from the nodeId. */
    | { readonly dataDir: string }
    /** The path of the file. Its folder is created if missing. */
    | { readonly path: string }
  );

/** How long to wait for another process to release the file, in ms. That process may be about to exit. */
const BUSY_MS = 500;
/** Longest pause between two attempts to open the file, in ms. */
const RETRY_MS_MAX = 50;
/** Size to which SQLite truncates its write-ahead log after a checkpoint: 64 MiB. */
const WAL_BYTES_MAX = 67_108_864;

/**
 * The minimum free disk space required to reopen the storage after a failure. With less, the disk would soon
 * fill up again, and the node would keep dropping out of Raft.
 */
const ROOM_BYTES_MIN = 4 * 1_048_576;

/** Primary result codes of SQLite (sqlite.org/rescode.html). */
const ERROR = 1;
const IO_ERROR = 10;
const CORRUPT = 11;
const FULL = 13;
const NOT_A_DATABASE = 26;

/** Opens the storage of a member. Rejects in the same cases as `openSqlite()`. */
export async function openSqliteStorage(options: SqliteOptions): Promise<RaftStorage> {
  const { random, logger } = options;
  return await openSqlite(options, (file) => new SqliteStorage(file, random, logger));
}

/**
 * Opens or creates the SQLite file, locks it, and migrates it if necessary. Then calls `use(file)` and resolves with the result. A file
 * that fails validation is left untouched. Rejects with:
 * - `unsupported` if the runtime has no `node:sqlite`;
 * - `malformed` if the file is damaged;
 * - `storage-failed` if the disk is full or fails;
 * - `invalid-option` if the folder cannot be used, or if the file is in use by another process, belongs to
 *   another node, has a newer format or was not created by Flotilla.
 */
export async function openSqlite<Used>(
  options: SqliteOptions,
  use: (file: OpenSqlite) => Used,
): Promise<Used> {
  const { nodeId, random, logger, hasFailed = false } = options;
  if (!isNodeId(nodeId)) {
    throw new FlotillaError(
      "invalid-option",
      `cannot open Raft's storage of node ${shown(nodeId)}: this is not a valid nodeId`,
    );
  }
  const path = await pathOf(options);
  const { DatabaseSync } = await import("node:sqlite").catch((cause) => {
    const message = `cannot open Raft's storage ${JSON.stringify(path)}: this runtime has no node:sqlite (${
      reasonOf(cause)
    })`;
    throw new FlotillaError("unsupported", message, { cause });
  });
  demandNoOrphan(path);
  if (hasFailed) {
    demandDatabase(path);
    demandRoom(path, ROOM_BYTES_MIN);
  }
  forgetLostCluster(dirname(path));
  makePrivate(path);
  const connect: Connect = (file) => new DatabaseSync(file);
  const { patience } = options, clock = patience?.clock ?? systemClock;
  let hasWarned = false;
  for (const from = clock.now();;) {
    let db: DatabaseSync | undefined;
    try {
      db = options.claim?.take() as DatabaseSync | undefined ?? connect(path);
      const member = openMember(db, nodeId, random);
      // After a failed sync, the write-ahead log may exist only in the page cache, and a second sync may
      // report success without writing it. The checkpoint makes the data durable: it copies the log into the
      // database file and syncs that file.
      if (hasFailed) db.prepare("PRAGMA wal_checkpoint(TRUNCATE)").get();
      const used = use({ path, db, connect, member });
      logger.info("opened Raft's storage", {
        file: path,
        raftId: member.raftId,
        clusterId: member.clusterId,
      });
      return used;
    } catch (thrown) {
      // Closing releases this process's file locks. If two processes kept their locks while retrying, they
      // could block each other.
      db?.close();
      if (!isBusy(thrown) || clock.now() - from >= (patience ? FOLDER_WAIT_MS : BUSY_MS)) {
        throw refusal(path, thrown, db !== undefined);
      }
    }
    if (!hasWarned && clock.now() - from >= BUSY_MS) {
      hasWarned = true;
      logger.warn(`this node waits for another process to leave its dataDir; ${SEVERAL_NODES}`, {
        file: path,
      });
    }
    await sleep(clock, random.float() * RETRY_MS_MAX);
    if (patience?.stopped.aborted === true) throw notRunning("open the dataDir", false);
  }
}

async function pathOf(options: SqliteOptions): Promise<string> {
  if ("path" in options) return preparedPath(dirname(options.path), basename(options.path));
  return preparedPath(options.dataDir, await fileNameOf(options.nodeId));
}

/** Locks the database for this process and makes all later commits durable. Returns the stored member. */
function openMember(db: DatabaseSync, nodeId: string, random: Random): StoredMember {
  db.exec("PRAGMA busy_timeout = 0; PRAGMA locking_mode = EXCLUSIVE; PRAGMA secure_delete = ON");
  // Without a rewrite, this can be chosen only before the first page exists.
  if (numberOf(db, "page_count") === 0) db.prepare("PRAGMA auto_vacuum = INCREMENTAL").run();
  // Takes the exclusive lock before reading. If two processes read first, both would hold a shared lock, and
  // neither could get the exclusive lock. Uses a prepared statement, because errors of `exec` have no result
  // code on Deno.
  db.prepare("BEGIN EXCLUSIVE").run();
  const member = isEmpty(db) ? makeMember(db, nodeId, random) : loadMember(db, nodeId, random);
  db.prepare("COMMIT").run();
  const mode = db.prepare("PRAGMA journal_mode = WAL").get()?.["journal_mode"];
  if (mode !== "wal") {
    throw new FlotillaError(
      "invalid-option",
      `SQLite cannot use a write-ahead log here; its journal mode is ${shown(mode)}`,
    );
  }
  // `fullfsync`: on macOS, a plain fsync may leave writes in the disk's cache.
  db.exec(
    `PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; PRAGMA checkpoint_fullfsync = ON;
    PRAGMA journal_size_limit = ${WAL_BYTES_MAX}`,
  );
  return member;
}

function makeMember(db: DatabaseSync, nodeId: string, random: Random): StoredMember {
  const member = memberWith(drawRaftId(random), undefined, undefined);
  createMember(db, nodeId, member);
  return member;
}

function loadMember(db: DatabaseSync, nodeId: string, random: Random): StoredMember {
  if (numberOf(db, "application_id") !== APPLICATION_ID) {
    throw new FlotillaError("invalid-option", "it is a database of another application");
  }
  const format = numberOf(db, "user_version");
  if (format < 1 || format > TRIM_FORMAT) {
    throw new FlotillaError(
      "invalid-option",
      `it has format ${format}, but this version of Flotilla reads formats 1 to ${TRIM_FORMAT}: start the release that wrote it`,
    );
  }
  // A table file may have gigabytes, and has checksums of its own.
  for (const scope of format >= TABLE_FILE_FORMAT ? ["member", "entry", "snapshot"] : ["1"]) {
    const check = db.prepare(`PRAGMA quick_check(${scope})`).get()?.["quick_check"];
    if (check !== "ok") throw new FlotillaError("malformed", `SQLite reports damage: ${String(check)}`);
  }
  const { nodeId: owner, member } = readMember(db);
  if (owner !== nodeId) {
    throw new FlotillaError("invalid-option", `it belongs to node ${shown(owner)}, not to ${shown(nodeId)}`);
  }
  return format === 1 && migrate(db, member, random) ? readMember(db).member : member;
}

/**
 * Whether the database is unused. An unused database can have one page, because even an empty transaction
 * creates a page.
 */
function isEmpty(db: DatabaseSync): boolean {
  return numberOf(db, "page_count") <= 1 && numberOf(db, "application_id") === 0 &&
    numberOf(db, "user_version") === 0 && db.prepare("SELECT 1 FROM sqlite_schema").get() === undefined;
}

function numberOf(db: DatabaseSync, pragma: "page_count" | "application_id" | "user_version"): number {
  return Number(db.prepare(`PRAGMA ${pragma}`).get()?.[pragma]);
}

function refusal(path: string, thrown: unknown, isOpen: boolean): FlotillaError {
  const action = `cannot open Raft's storage ${JSON.stringify(path)}`;
  const refused = (code: ErrorCode, reason: string): FlotillaError =>
    new FlotillaError(code, `${action}: ${reason}`, { cause: thrown });
  if (thrown instanceof FlotillaError) return refused(thrown.code, thrown.message);
  if (isBusy(thrown)) return refused("invalid-option", `another process is using it; ${SEVERAL_NODES}`);
  const result = resultOf(thrown);
  // An error without a result code means that a stored number was too large for JavaScript. `ERROR` means
  // that a table or column is missing.
  const isDamage = result === undefined ? isOpen : [ERROR, CORRUPT, NOT_A_DATABASE].includes(result);
  if (isDamage) {
    return refused("malformed", `it is damaged or not a database: ${reasonOf(thrown)}`);
  }
  const isFailure = result === IO_ERROR || result === FULL;
  return refused(
    isFailure ? "storage-failed" : "invalid-option",
    `it cannot be read or written: ${reasonOf(thrown)}`,
  );
}

/** Returns SQLite's primary result code from an error of `node:sqlite`. */
function resultOf(thrown: unknown): number | undefined {
  const code = thrown instanceof Error && "errcode" in thrown ? thrown.errcode : undefined;
  return typeof code === "number" ? code & 0xff : undefined;
}
