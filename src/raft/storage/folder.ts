/**
 * Finds the file in `dataDir` that a node without a nodeId continues. The file of a running node is locked and cannot
 * be read, so the folder has an _index_: a small database that names the cluster that has used the folder last. Its
 * lock also makes nodes that start together choose one after the other.
 *
 * `createCluster()` needs the nodeId at once, and also runs where there are no files. So this module is synchronous,
 * and loads the runtime's modules only when it is used.
 */
import { FlotillaError, reasonOf } from "../../lib/errors.ts";

/** Only their owner may use the files and folders that a node creates. */
export const FILE_MODE = 0o600;
export const FOLDER_MODE = 0o700;
/** How long a node waits for another that runs in its folder, and that it cannot join. */
export const FOLDER_WAIT_MS = 30_000;
export const SEVERAL_NODES: string =
  "a folder has one cluster: to run several nodes, give all of them engine, or let them " +
  "find each other with nodes";
const INDEX = "flotilla.index";
const INDEX_FORMAT = 1;
const INDEX_BUSY_MS = 10_000;
/** Primary result codes of SQLite for a file that is in use. */
const BUSY_RESULTS = [5, 6];

interface Database {
  exec(sql: string): void;
  prepare(sql: string): { get(): Record<string, unknown> | undefined; run(...values: string[]): unknown };
  close(): void;
}

interface BuiltIns {
  readonly "node:fs": {
    existsSync(path: string): boolean;
    readdirSync(path: string): string[];
    readFileSync(path: string, encoding: "utf8"): string;
    writeFileSync(path: string, text: string, options: { flag?: string; mode: number }): void;
    chmodSync(path: string, mode: number): void;
    rmSync(path: string): void;
    mkdirSync(path: string, mode: number): void;
    openSync(path: string, flags: string): number;
    fsyncSync(file: number): void;
    closeSync(file: number): void;
    statSync(
      path: string,
      options?: { throwIfNoEntry: false },
    ): { size: number; mtimeMs: number; mode: number } | undefined;
  };
  readonly "node:path": {
    resolve(...parts: string[]): string;
    dirname(path: string): string;
    basename(path: string, ending: string): string;
  };
  readonly "node:sqlite": { readonly DatabaseSync: new (path: string) => Database };
}

/** The file of a node, as far as it can be read. */
export interface NodeFile {
  readonly path: string;
  readonly nodeId: string;
  readonly state: "free" | "busy" | "unreadable";
  readonly clusterId: string | undefined;
  /** How far the member has come: its term and its commit index. */
  readonly term: number;
  readonly commit: number;
}

/** Keeps other nodes from choosing a file until its node has opened it. */
export interface FileClaim {
  readonly nodeId: string;
  /** Returns the locked database at the first call. The caller must close it. */
  take(): Database | undefined;
}

/**
 * Claims the file to continue. Returns undefined if there is none. Throws `invalid-option`.
 *
 * A node that cannot join others passes its random id as `loneId`. It then also takes the id of a node that runs in the
 * folder or is about to, and so waits for that node's file.
 */
export function claimFile(dataDir: string, loneId?: string): FileClaim | undefined {
  try {
    if (pathsIn(dataDir).length === 0 && !(loneId !== undefined && isWritable(dataDir))) return undefined;
    return withIndex(dataDir, (index) => {
      const files = filesIn(dataDir), file = choose(files, lastClusterIn(index));
      if (file === undefined) {
        return loneId === undefined
          ? undefined
          : { nodeId: commonId(dataDir, files, loneId), take: () => undefined };
      }
      if (file.clusterId !== undefined) setLastCluster(index, file.clusterId);
      // `start()` says what is wrong with an unreadable file.
      const held = file.state === "free" ? [locked(file.path)] : [];
      return { nodeId: file.nodeId, take: () => held.pop() };
    });
  } catch (cause) {
    const why = `${reasonOf(cause)}; make it a folder that this process can read and write`;
    throw new FlotillaError("invalid-option", `cannot use dataDir ${JSON.stringify(dataDir)}: ${why}`, {
      cause,
    });
  }
}

