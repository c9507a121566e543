import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import * as current from "../../../src/addons/actors/mod.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { releaseFolder } from "../../support/release.ts";
import { Site } from "./site.ts";

const RELEASE_0_5 = "0149e3c1";

afterAll(removeFolders);

function kindsOf({ Actor }, release, losses) {
  class List extends Actor {
    onStart({ recovered = true } = {}) {
      if (!recovered) losses.push(this.name);
    }
    onRequest(item) {
      const items = this.storage.get("items") ?? [];
      this.storage.delete("items");
      this.storage.set("items", [...items, `${item} by ${release}`]);
      return this.storage.get("items").join();
    }
  }
  return { list: List };
}

test("an actor changes between nodes of release 0.5 and of this one, and keeps its storage", async () => {
  const folder = releaseFolder(RELEASE_0_5);
  const older = {
    ...await import(join(folder, "mod.ts")),
    ...await import(join(folder, "src/actors/mod.ts")),
  };
  const losses = [];
  await using site = await Site.start(1, kindsOf(current, "new", losses), { idleMs: 50 });
  const nodes = [site.nodes[0], await site.add({}, kindsOf(older, "old", losses), older)];
  await site.restart(0);
  let reply;
  for (const item of [0, 1, 2, 3, 4]) {
    reply = await nodes[item % 2].all.get("list", "1").request(String(item));
    await site.asleep();
  }
  expect([reply, losses]).toEqual(["0 by new,1 by old,2 by new,3 by old,4 by new", []]);
}, 60_000);
