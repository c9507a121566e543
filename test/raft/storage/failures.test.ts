/**
 * Tests storage on a failing disk. The failed call throws and changes nothing. Afterwards the storage accepts
 * no more changes.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { SqliteKeeper } from "../../../src/raft/storage/sqlite_keeper.ts";
import { readMember } from "../../../src/raft/storage/sqlite_tables.ts";
import { MirroredStorage, type RaftStorage } from "../../../src/raft/storage/storage.ts";
import { emptyFolder, openIn, removeFolders } from "./folders.ts";
import { CLUSTER, contentOf, normal, snapshotOf } from "./histories.ts";

afterAll(removeFolders);

interface Broken {
  readonly folder: string;
  readonly file: string;
  readonly db: DatabaseSync;
  readonly storage: RaftStorage;
}

/** Opens the storage of node a with the entries 1 to 3. The test can access the database directly. */
async function open(): Promise<Broken> {
  const folder = emptyFolder(), file = join(folder, "raft-a.db");
  const made = await openIn(folder);
  made.begin(CLUSTER, undefined);
  const hardState = { term: 1, vote: 1, commit: 3 };
  const entries = [normal(1, 1), normal(2, 1), normal(3, 1)];
  made.write({ hardState, entries, snapshot: undefined, mustSync: true });
  made.close();
  const db = new DatabaseSync(file);
  const { member } = readMember(db);
  const keeper = new SqliteKeeper(file, db, member.hardState, (path) => new DatabaseSync(path), silentLogger);
  return { folder, file, db, storage: new MirroredStorage(member, systemRandom, keeper) };
}

function write(storage: RaftStorage, index: number, text?: string): void {
  const hardState = { term: 1, vote: 1, commit: index - 1 };
  storage.write({ hardState, entries: [normal(index, 1, text)], snapshot: undefined, mustSync: true });
}

/** A value that does not fit on the simulated disk. Writing it fails in the middle of a transaction. */
const LARGE = "x".repeat(1_000_000);
const CHANGES: readonly (readonly [string, (storage: RaftStorage) => void])[] = [
  ["write of entries", (storage) => write(storage, 4, LARGE)],
  [
    "write of a snapshot",
    (storage) =>
      storage.write({ hardState: undefined, entries: [], snapshot: snapshotOf(9, 1, LARGE), mustSync: true }),
  ],
  ["compaction", (storage) => storage.compact(snapshotOf(3, 1, LARGE), 2)],
  ["start in a cluster", (storage) => storage.begin("00000000000000bb", snapshotOf(9, 2, LARGE))],
];

describe("a full disk", () => {
  test.each(CHANGES)(
    "a %s on a full disk fails without changing the storage or its file",
    async (_name, act) => {
      const { db, file, folder, storage } = await open();
      const before = contentOf(storage);
      db.exec("PRAGMA max_page_count = 20");
      let thrown: unknown;
      try {
        act(storage);
      } catch (error) {
        thrown = error;
      }
      if (!(thrown instanceof FlotillaError)) throw new Error("the change did not fail");
      expect(thrown.code).toBe("storage-failed");
      expect(thrown.message).toContain(file);
      expect(thrown.message).toContain("database or disk is full");
      expect(contentOf(storage)).toEqual(before);
      storage.close();
      const again = await openIn(folder);
      expect(contentOf(again)).toEqual(before);
      again.close();
    },
  );

  test("after a write fails, the storage refuses all changes until it is reopened", async () => {
    const { db, folder, storage } = await open();
    db.exec("PRAGMA max_page_count = 20");
    expect(() => write(storage, 4, LARGE)).toThrow("is full");
    db.exec("PRAGMA max_page_count = 100000");
    const refused = "an earlier change failed, so the storage is unusable";
    expect(() => write(storage, 4)).toThrow(refused);
    const commit = {
      hardState: { term: 1, vote: 1, commit: 2 },
      entries: [],
      snapshot: undefined,
      mustSync: false,
    };
    expect(() => storage.write(commit)).toThrow(refused);
    expect(() => storage.compact(snapshotOf(3, 1), 2)).toThrow(refused);
    expect(() => storage.begin("00000000000000bb", undefined)).toThrow(refused);
    expect(() => storage.reset()).toThrow(refused);
    const before = contentOf(storage);
    storage.close();
    const again = await openIn(folder, "a", true);
    expect(contentOf(again)).toEqual(before);
    write(again, 4);
    expect(again.lastIndex()).toBe(4);
    again.close();
    expect(readdirSync(folder).sort()).toEqual(["flotilla.index", "raft-a.db"]);
  });
});

describe("a disk that is not mounted any more", () => {
  test("reopening a storage whose file is missing fails instead of creating an empty one", async () => {
    const { folder, storage } = await open();
    storage.close();
    renameSync(folder, `${folder}-away`);
    const refused = await openIn(folder, "a", true).then(() => undefined, (error) => error);
    expect([refused?.code, refused?.message]).toEqual([
      "storage-failed",
      expect.stringContaining("is missing"),
    ]);
    rmSync(folder, { recursive: true });
    renameSync(`${folder}-away`, folder);
    const again = await openIn(folder, "a", true);
    expect(contentOf(again)).toEqual(contentOf(storage));
    again.close();
  });
});

describe("a database that was closed", () => {
  test("after the underlying database is closed, writes fail and storage.close() does not throw", async () => {
    const { db, storage } = await open();
    const before = contentOf(storage);
    db.close();
    expect(() => write(storage, 4)).toThrow("write to the log in Raft's storage");
    expect(contentOf(storage)).toEqual(before);
    storage.close();
  });
});

describe("resetting a storage", () => {
  test("a reset fails without changing the storage if the data of the old cluster cannot be copied to a separate file", async () => {
    const { folder, storage } = await open();
    const before = contentOf(storage), { raftId } = storage;
    mkdirSync(join(folder, `raft-a~${CLUSTER}.old.db.draft`));
    expect(() => storage.reset()).toThrow(`copy the content of cluster ${CLUSTER}`);
    expect([contentOf(storage), storage.raftId]).toEqual([before, raftId]);
    storage.close();
    const again = await openIn(folder);
    expect([contentOf(again), again.raftId]).toEqual([before, raftId]);
    again.close();
  });
});