/** Returns the id that all lone nodes of the folder have. The first of them reserves its own with an empty file. */
function commonId(dataDir: string, files: readonly NodeFile[], ownId: string): string {
  const reserved = pathsIn(dataDir).filter(isEmptyFile).map(stemOf);
  const known = [...files.filter(({ state }) => state === "busy").map(({ nodeId }) => nodeId), ...reserved];
  // The name of such a file does not tell its node's id.
  const nodeId = known.find((each) => !each.includes("~"));
  if (nodeId === undefined) makePrivate(builtIn("node:path").resolve(dataDir, `raft-${ownId}.db`));
  return nodeId ?? ownId;
}

/** Creates the folder if it is missing. If that fails, `start()` says why. */
function isWritable(dataDir: string): boolean {
  try {
    makeFolder(builtIn("node:path").resolve(dataDir));
    return withIndex(dataDir, () => true);
  } catch {
    return false;
  }
}

/**
 * Returns a file of the cluster that has the folder, or undefined if there is none. For a node that has its own file
 * open, and belongs to no cluster.
 */
export function occupantOf(dataDir: string, ownPath: string): NodeFile | undefined {
  if (pathsIn(dataDir, ownPath).length === 0) return undefined;
  return withIndex(dataDir, (index) => {
    const files = filesIn(dataDir, ownPath), last = lastClusterIn(index);
    const running = last === undefined ? undefined : files.find(({ state }) => state === "busy");
    return running ?? choose(files.filter(({ state }) => state !== "busy"), last);
  });
}

/** Lets the index forget a cluster whose files somebody has deleted. Must be called before a node creates its file. */
export function forgetLostCluster(dataDir: string): void {
  const hasNoFile = (): boolean => pathsIn(dataDir).every(isEmptyFile);
  if (!hasFile(dataDir, INDEX) || !hasNoFile()) return;
  try {
    withIndex(dataDir, (index) => hasNoFile() && index.exec("DELETE FROM last"));
  } catch {
    // A node can do without the index, and warns of it once it has opened its file.
  }
}

/** Returns the files that no running node uses, apart from those that were set aside. */
export function idleFiles(dataDir: string, ownPath: string): NodeFile[] {
  if (pathsIn(dataDir, ownPath).length === 0) return [];
  return withIndex(dataDir, () => filesIn(dataDir, ownPath)).filter(({ state }) => state !== "busy");
}

/**
 * Notes that `clusterId`, which continues the cluster `former`, uses the folder. If another cluster still runs there,
 * that one keeps the folder, and one of its files is returned.
 */
export function noteCluster(
  dataDir: string,
  ownPath: string,
  clusterId: string,
  former?: string,
): NodeFile | undefined {
  return withIndex(dataDir, (index) => {
    const before = lastClusterIn(index), isOurs = [undefined, clusterId, former].includes(before);
    const other = isOurs ? undefined : filesIn(dataDir, ownPath).find(({ state }) => state === "busy");
    if (other === undefined) setLastCluster(index, clusterId);
    return other;
  });
}

/** Returns the path of a free file of `clusterId` that has committed more than `commit`. */
export function newerFile(dataDir: string, clusterId: string, commit: number): string | undefined {
  return withIndex(dataDir, () => filesIn(dataDir)).find((file) =>
    file.clusterId === clusterId && file.commit > commit
  )?.path;
}

/** Whether some node has left its file in `dataDir`. Opens no file. Throws `invalid-option`. */
export function hasNodeFile(dataDir: string): boolean {
  try {
    return !pathsIn(dataDir).every(isEmptyFile);
  } catch (cause) {
    throw new FlotillaError(
      "invalid-option",
      `cannot read dataDir ${JSON.stringify(dataDir)}: ${reasonOf(cause)}`,
      { cause },
    );
  }
}

