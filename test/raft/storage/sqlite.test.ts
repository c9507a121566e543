/**
 * Tests the file in which a member stores its data: how it is named, which node it belongs to, and which
 * files are refused.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { copyFileSync, existsSync, mkdirSync, readdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom, systemRandom } from "../../../src/lib/random.ts";
import type { Entry } from "../../../src/raft/core/types.ts";
import { openSqliteStorage } from "../../../src/raft/storage/sqlite.ts";
import { errorOf } from "../../support/code_of.ts";
import { emptyFolder, filesIn, openIn, removeFolders } from "./folders.ts";
import { change, CLUSTER, contentOf, digestOf, normal, snapshotOf } from "./histories.ts";

afterAll(removeFolders);

const OTHER_CLUSTER = "00000000000000bb";

interface Filled {
  readonly folder: string;
  readonly file: string;
  readonly digest: string;
}

let original: Promise<Filled> | undefined;

/**
 * Creates a folder with a copy of a prefilled database (about 100 KB) for node "a". Returns the folder, the
 * file and the hash of the content.
 */
async function filledFolder(): Promise<Filled> {
  const { file, digest } = await (original ??= fill(emptyFolder()));
  const folder = emptyFolder();
  copyFileSync(file, join(folder, "raft-a.db"));
  return { folder, file: join(folder, "raft-a.db"), digest };
}

async function fill(folder: string): Promise<Filled> {
  const storage = await openIn(folder);
  storage.begin(CLUSTER, undefined);
  for (let number = 1; number <= 60; number++) change(storage, number);
  storage.close();
  return { folder, file: join(folder, "raft-a.db"), digest: await digestOf(storage) };
}

/** Returns the error that occurs when the storage of a node is opened in `folder`. */
async function refusal(folder: string, nodeId = "a"): Promise<FlotillaError> {
  const thrown: unknown = await openIn(folder, nodeId).then((storage) => storage.close(), (reason) => reason);
  if (!(thrown instanceof FlotillaError)) throw new Error(`opened, or failed with ${String(thrown)}`);
  return thrown;
}

function run(file: string, sql: string): void {
  const db = new DatabaseSync(file);
  db.exec(sql);
  db.close();
}

