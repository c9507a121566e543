/** Erasing works in a full store, for every kind of data. */
import { describe, expect, test } from "bun:test";
import { Hocuspocus } from "@hocuspocus/server";
import { createCluster, serve } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { Site } from "../addons/actors/site.ts";
import { failureOf } from "../support/log_nodes.ts";
import { askRedis, startRedis, withoutBrokers } from "../support/redis.ts";
import { until } from "../support/until.ts";

const TEXT = "x".repeat(100_000);
const WAIT_MS = 20_000;
const CHANNELS = { room: { history: { entries: 10 } }, gauge: { latest: true } };

class Box extends Actor {
  async onRequest(command) {
    for (let key = 0; command === "fill" && key < 25; key++) {
      this.storage.set(`key ${key}`, TEXT);
      await this.storage.sync();
    }
    if (command === "shrink") this.storage.delete("key 0");
    if (command === "empty") { for (const key of this.storage.keys()) this.storage.delete(key); }
    this.storage.set("command", command);
    return String(this.storage.keys("key").length);
  }
}

/** Starts a node with actors and documents, and returns what an application has of it. */
async function addNode(site, options = {}) {
  const hocuspocus = new Hocuspocus();
  let docs;
  const node = await site.add(options, { box: Box }, {
    createCluster,
    serve,
    actors(cluster, ...rest) {
      docs = documents(cluster, hocuspocus);
      return actors(cluster, ...rest);
    },
  });
  await until("the node to be ready", () => node.cluster.ready, WAIT_MS);
  return { ...node, hocuspocus, docs };
}

async function bytesOf({ cluster }, prefix) {
  const logs = await cluster.node.logs.archive.survey({ prefix, after: "", limit: 100 });
  return logs.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** `fill` gets the site, and resolves with a node whose store is full. `through` has the options of a further node, which erases what it can. */
async function eraseAll(cluster, fill, through) {
  const options = { channels: CHANNELS, users: { history: { entries: 10 } }, ...cluster };
  await using site = await Site.start(0, {}, { cluster: options, idleMs: 50 });
  const first = await addNode(site);
  const editor = await first.hocuspocus.openDirectConnection("notes");
  await editor.transact((document) => document.getText("text").insert(0, TEXT));
  await editor.disconnect();
  await first.all.get("box", "1").request("fill");
  await first.cluster.log("audit").append(TEXT);
  await first.cluster.state.set("key", "value");
  const { offset } = await first.cluster.channel("room").publish("one");
  await first.cluster.channel("room").publish("two", { userId: "ann" });
  await first.cluster.channel("room").publish("three");
  await first.cluster.channel("gauge").publish("1");
  await first.cluster.user("ann").publish("unread");
  await until("the latest value", async () => await bytesOf(first, "/channels/gauge") > 0, WAIT_MS);
  await site.asleep();
  expect(await bytesOf(first, "./doc")).toBeGreaterThan(TEXT.length);

  const member = await fill(site, first);
  const { cluster: full, all } = through === undefined ? member : await addNode(site, through);
  const box = all.get("box", "1");
  expect((await failureOf(full.log("new").append("x"))).code).toBe("store-full");
  await until("the warning", () => site.complaints.join().includes("histories is full"), WAIT_MS);
  expect(site.running.flatMap(({ cluster }) => cluster.warnings).join()).toContain("histories is full");

  expect((await full.channel("room").deleteMessage(offset)).messages).toBe(1);
  expect((await full.user("ann").erase()).messages).toBe(2);
  expect((await full.channel("room").clearHistory()).messages).toBe(1);
  expect((await full.channel("gauge").clearHistory()).messages).toBe(1);
  await member.docs.erase("notes");
  await member.cluster.state.delete("key");
  expect([await box.request("shrink"), await box.request("empty")]).toEqual(["24", "0"]);
  await full.log("audit").delete();
  expect(await bytesOf({ cluster: full }, "./doc") + await bytesOf({ cluster: full }, "./actors/"))
    .toBeLessThan(1_000);
}

describe("all kinds of data can be erased", () => {
  test.each([["a member", undefined], ["a node without Raft", { raft: false }]])(
    "in an embedded store that is above its limits, through %s",
    async (_, options) => {
      await eraseAll({ bootstrapExpect: 1 }, async (site, first) => {
        const logs = { bytesMax: 70_000, appendBytesMax: 65_536, countMax: 1 };
        const member = await addNode(site, { logs });
        await until("two members", () => member.cluster.view().raft.members.length === 2);
        await site.stop(first);
        return member;
      }, options);
    },
    60_000,
  );

  test.skipIf(withoutBrokers)("in a Redis that is far above maxmemory", async () => {
    await using redis = await startRedis();
    await eraseAll({ engine: redis.url }, async (_site, first) => {
      await askRedis(redis.url, "CONFIG", "SET", "maxmemory", "1");
      return first;
    });
  }, 60_000);
});
