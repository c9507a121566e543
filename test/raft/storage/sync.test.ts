/**
 * Tests when a new commit index reaches the disk. If a `Ready` has `mustSync`, the storage must write the
 * index at once. Otherwise, the storage may write the index together with the next change.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { copyFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { emptyFolder, openIn, removeFolders } from "./folders.ts";
import { CLUSTER, normal, snapshotOf } from "./histories.ts";

afterAll(removeFolders);

const NOTHING = { hardState: undefined, entries: [], snapshot: undefined, mustSync: false };

/** Returns the commit index that would survive a crash now. Reads it from a copy of the files. */
async function commitAfterCrash(folder: string): Promise<number | undefined> {
  const copy = emptyFolder();
  for (const name of readdirSync(folder)) copyFileSync(join(folder, name), join(copy, name));
  const storage = await openIn(copy);
  const commit = storage.initialState().hardState?.commit;
  storage.close();
  return commit;
}

describe("storage in SQLite", () => {
  test("an empty write with `mustSync` makes the commit index of an earlier write durable", async () => {
    const folder = emptyFolder();
    const storage = await openIn(folder);
    storage.begin(CLUSTER, snapshotOf(1, 1));
    storage.write({ ...NOTHING, entries: [normal(2, 1), normal(3, 1)], mustSync: true });
    storage.write({ ...NOTHING, hardState: { term: 1, vote: 0, commit: 3 } });
    expect(storage.initialState().hardState?.commit).toBe(3);
    storage.write({ ...NOTHING, mustSync: true });
    expect(await commitAfterCrash(folder)).toBe(3);
    storage.close();
  });
});