describe("the file of a member's storage", () => {
  test("a closed storage leaves a single, self-contained file", async () => {
    const { folder, digest } = await filledFolder();
    expect(readdirSync(folder)).toEqual(["raft-a.db"]);
    const again = await openIn(folder);
    expect(await digestOf(again)).toBe(digest);
    again.close();
  });

  test("a storage file keeps its raftId until reset() is called", async () => {
    const folder = emptyFolder();
    const first = await openIn(folder);
    first.close();
    const second = await openIn(folder);
    expect(second.raftId).toBe(first.raftId);
    second.begin(CLUSTER, snapshotOf(5, 2));
    second.close();
    const third = await openIn(folder);
    expect([third.raftId, third.clusterId]).toEqual([first.raftId, CLUSTER]);
    third.reset();
    third.close();
    const fourth = await openIn(folder);
    expect([fourth.raftId, fourth.clusterId]).toEqual([third.raftId, undefined]);
    expect(fourth.raftId).not.toBe(first.raftId);
    fourth.close();
  });

  test("the raftId of a new storage file is drawn from the given source of random numbers", async () => {
    const open = () =>
      openSqliteStorage({
        dataDir: emptyFolder(),
        nodeId: "a",
        random: seededRandom(7),
        logger: silentLogger,
      });
    const one = await open(), other = await open();
    expect(one.raftId).toBe(other.raftId);
    one.close();
    other.close();
  });

  test("closing a storage also stores a commit index that was written without entries", async () => {
    const folder = emptyFolder();
    const storage = await openIn(folder);
    storage.begin(CLUSTER, undefined);
    const hardState = { term: 1, vote: 1, commit: 0 };
    storage.write({ hardState, entries: [normal(1, 1)], snapshot: undefined, mustSync: true });
    storage.write({
      hardState: { ...hardState, commit: 1 },
      entries: [],
      snapshot: undefined,
      mustSync: false,
    });
    storage.close();
    const again = await openIn(folder);
    expect(again.initialState().hardState).toEqual({ term: 1, vote: 1, commit: 1 });
    again.close();
  });

  test("without `mustSync`, write() defers a new commit index but not a new vote", async () => {
    const folder = emptyFolder();
    const storage = await openIn(folder);
    const write = (term: number, commit: number, entries: readonly Entry[] = []): void =>
      storage.write({ hardState: { term, vote: 2, commit }, entries, snapshot: undefined, mustSync: false });
    /**
     * Returns the hard state that would survive a crash now, by opening a copy of the files. Copying releases
     * SQLite's file locks, which is harmless in this test.
     */
    const left = async (): Promise<unknown> => {
      const copy = emptyFolder();
      for (const name of readdirSync(folder)) copyFileSync(join(folder, name), join(copy, name));
      const opened = await openIn(copy);
      opened.close();
      return opened.initialState().hardState;
    };
    storage.begin(CLUSTER, undefined);
    write(4, 0);
    expect(await left()).toEqual({ term: 4, vote: 2, commit: 0 });
    write(4, 0, [normal(1, 4), normal(2, 4)]);
    write(4, 1);
    expect(await left()).toEqual({ term: 4, vote: 2, commit: 0 });
    storage.write({ hardState: undefined, entries: [normal(3, 4)], snapshot: undefined, mustSync: true });
    expect(await left()).toEqual({ term: 4, vote: 2, commit: 1 });
    write(4, 2);
    storage.compact(snapshotOf(1, 4), 1);
    expect(await left()).toEqual({ term: 4, vote: 2, commit: 2 });
    storage.close();
  });

  test("a storage file is created at the given path, and missing folders are created too", async () => {
    const path = join(emptyFolder(), "deep", "down", "mine.sqlite");
    const options = { path, nodeId: "a", random: systemRandom, logger: silentLogger };
    const storage = await openSqliteStorage(options);
    storage.begin(CLUSTER, undefined);
    storage.reset();
    storage.close();
    expect(readdirSync(join(path, "..")).sort()).toEqual([
      "flotilla.index",
      "mine.sqlite",
      `mine.sqlite~${CLUSTER}.old.db`,
    ]);
  });
});

describe("a nodeId", () => {
  const names = [
    "a",
    "A",
    "node-1.example.com",
    "a/b",
    "a\\b",
    "../../a",
    ".",
    "..",
    "a~0123456789abcdef",
    "con",
    "naïve",
    "Ω".repeat(64),
    "x".repeat(128),
    "X".repeat(128),
    " ",
    "%2e",
    ":memory:",
    "file:x?mode=memory",
  ];

  test("every nodeId gets its own storage file, with a name that is valid and unique on every file system", async () => {
    const folder = emptyFolder();
    for (const nodeId of names) (await openIn(folder, nodeId)).close();
    const files = readdirSync(folder).filter((name) => name !== "flotilla.index");
    expect(new Set(files.map((file) => file.toLowerCase())).size).toBe(names.length);
    expect(files.filter((file) => !/^raft-[a-z0-9._~-]{1,80}\.db$/.test(file))).toEqual([]);
    for (const nodeId of names) (await openIn(folder, nodeId)).close();
    expect(readdirSync(folder).filter((name) => name !== "flotilla.index")).toEqual(files);
  });

  test.each([
    ["is empty", ""],
    ["is longer than 128 bytes", "x".repeat(129)],
    ["contains a control character", "a\u0000b"],
    ["contains half a surrogate pair", "\ud800"],
  ])("a nodeId is refused if it %s", async (_fault, nodeId) => {
    const error = await refusal(emptyFolder(), nodeId);
    expect([error.code, error.message.includes("this is not a valid nodeId")]).toEqual([
      "invalid-option",
      true,
    ]);
  });
});

