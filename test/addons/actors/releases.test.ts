import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import { z } from "zod";
import * as current from "../../../src/addons/actors/mod.ts";
import { defineEvents, typed } from "../../../src/addons/events/mod.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { releaseFolder } from "../../support/release.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

const RELEASE_0_6 = "9d44aa3a";

afterAll(removeFolders);

async function importOlder() {
  const folder = releaseFolder(RELEASE_0_6);
  return {
    ...await import(join(folder, "mod.ts")),
    ...await import(join(folder, "src/addons/actors/mod.ts")),
  };
}

function kindsOf({ Actor }, release, log) {
  const add = { input: z.string(), output: z.string() };
  class List extends Actor {
    static events = defineEvents({ calls: { add }, serverCalls: { add } });
    calls = { add: (item) => this.#add(item) };
    serverCalls = this.calls;
    onStart({ recovered }) {
      if (!recovered) log.push("a loss");
    }
    onMessage(_connection, item) {
      this.#add(item);
    }
    onClose({ userId }) {
      log.push(`${userId} leaves ${release}`);
    }
    #add(item) {
      const items = this.storage.get("items") ?? [];
      this.storage.delete("items");
      this.storage.set("items", [...items, `${item} by ${release}`]);
      return this.storage.get("items").join();
    }
  }
  return { list: List };
}

async function bothReleases(log, settings) {
  const older = await importOlder();
  const site = await Site.start(1, kindsOf(current, "new", log), settings);
  await site.add({}, kindsOf(older, "old", log), older);
  await site.restart(0);
  return site;
}

test("an actor changes between nodes of release 0.6 and of this one, and keeps its storage", async () => {
  const log = [];
  await using site = await bothReleases(log, { idleMs: 50 });
  let reply;
  for (const item of [0, 1, 2, 3, 4]) {
    reply = await site.nodes[item % 2].all.get("list", "1").call("add", String(item));
    await site.asleep();
  }
  expect([reply, log]).toEqual(["0 by new,1 by old,2 by new,3 by old,4 by new", []]);
}, 60_000);

test("clients of either release's node use a host of the other, and each has one onClose", async () => {
  const log = [];
  await using site = await bothReleases(log, { idleMs: 500 });
  const [fresh, old] = site.nodes;
  const list = fresh.all.get("list", "1");
  await list.call("add", "0");
  const ann = await site.sdk(old, "list/1?user=ann");
  expect(await typed(ann.client).call("add", "1")).toBe("0 by new,1 by new");

  await list.repair({});
  expect(await ann.client.send("2", { acknowledge: true })).toBe("acknowledged");
  const bob = await site.sdk(fresh, "list/1?user=bob");
  expect(await bob.client.send("3", { acknowledge: true })).toBe("acknowledged");
  expect(await typed(bob.client).call("add", "4")).toContain("2 by old,3 by old,4 by old");
  expect((await failureOf(list.call("add", "twice", { id: "1" }))).code).toBe("unsupported");

  await Promise.all([ann.client.close(), bob.client.close()]);
  await until("both have left", () => log.length === 2);
  await site.asleep();
  expect(await list.call("add", "5", { id: "1" })).toContain("4 by old,5 by new");
  expect(log.sort()).toEqual(["ann leaves old", "bob leaves old"]);
}, 60_000);
