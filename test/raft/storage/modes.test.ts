import { afterAll, expect, test } from "bun:test";
import { chmodSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { silentLogger } from "../../../mod.ts";
import { putFile } from "../../../src/raft/storage/folder.ts";
import { serveNode } from "../../support/served_node.ts";
import { emptyFolder, removeFolders } from "./folders.ts";

afterAll(removeFolders);

const modeOf = (path) => (statSync(path).mode & 0o777).toString(8);
const modesIn = (folder) =>
  Object.fromEntries(readdirSync(folder).map((name) => [name, modeOf(join(folder, name))]));

test("only their owner can read the folders and files that a node and a witness create", async () => {
  const parent = join(emptyFolder(), "new");
  const dataDir = join(parent, "data");
  await using node = await serveNode({ nodeId: "a", dataDir, logger: silentLogger });
  await using _witness = await serveNode({ nodeId: "w", witness: "w", dataDir, logger: silentLogger });
  await node.cluster.state.set("key", "private");
  putFile(dataDir, "note", "text");
  expect([parent, dataDir].map(modeOf)).toEqual(["700", "700"]);
  expect(modesIn(dataDir)).toEqual({
    "flotilla.index": "600",
    "note": "600",
    "raft-a.db": "600",
    "raft-a.db-wal": "600",
    "raft-w.db": "600",
    "raft-w.db-wal": "600",
  });
});

test("a node closes its existing files to other users, and leaves an existing folder as it is", async () => {
  const dataDir = emptyFolder();
  {
    await using first = await serveNode({ dataDir, logger: silentLogger });
    await first.cluster.state.set("key", "private");
  }
  chmodSync(dataDir, 0o755);
  for (const name of readdirSync(dataDir)) chmodSync(join(dataDir, name), 0o644);
  await using second = await serveNode({ dataDir, logger: silentLogger });
  await second.cluster.state.set("key", "still private");
  expect([modeOf(dataDir), ...new Set(Object.values(modesIn(dataDir)))]).toEqual(["755", "600"]);
});