describe("the data of a former cluster", () => {
  test("reset() and begin() keep the former cluster's data in a separate file", async () => {
    const { folder, file, digest } = await filledFolder();
    const aside = `raft-a~${CLUSTER}.old.db`;
    const storage = await openIn(folder);
    const { raftId } = storage;
    storage.begin(OTHER_CLUSTER, snapshotOf(3, 1));
    expect(readdirSync(folder)).toContain(aside);
    storage.reset();
    storage.begin(CLUSTER, undefined);
    storage.write({ hardState: undefined, entries: [normal(1, 9)], snapshot: undefined, mustSync: true });
    storage.reset();
    storage.close();
    expect(readdirSync(folder).sort()).toEqual(
      ["flotilla.index", "raft-a.db", aside, `raft-a~${OTHER_CLUSTER}.old.db`].sort(),
    );
    const options = { nodeId: "a", random: systemRandom, logger: silentLogger };
    const old = await openSqliteStorage({ ...options, path: join(folder, aside) });
    expect([await digestOf(old), old.raftId]).toEqual([digest, raftId]);
    old.close();
    expect(existsSync(`${file}.draft`)).toBe(false);
  });

  test("resetting an empty storage leaves no backup file", async () => {
    const folder = emptyFolder();
    const storage = await openIn(folder);
    storage.reset();
    storage.begin(CLUSTER, undefined);
    storage.close();
    expect(readdirSync(folder).sort()).toEqual(["flotilla.index", "raft-a.db"]);
  });
});

describe("a storage file that another storage uses", () => {
  test("a storage file cannot be opened a second time until it is closed", async () => {
    const folder = emptyFolder();
    const storage = await openIn(folder);
    const error = await refusal(folder);
    expect(error.code).toBe("invalid-option");
    expect(error.message).toContain(`raft-a.db": another process is using it`);
    storage.begin(CLUSTER, undefined);
    storage.close();
    (await openIn(folder)).close();
  });
});

