import { afterAll, describe, expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { createCluster, silentLogger } from "../../../mod.ts";
import { errorOf } from "../../support/code_of.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";
import { emptyFolder, filesIn, openIn, removeFolders } from "./folders.ts";

afterAll(removeFolders);

const OPTIONS = { secret: "only the nodes know", logger: silentLogger, witness: "w", bootstrapExpect: 2 };
const FORMATS = ["42fd0b9", "411be956", "format-2"];

function copyOf(fixture) {
  const folder = emptyFolder();
  cpSync(fileURLToPath(new URL(`fixtures/${fixture}`, import.meta.url)), folder, { recursive: true });
  return folder;
}

function change(dataDir, sql) {
  const db = new DatabaseSync(join(dataDir, "raft-b.db"));
  db.exec(sql);
  db.close();
}

async function expectWhole({ state }) {
  const values = {};
  for (const key of await state.keys()) values[key] = [...(await state.get(key)).value];
  const bytes = (text) => [...new TextEncoder().encode(text)];
  const round = (name) => ({
    [`${name}/text`]: bytes("grüß dich 🌊"),
    [`${name}/ключ 🔑`]: [0, 255],
    [`${name}/empty`]: [],
    [`${name}/swapped`]: bytes("2"),
  });
  expect(values).toEqual({ ...round("snapshot"), ...round("log"), last: bytes("1") });
  expect(state.revision).toBe(15);
  const isFree = async (name) =>
    await state.acquireLease(name, { ttlMs: 60_000, holder: "other" }) !== undefined;
  for (const name of ["snapshot", "log"]) {
    const free = await Promise.all(
      ["held", "released", "expired"].map((lease) => isFree(`${name}/${lease}`)),
    );
    expect(free).toEqual([false, true, true]);
  }
}

describe.each(FORMATS)("a dataDir of %s", (fixture) => {
  test("opens whole, with the witness's vote, and again after a restart", async () => {
    const options = { ...OPTIONS, dataDir: copyOf(fixture) };
    for (let run = 0; run < 2; run++) {
      await using witness = await serveNode({ ...options, nodeId: "w" });
      await using b = await serveNode({ ...options, nodeId: "b", nodes: [witness.url] });
      await expectWhole(b.cluster);
    }
  });

  test("keeps the witness from voting for the node that missed the last write", async () => {
    const options = { ...OPTIONS, dataDir: copyOf(fixture) };
    await using witness = await serveNode({ ...options, nodeId: "w" });
    await using a = await serveNode({ ...options, nodeId: "a", nodes: [witness.url] });
    await until(
      "a is refused",
      () => /entries that this node lacks/.test(a.cluster.view().raft.reason),
    );
    await using _b = await serveNode({ ...options, nodeId: "b", nodes: [witness.url] });
    await expectWhole(a.cluster);
  });
});

test("a migration that fails halfway leaves the old content, so that the next one can succeed", async () => {
  const dataDir = copyOf("42fd0b9");
  change(
    dataDir,
    `CREATE TRIGGER fail BEFORE UPDATE ON entry WHEN OLD.position = (SELECT max(position) FROM entry)
    BEGIN SELECT RAISE(FAIL, 'the disk fails'); END`,
  );
  const before = filesIn(dataDir);
  expect((await errorOf(openIn(dataDir, "b"))).message).toMatch("the disk fails");
  expect(filesIn(dataDir)).toEqual(before);
  change(dataDir, "DROP TRIGGER fail");
  await using witness = await serveNode({ ...OPTIONS, dataDir, nodeId: "w" });
  await using b = await serveNode({ ...OPTIONS, dataDir, nodeId: "b", nodes: [witness.url] });
  await expectWhole(b.cluster);
});

describe.each(FORMATS)("a changed dataDir of %s", (fixture) => {
  test.each([
    ["a later version", "PRAGMA user_version = 99"],
    ["a state that is cut short", "UPDATE snapshot SET bytes = substr(bytes, 1, length(bytes) - 9)"],
  ])("makes start() reject and stays untouched if it has %s", async (_what, sql) => {
    const dataDir = copyOf(fixture);
    change(dataDir, sql);
    const before = filesIn(dataDir);
    expect((await errorOf(createCluster({ ...OPTIONS, dataDir, nodeId: "b" }).start())).message).toMatch(
      "Raft's storage",
    );
    expect(filesIn(dataDir)).toEqual(before);
  });
});
