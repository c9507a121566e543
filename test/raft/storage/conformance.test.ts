/** Runs the same tests on the SQLite storage and the in-memory storage. */
import { afterAll, describe, expect, test } from "bun:test";
import { systemRandom } from "../../../src/lib/random.ts";
import { MemoryRaftStorage, type RaftStorage, type Writable } from "../../../src/raft/storage/storage.ts";
import { emptyFolder, openIn, removeFolders } from "./folders.ts";
import { change, CLUSTER, CONF, contentOf, digestOf, normal, snapshotOf } from "./histories.ts";

afterAll(removeFolders);

const OTHER_CLUSTER = "00000000000000bb";
const NO_CONF = { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };

interface Kind {
  readonly durable: boolean;
  readonly open: () => Promise<RaftStorage>;
}
const KINDS: readonly (readonly [string, Kind])[] = [
  ["memory", { durable: false, open: async () => new MemoryRaftStorage(systemRandom) }],
  ["SQLite", { durable: true, open: () => openIn(emptyFolder()) }],
];

/** Returns a `Ready` with the given fields and defaults for the rest. */
function ready(parts: Partial<Writable>): Writable {
  return { hardState: undefined, entries: [], snapshot: undefined, mustSync: true, ...parts };
}

describe.each(KINDS)("storage in %s", (_name, kind) => {
  async function begun(): Promise<RaftStorage> {
    const storage = await kind.open();
    storage.begin(CLUSTER, undefined);
    return storage;
  }

  /** Returns a storage with five entries. Their terms are 1, 1, 2, 2 and 3. The first four are committed. */
  async function filled(): Promise<RaftStorage> {
    const storage = await begun();
    const entries = [1, 1, 2, 2, 3].map((term, at) => normal(at + 1, term));
    storage.write(ready({ entries, hardState: { term: 3, vote: 2, commit: 4 } }));
    return storage;
  }

  /** Checks that `act` throws `message` and changes nothing. */
  function refuses(storage: RaftStorage, message: string, act: () => void): void {
    const before = contentOf(storage);
    expect(act).toThrow(message);
    expect(contentOf(storage)).toEqual(before);
  }

  test("a new storage has a unique raftId, no cluster and an empty log", async () => {
    const storage = await kind.open(), other = await kind.open();
    expect(storage.durable).toBe(kind.durable);
    expect(storage.raftId).toBeGreaterThan(0);
    expect(storage.raftId).toBeLessThan(2 ** 48 + 1);
    expect(storage.raftId).not.toBe(other.raftId);
    expect(contentOf(storage)).toEqual({
      clusterId: undefined,
      hardState: undefined,
      confState: NO_CONF,
      first: 1,
      last: 0,
      before: 0,
      entries: [],
      snapshot: undefined,
    });
    storage.close();
    other.close();
  });

  test("a storage returns the hard state and the entries that were written to it", async () => {
    const storage = await filled();
    expect(storage.initialState()).toEqual({
      hardState: { term: 3, vote: 2, commit: 4 },
      confState: NO_CONF,
    });
    expect([0, 1, 2, 3, 4, 5, 6].map((index) => storage.term(index))).toEqual([0, 1, 1, 2, 2, 3, undefined]);
    expect(storage.entries(2, 4, Infinity)).toEqual([normal(2, 1), normal(3, 2)]);
    expect(storage.entries(2, 6, 1)).toEqual([normal(2, 1)]);
    storage.close();
  });

  test("new entries replace the entries at the same indexes and all later ones", async () => {
    const storage = await filled();
    storage.write(ready({ entries: [normal(4, 4)] }));
    expect(storage.entries(1, 9, Infinity)).toEqual([normal(1, 1), normal(2, 1), normal(3, 2), normal(4, 4)]);
    storage.close();
  });

  test("a snapshot from the leader replaces the log, then the entries of the same `Ready` are appended", async () => {
    const storage = await filled();
    const snapshot = snapshotOf(9, 4);
    storage.write(ready({ snapshot, entries: [normal(10, 4)], hardState: { term: 4, vote: 0, commit: 9 } }));
    expect(contentOf(storage)).toEqual({
      clusterId: CLUSTER,
      hardState: { term: 4, vote: 0, commit: 9 },
      confState: CONF,
      first: 10,
      last: 10,
      before: 4,
      entries: [normal(10, 4)],
      snapshot,
    });
    storage.close();
  });

  test("a write that changes only the commit index is visible at once, and the next write does not undo it", async () => {
    const storage = await filled();
    storage.write(ready({ hardState: { term: 3, vote: 2, commit: 5 }, mustSync: false }));
    expect(storage.initialState().hardState).toEqual({ term: 3, vote: 2, commit: 5 });
    storage.write(ready({ entries: [normal(6, 3)] }));
    expect(storage.initialState().hardState).toEqual({ term: 3, vote: 2, commit: 5 });
    storage.close();
  });

  test("compact() stores the snapshot and drops the entries up to the given index", async () => {
    const storage = await filled();
    storage.compact(snapshotOf(4, 2), 2);
    expect(contentOf(storage)).toMatchObject({ first: 3, last: 5, before: 1, snapshot: snapshotOf(4, 2) });
    expect(storage.term(1)).toBe(undefined);
    expect(storage.entries(2, 5, Infinity)).toBe(undefined);
    expect(storage.initialState().confState).toEqual(CONF);
    storage.compact(snapshotOf(4, 2), 4);
    expect(contentOf(storage)).toMatchObject({ first: 5, last: 5, before: 2, snapshot: snapshotOf(4, 2) });
    storage.close();
  });

  test("compact() changes nothing when it is repeated or given an older snapshot", async () => {
    const storage = await filled();
    storage.compact(snapshotOf(4, 2), 3);
    const before = contentOf(storage);
    storage.compact(snapshotOf(4, 2), 3);
    storage.compact(snapshotOf(3, 2), 1);
    storage.compact(snapshotOf(1, 1), 1);
    expect(contentOf(storage)).toEqual(before);
    storage.close();
  });

  test("a storage keeps its raftId when begin() moves it to a new cluster", async () => {
    const storage = await filled();
    const { raftId } = storage;
    storage.begin(OTHER_CLUSTER, snapshotOf(7, 5));
    expect(contentOf(storage)).toEqual({
      clusterId: OTHER_CLUSTER,
      hardState: { term: 5, vote: 0, commit: 7 },
      confState: CONF,
      first: 8,
      last: 7,
      before: 5,
      entries: [],
      snapshot: snapshotOf(7, 5),
    });
    expect(storage.raftId).toBe(raftId);
    storage.close();
  });

  test("a storage can start in a new cluster with an empty log", async () => {
    const storage = await filled();
    storage.begin(OTHER_CLUSTER, undefined);
    expect(contentOf(storage)).toMatchObject({
      clusterId: OTHER_CLUSTER,
      hardState: undefined,
      first: 1,
      last: 0,
    });
    storage.close();
  });

  test("a reset gives the storage a new raftId, no cluster and an empty log", async () => {
    const storage = await filled();
    const { raftId } = storage;
    storage.reset();
    expect(contentOf(storage)).toMatchObject({
      clusterId: undefined,
      hardState: undefined,
      first: 1,
      last: 0,
    });
    expect(storage.raftId).not.toBe(raftId);
    storage.begin(CLUSTER, undefined);
    expect(storage.clusterId).toBe(CLUSTER);
    storage.close();
  });

  test("a storage refuses begin() for the cluster that it already belongs to", async () => {
    const storage = await filled();
    refuses(
      storage,
      "it is already a member of this cluster",
      () => storage.begin(CLUSTER, snapshotOf(2, 1)),
    );
    storage.close();
  });

  test.each(["", "00AA", "00000000000000AA", "00000000000000a", "00000000000000aa0"])(
    "a storage refuses the invalid cluster id '%s'",
    async (clusterId) => {
      const storage = await kind.open();
      refuses(storage, "is not 16 hex digits", () => storage.begin(clusterId, undefined));
      storage.close();
    },
  );

  test("a storage that does not belong to a cluster yet refuses entries", async () => {
    const storage = await kind.open();
    storage.write(ready({}));
    refuses(
      storage,
      "the member belongs to no cluster",
      () => storage.write(ready({ entries: [normal(1, 1)] })),
    );
    storage.close();
  });

  test.each<readonly [string, Partial<Writable>, string]>([
    [
      "entries that leave a gap after the log",
      { entries: [normal(7, 3)] },
      "entry 7 cannot be added to a log from 1 to 5",
    ],
    [
      "entries with a gap between them",
      { entries: [normal(6, 3), normal(8, 3)] },
      "entry 8 is in the place of entry 7",
    ],
    [
      "an entry of an earlier term than the last one",
      { entries: [normal(6, 2)] },
      "entry 6 has term 2, after an entry of term 3",
    ],
    [
      "an entry that the snapshot covers",
      { snapshot: snapshotOf(9, 3), entries: [normal(9, 3)] },
      "entry 9 cannot be added",
    ],
    [
      "a commit index beyond the end of the log",
      { hardState: { term: 3, vote: 2, commit: 6 } },
      "entry 6 is committed, but the log ends at 5",
    ],
    ["a snapshot without a term", { snapshot: snapshotOf(9, 0) }, "the snapshot ends at entry 9 of term 0"],
    [
      "a snapshot that lists a member twice",
      { snapshot: { ...snapshotOf(9, 3), confState: { ...CONF, voters: [1, 1] } } },
      "a member is listed twice",
    ],
  ])("a storage refuses %s", async (_fault, parts, message) => {
    const storage = await filled();
    refuses(storage, message, () => storage.write(ready(parts)));
    storage.close();
  });

  test("a storage refuses to store an old snapshot, to write at a compacted index, and to compact beyond the snapshot", async () => {
    const storage = await filled();
    storage.compact(snapshotOf(4, 2), 3);
    refuses(
      storage,
      "the snapshot at index 4 is not newer than the stored one at 4",
      () => storage.write(ready({ snapshot: snapshotOf(4, 2) })),
    );
    refuses(
      storage,
      "entry 3 cannot be added to a log from 4 to 5",
      () => storage.write(ready({ entries: [normal(3, 3)] })),
    );
    refuses(storage, "the snapshot ends at 5", () => storage.compact(snapshotOf(5, 3), 6));
    refuses(storage, "the log has no entry 5 of term 2", () => storage.compact(snapshotOf(5, 2), 4));
    refuses(storage, "the log has no entry 6 of term 3", () => storage.compact(snapshotOf(6, 3), 4));
    storage.close();
  });

  test("a closed storage can still be read, but not changed", async () => {
    const storage = await filled();
    storage.close();
    storage.close();
    const closed = "the storage is closed";
    refuses(storage, closed, () => storage.write(ready({ entries: [normal(6, 3)] })));
    refuses(storage, closed, () => storage.begin(OTHER_CLUSTER, undefined));
    refuses(storage, closed, () => storage.compact(snapshotOf(4, 2), 3));
    refuses(storage, closed, () => storage.reset());
    expect(storage.entries(5, 6, Infinity)).toEqual([normal(5, 3)]);
  });
});

describe("storage in memory and storage in SQLite", () => {
  test(
    "the memory and SQLite storages have the same content after each of many changes, even if the SQLite file is reopened",
    async () => {
      const folder = emptyFolder();
      const memory = new MemoryRaftStorage(systemRandom);
      let sqlite = await openIn(folder);
      const { raftId } = sqlite;
      for (const storage of [memory, sqlite]) storage.begin(CLUSTER, undefined);
      for (let number = 1; number <= 80; number++) {
        for (const storage of [memory, sqlite]) change(storage, number);
        expect(await digestOf(sqlite)).toBe(await digestOf(memory));
        if (number % 10 > 0) continue;
        sqlite.close();
        sqlite = await openIn(folder);
        expect(await digestOf(sqlite)).toBe(await digestOf(memory));
        expect(sqlite.raftId).toBe(raftId);
      }
      sqlite.close();
    },
    20_000,
  );
});
