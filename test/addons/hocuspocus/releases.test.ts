/** Documents on a node of the last release and one of today's. That takes real time. */
import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import * as Y from "yjs";
import { removeFolders } from "../../raft/storage/folders.ts";
import { LAST_RELEASE, releaseFolder } from "../../support/release.ts";
import { built } from "./hooks.ts";
import { Site } from "./site.ts";

afterAll(removeFolders);

test("each release opens what the other has closed, and lets a changed row win over it", async () => {
  const folder = releaseFolder(LAST_RELEASE);
  const release = {
    ...await import(join(folder, "mod.ts")),
    ...await import(join(folder, "src/addons/hocuspocus/mod.ts")),
  };
  await using site = await Site.start(1);
  const [current] = site.nodes;
  const older = await site.add({}, release);
  await site.until("the older node", () => older.cluster.ready);
  const visit = async (node, words) => {
    const page = site.page(node, "plan");
    await page.saved();
    const shown = page.text.toString();
    page.type(words);
    await page.saved();
    page.leave();
    await site.unloaded();
    return shown;
  };
  for (const [one, other] of [[current, older], [older, current]]) {
    site.database.set("plan", Y.encodeStateAsUpdate(built("a")));
    const shown = [await visit(one, "b"), await visit(other, "c"), await visit(one, "d")];
    site.database.set("plan", Y.encodeStateAsUpdate(built("new")));
    expect([...shown, await visit(other, "")]).toEqual(["a", "ab", "abc", "new"]);
  }
}, 60_000);
