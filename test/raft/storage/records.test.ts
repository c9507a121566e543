/** Tests how a witness process stores its records, both in memory and on disk. */
import { afterAll, describe, expect, test } from "bun:test";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { RecordTable } from "../../../src/raft/witness/record_table.ts";
import { openSqliteRecords } from "../../../src/raft/witness/sqlite_records.ts";
import { emptyFolder, openIn, removeFolders } from "./folders.ts";
import { change, CLUSTER, digestOf } from "./histories.ts";

afterAll(removeFolders);

const recordsIn = (dataDir: string): Promise<RecordTable> =>
  openSqliteRecords({ dataDir, nodeId: "a", random: systemRandom, logger: silentLogger });

describe.each([["in memory", () => new RecordTable()], ["on a disk", () => recordsIn(emptyFolder())]])(
  "records %s",
  (_, open) => {
    test("a witness record can be created once, changed by compare-and-swap, and removed", async () => {
      const table = await open();
      expect(table.create("r", "1")).toBe(true);
      expect(table.create("r", "9")).toBe(false);
      expect(table.swap("r", "1", "2")).toBe("2");
      expect(table.swap("r", "1", "3")).toBe("2");
      expect(table.swap("r", "", "")).toBe("2");
      table.remove("r");
      expect(table.swap("r", "2", "3")).toBeUndefined();
      table.close();
    });

    test("when a witness process has 1,024 records, creating another one removes the oldest", async () => {
      const table = await open();
      for (let number = 1; number <= 1_024; number++) table.create(`r${number}`, "1");
      table.swap("r1", "1", "2");
      table.create("one more", "1");
      expect([table.swap("r1", "", ""), table.swap("r2", "", "")]).toEqual([undefined, "1"]);
      table.close();
    });
  },
);

test("witness records on a disk still exist after a restart", async () => {
  const folder = emptyFolder(), before = await recordsIn(folder);
  for (const name of ["changed", "gone", "kept"]) before.create(name, "1");
  before.swap("changed", "1", "2");
  before.remove("gone");
  before.close();
  const after = await recordsIn(folder);
  expect(["changed", "gone", "kept"].map((name) => after.swap(name, "", ""))).toEqual(["2", undefined, "1"]);
  after.close();
});

test("a node can use one folder as a member, then as a witness, and then as the same member again", async () => {
  const folder = emptyFolder(), member = await openIn(folder);
  member.begin(CLUSTER, undefined);
  for (let number = 1; number <= 10; number++) change(member, number);
  const digest = await digestOf(member);
  member.close();
  const table = await recordsIn(folder);
  table.create("r", "1");
  table.close();
  const again = await openIn(folder);
  expect(await digestOf(again)).toBe(digest);
  again.close();
});

test("a Raft member that opens a witness's data folder starts with no cluster and an empty log", async () => {
  const folder = emptyFolder(), table = await recordsIn(folder);
  table.create("r", "1");
  table.close();
  const member = await openIn(folder);
  expect([member.clusterId, member.lastIndex()]).toEqual([undefined, 0]);
  member.close();
});