describe("a storage file", () => {
  /**
   * Checks that opening the storage in `folder` fails with this error, and does not change the files in the
   * folder.
   */
  async function refused(folder: string, code: string, message: string, nodeId = "a"): Promise<void> {
    const before = filesIn(folder);
    const error = await refusal(folder, nodeId);
    expect([error.code, error.message]).toEqual([code, expect.stringContaining(message)]);
    expect(error.message).toContain(`open Raft's storage "${folder}`);
    expect(filesIn(folder)).toEqual(before);
  }

  test("a storage file is refused if it belongs to another node", async () => {
    const { folder } = await filledFolder();
    const path = join(folder, "raft-a.db");
    const opening = openSqliteStorage({ path, nodeId: "b", random: systemRandom, logger: silentLogger });
    expect((await errorOf(opening)).message).toMatch(`raft-a.db": it belongs to node "a", not to "b"`);
    (await openIn(folder)).close();
  });

  test("a storage file is refused if it has a newer format", async () => {
    const { folder, file } = await filledFolder();
    run(file, "PRAGMA user_version = 6");
    await refused(
      folder,
      "invalid-option",
      "it has format 6, but this version of Flotilla reads formats 1 to 5",
    );
  });

  test("a storage file is refused if it is the database of another program", async () => {
    const folder = emptyFolder();
    run(join(folder, "raft-a.db"), "CREATE TABLE t (x); INSERT INTO t VALUES (1)");
    await refused(folder, "invalid-option", "it is a database of another application");
  });

  test.each([
    ["text", "hello"],
    ["a long text", "hello ".repeat(10_000)],
    ["zero bytes", "\0".repeat(8_192)],
    ["the start of SQLite's file header", "SQLite format 3\0"],
  ])("a storage file is refused if it is not a database but %s", async (_what, content) => {
    const folder = emptyFolder();
    writeFileSync(join(folder, "raft-a.db"), content);
    await refused(folder, "malformed", "it is damaged or not a database");
  });

  test.each([2, 99, 100, 512, 4_095, 4_096, 8_192, 20_000, 40_960])(
    "a storage file is refused if it was truncated after %d bytes",
    async (bytes) => {
      const { folder, file } = await filledFolder();
      truncateSync(file, bytes);
      await refused(folder, "malformed", "damaged");
    },
  );

  test("a storage file is refused if it is empty but its write-ahead log is not", async () => {
    const { folder, file } = await filledFolder();
    writeFileSync(`${file}-wal`, "the newest writes");
    truncateSync(file, 0);
    await refused(folder, "malformed", "it is empty or missing, but");
  });

  test("a storage file is refused if it is a folder", async () => {
    const folder = emptyFolder();
    mkdirSync(join(folder, "raft-a.db"));
    const error = await refusal(folder);
    expect([error.code, error.message.includes("raft-a.db")]).toEqual(["invalid-option", true]);
  });

  const DAMAGES: readonly (readonly [string, string, string])[] = [
    [
      "lacks an entry",
      "DELETE FROM entry WHERE position = (SELECT max(position) - 1 FROM entry)",
      "is in the place of entry",
    ],
    ["lacks the last entries", "DELETE FROM entry", "but the log ends at"],
    [
      "has an entry at the wrong index",
      "UPDATE entry SET position = position + 1000 WHERE position = (SELECT max(position) FROM entry)",
      "is stored in the table row for entry",
    ],
    [
      "has an entry with invalid bytes",
      "UPDATE entry SET bytes = x'0901' WHERE position = (SELECT max(position) FROM entry)",
      "has the unknown type 9",
    ],
    [
      "has an entry of an earlier term than the previous one",
      "UPDATE entry SET bytes = CAST(x'0001' || substr(bytes, 3) AS BLOB) WHERE position = (SELECT max(position) FROM entry)",
      "has term 1, after",
    ],
    ["lacks its snapshot", "DELETE FROM snapshot", "but there is no snapshot"],
    ["has a broken snapshot", "UPDATE snapshot SET bytes = x'05'", "ends too early"],
    [
      "has a commit index beyond its log",
      "UPDATE member SET commit_index = 1000000",
      "entry 1000000 is committed",
    ],
    ["has a raftId of 0", "UPDATE member SET raft_id = 0", "expected raft_id from 1"],
    [
      "has a number that is not a safe integer in JavaScript",
      "UPDATE member SET term = 9223372036854775807",
      "damaged",
    ],
    ["has a vote without a term", "UPDATE member SET term = NULL", "expected term"],
    ["has a log but no cluster", "UPDATE member SET cluster_id = NULL", "there is a log but no cluster"],
    ["has an invalid cluster id", "UPDATE member SET cluster_id = 'x'", "is not 16 hex digits"],
    ["has no member", "DELETE FROM member", "the member row is missing"],
    ["lacks the table of entries", "DROP TABLE entry", "no such table"],
  ];
  test.each(DAMAGES)("a storage file is refused if it %s", async (_name, sql, message) => {
    const { folder, file } = await filledFolder();
    run(file, sql);
    await refused(folder, "malformed", message);
  });

  test("an existing empty file is opened as a new storage", async () => {
    const folder = emptyFolder();
    writeFileSync(join(folder, "raft-a.db"), "");
    const storage = await openIn(folder);
    expect(contentOf(storage)).toMatchObject({ clusterId: undefined, last: 0 });
    storage.close();
  });
});

describe("a data folder that cannot be used", () => {
  test.each([
    ["is inside a file", (folder: string) => join(folder, "file", "data"), "cannot keep Raft's storage in"],
    ["is a file", (folder: string) => join(folder, "file"), "it is not a directory"],
    ["cannot be written to", () => "/proc/self", "cannot be read or written"],
    ["cannot be created", () => "/proc/self/data", "cannot keep Raft's storage in"],
  ])("a data folder is named in the error if it %s", async (_fault, place, message) => {
    const folder = emptyFolder();
    writeFileSync(join(folder, "file"), "");
    const dataDir = place(folder);
    const error = await refusal(dataDir);
    expect([error.code, error.message]).toEqual(["invalid-option", expect.stringContaining(message)]);
    expect(error.message).toContain(dataDir);
  });

  test("a data folder is refused if its name is empty", async () => {
    expect((await refusal("")).message).toContain("empty name");
  });
});