/** False also if the folder cannot be read. Opening the storage reports that. */
export function hasFile(dataDir: string, name: string): boolean {
  try {
    return builtIn("node:fs").existsSync(builtIn("node:path").resolve(dataDir, name));
  } catch {
    return false;
  }
}

/** Returns undefined if there is no such file. */
export function textOfFile(dataDir: string, name: string): string | undefined {
  if (!hasFile(dataDir, name)) return undefined;
  return builtIn("node:fs").readFileSync(builtIn("node:path").resolve(dataDir, name), "utf8");
}

/** Null deletes the file. */
export function putFile(dataDir: string, name: string, text: string | null): void {
  const { writeFileSync, rmSync } = builtIn("node:fs"), path = builtIn("node:path").resolve(dataDir, name);
  if (text === null) rmSync(path);
  else writeFileSync(path, text, { mode: FILE_MODE });
}

/**
 * Closes the database `path` to other users, and creates it if it is missing. SQLite would let everybody read a new
 * one, and gives its journals the mode of the database. Opens no existing file, because that would release its locks.
 */
export function makePrivate(path: string): void {
  const { chmodSync, existsSync, statSync, writeFileSync } = builtIn("node:fs");
  try {
    if (!existsSync(path)) writeFileSync(path, "", { flag: "wx", mode: FILE_MODE });
    for (const file of [path, `${path}-wal`]) {
      const mode = statSync(file, { throwIfNoEntry: false })?.mode ?? 0;
      if ((mode & 0o077) !== 0) chmodSync(file, mode & FILE_MODE);
    }
  } catch {
    // The file may belong to another user, or to a file system without modes. SQLite reports if it cannot use it.
  }
}

/**
 * Creates a folder and its missing parents, one by one. Avoids the `recursive` option of `mkdirSync()`, which
 * hangs on Node for a path under `/proc`.
 */
export function makeFolder(folder: string): void {
  const { existsSync, mkdirSync } = builtIn("node:fs"), { dirname } = builtIn("node:path");
  if (existsSync(folder)) return;
  const parent = dirname(folder);
  makeFolder(parent);
  try {
    mkdirSync(folder, FOLDER_MODE);
  } catch (thrown) {
    // Another node on this machine may have created the folder in the meantime.
    if (!existsSync(folder)) throw thrown;
  }
  syncFolder(parent);
}

/**
 * Syncs `folder` so that its new directory entries are durable. Windows cannot open folders and needs no such
 * sync.
 */
export function syncFolder(folder: string): void {
  const { openSync, fsyncSync, closeSync } = builtIn("node:fs");
  try {
    const file = openSync(folder, "r");
    try {
      fsyncSync(file);
    } finally {
      closeSync(file);
    }
  } catch {
    // A failed sync is ignored. At worst, a power failure undoes the creation of a folder or the rename in
    // `writeWhole()`. Nothing depends on the new folder or file yet.
  }
}

export function isBusy(thrown: unknown): boolean {
  return thrown instanceof Error && "errcode" in thrown &&
    BUSY_RESULTS.includes(Number(thrown.errcode) & 0xff);
}

/** `files` are ordered by the time of their last change, newest first. A copy of the folder may lack these times. */
function choose(files: readonly NodeFile[], lastCluster: string | undefined): NodeFile | undefined {
  const furthestOf = (wanted: string | undefined): NodeFile | undefined =>
    files.filter(({ clusterId }) => clusterId !== undefined && clusterId === wanted)
      .sort((a, b) => b.term - a.term || b.commit - a.commit)[0];
  const indexed = furthestOf(lastCluster);
  if (indexed !== undefined || files.some(({ state }) => state === "busy")) return indexed;
  const newest = files.find(({ state, clusterId }) => state === "unreadable" || clusterId !== undefined);
  return furthestOf(newest?.clusterId) ?? newest;
}

/** Leaves out the files that were set aside. */
function pathsIn(dataDir: string, except?: string): string[] {
  const { existsSync, readdirSync } = builtIn("node:fs"), { resolve } = builtIn("node:path");
  return (existsSync(dataDir) ? readdirSync(dataDir) : [])
    .filter((name) => /^raft-[a-z0-9._-]+(~[0-9a-f]{16})?\.db$/.test(name))
    .map((name) => resolve(dataDir, name))
    .filter((path) => path !== except);
}

