/** Chooses the paths of database files, and checks each file before it is opened. */
import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { hex, utf8 } from "../../lib/bytes.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { FILE_MODE, makeFolder, makePrivate, syncFolder } from "./folder.ts";

/** Matches nodeIds that are safe in file names, even on a case-insensitive file system. */
const PLAIN_NAME = /^[a-z0-9][a-z0-9._-]{0,63}$/;
const SLUG_CHARS_MAX = 32;
const ENDING = ".db";

/**
 * Returns `raft-<nodeId>.db`. A nodeId that is unsafe in a file name is sanitized and suffixed with `~` and
 * the first 16 hex digits of its SHA-256 hash.
 */
export async function fileNameOf(nodeId: string): Promise<string> {
  if (PLAIN_NAME.test(nodeId)) return `raft-${nodeId}${ENDING}`;
  const slug = nodeId.toLowerCase().replace(/[^a-z0-9._-]/g, "_").slice(0, SLUG_CHARS_MAX);
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(nodeId)));
  return `raft-${slug}~${hex(digest.subarray(0, 8))}${ENDING}`;
}

/**
 * Creates the folder if it is missing, and returns the file's absolute path. The path is absolute, because
 * SQLite gives some relative names, such as `:memory:`, a special meaning.
 */
export function preparedPath(folder: string, name: string): string {
  if (folder === "" || name === "") {
    throw new FlotillaError(
      "invalid-option",
      "cannot open Raft's storage: its folder or file has an empty name",
    );
  }
  const absolute = resolve(folder);
  const fail = (reason: string, cause?: unknown): never => {
    throw new FlotillaError(
      "invalid-option",
      `cannot keep Raft's storage in ${JSON.stringify(absolute)}: ${reason}`,
      { cause },
    );
  };
  try {
    makeFolder(absolute);
  } catch (cause) {
    fail(reasonOf(cause), cause);
  }
  if (!statSync(absolute).isDirectory()) fail("it is not a directory");
  return join(absolute, name);
}

/**
 * Throws `malformed` if there is a write-ahead log without its database. Without this check, SQLite would
 * delete the log, which holds the latest changes of the lost database. This check does not open the files: on
 * POSIX systems, closing a file releases all of the process's locks on that file, including SQLite's.
 */
export function demandNoOrphan(path: string): void {
  const log = `${path}-wal`;
  // A file of one byte counts as empty, as in SQLite.
  if (sizeOf(path) > 1 || sizeOf(log) === 0) return;
  throw new FlotillaError(
    "malformed",
    `cannot open Raft's storage ${JSON.stringify(path)}: it is empty or missing, but ${
      JSON.stringify(log)
    } exists: move its files away to begin with an empty storage`,
  );
}

/**
 * Throws `storage-failed` if the database `path` is missing, for example because its disk is not mounted.
 * Without this check, SQLite would create an empty database. If that happened on every node, the nodes would
 * form a new cluster without the old state.
 */
export function demandDatabase(path: string): void {
  if (sizeOf(path) > 0) return;
  throw new FlotillaError(
    "storage-failed",
    `cannot open Raft's storage ${
      JSON.stringify(path)
    } again: the file is missing: mount its disk, or restart ` +
      "the node to begin with an empty storage",
  );
}

/** Throws `storage-failed` unless a file of `bytes` bytes can be written next to the database `path`. */
export function demandRoom(path: string, bytes: number): void {
  const trial = `${path}.trial`;
  try {
    const file = openSync(trial, "w", FILE_MODE);
    try {
      writeFileSync(file, new Uint8Array(bytes));
      fsyncSync(file);
    } finally {
      closeSync(file);
      rmSync(trial, { force: true });
    }
  } catch (cause) {
    throw new FlotillaError(
      "storage-failed",
      `cannot write ${bytes} bytes next to ${JSON.stringify(path)}: ${reasonOf(cause)}`,
      { cause },
    );
  }
}

/** When a node leaves `clusterId`, it keeps a copy of its database. Returns the path of that copy. */
export function asidePath(path: string, clusterId: string): string {
  const stem = path.endsWith(ENDING) ? path.slice(0, -ENDING.length) : path;
  return `${stem}~${clusterId}.old${ENDING}`;
}

/** Renames the closed database `path`, which belongs to `clusterId`. Returns its new path. */
export function moveAside(path: string, clusterId: string): string {
  let aside = asidePath(path, clusterId);
  for (let number = 2; existsSync(aside); number++) aside = asidePath(path, `${clusterId}-${number}`);
  renameSync(path, aside);
  if (existsSync(`${path}-wal`)) renameSync(`${path}-wal`, `${aside}-wal`);
  syncFolder(dirname(path));
  return aside;
}

/** Returns the files that were set aside in the folder of the database `path`, by any node. */
export function filesSetAside(path: string): string[] {
  const folder = dirname(path);
  return readdirSync(folder).filter((name) => name.endsWith(`.old${ENDING}`)).map((name) =>
    join(folder, name)
  );
}

/**
 * Calls `write` to create a durable file under a temporary name, and renames it to `path` once it is
 * complete.
 */
export function writeWhole(path: string, write: (draft: string) => void): void {
  const draft = `${path}.draft`;
  // A crash may have left these temporary files behind.
  for (const left of [draft, `${draft}-journal`]) rmSync(left, { force: true });
  makePrivate(draft);
  write(draft);
  renameSync(draft, path);
  syncFolder(dirname(path));
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}