function filesIn(dataDir: string, except?: string): NodeFile[] {
  const timeOf = (path: string): number =>
    builtIn("node:fs").statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  return pathsIn(dataDir, except)
    .map((path) => ({ path, time: Math.max(timeOf(path), timeOf(`${path}-wal`)) }))
    .sort((a, b) => b.time - a.time)
    .flatMap(({ path }) => inspect(path) ?? []);
}

function stemOf(path: string): string {
  return builtIn("node:path").basename(path, ".db").slice("raft-".length);
}

/** A file of one byte counts as empty, as in SQLite. */
function isEmptyFile(path: string): boolean {
  return (builtIn("node:fs").statSync(path, { throwIfNoEntry: false })?.size ?? 0) <= 1;
}

/** Returns undefined for a copy that somebody has put beside the original. */
function inspect(path: string): NodeFile | undefined {
  const stem = stemOf(path);
  const unknown = { path, nodeId: stem, clusterId: undefined, term: 0, commit: 0 };
  let db: Database | undefined;
  try {
    // Opening an empty file would delete its write-ahead log.
    if (isEmptyFile(path)) return undefined;
    db = locked(path);
    const row = db.prepare("SELECT node_id, cluster_id, term, commit_index FROM member").get() ?? {};
    const nodeId = String(row["node_id"]), clusterId = row["cluster_id"]?.toString();
    if (nodeId !== stem && !stem.includes("~")) return undefined;
    return {
      path,
      nodeId,
      state: "free",
      clusterId,
      term: Number(row["term"]),
      commit: Number(row["commit_index"]),
    };
  } catch (thrown) {
    return { ...unknown, state: isBusy(thrown) ? "busy" : "unreadable" };
  } finally {
    db?.close();
  }
}

/** Opens a member's database, which stays locked until it is closed. */
function locked(path: string): Database {
  const db = new (builtIn("node:sqlite").DatabaseSync)(path);
  try {
    db.exec("PRAGMA busy_timeout = 0; PRAGMA locking_mode = EXCLUSIVE");
    // Errors of `exec` have no result code on Deno.
    db.prepare("BEGIN EXCLUSIVE").run();
    db.exec("ROLLBACK");
    return db;
  } catch (thrown) {
    db.close();
    throw thrown;
  }
}

function withIndex<Result>(dataDir: string, use: (index: Database) => Result): Result {
  const path = builtIn("node:path").resolve(dataDir, INDEX);
  makePrivate(path);
  const index = new (builtIn("node:sqlite").DatabaseSync)(path);
  try {
    index.exec(`PRAGMA busy_timeout = ${INDEX_BUSY_MS}; BEGIN EXCLUSIVE`);
    if (index.prepare("PRAGMA user_version").get()?.["user_version"] === 0) {
      index.exec(
        `CREATE TABLE last (id INTEGER PRIMARY KEY, cluster_id TEXT); PRAGMA user_version = ${INDEX_FORMAT}`,
      );
    }
    const result = use(index);
    index.exec("COMMIT");
    return result;
  } finally {
    index.close();
  }
}

function lastClusterIn(index: Database): string | undefined {
  return index.prepare("SELECT cluster_id FROM last").get()?.["cluster_id"]?.toString();
}

function setLastCluster(index: Database, clusterId: string): void {
  if (lastClusterIn(index) !== clusterId) index.prepare("REPLACE INTO last VALUES (1, ?)").run(clusterId);
}

function builtIn<Name extends keyof BuiltIns>(name: Name): BuiltIns[Name] {
  const { process: node } = globalThis as { process?: { getBuiltinModule?(name: string): unknown } };
  const module = node?.getBuiltinModule?.(name);
  if (module === undefined) throw new FlotillaError("unsupported", `this runtime has no ${name}`);
  return module as BuiltIns[Name];
}
