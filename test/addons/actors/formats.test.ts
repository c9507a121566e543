import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

/** The actor `box/a/b` has a snapshot in pieces, later changes, the connection of a node that is gone, and an alarm that is due. */
const BACKUP = new URL("./fixtures/actors-1.backup", import.meta.url);

test("an actor of the first format opens whole, and its wake-up rings its alarm", async () => {
  const rung = [];
  class Box extends Actor {
    onAlarm() {
      rung.push([
        this.name,
        this.getConnections(),
        ...this.storage.keys().map((key) => [key, this.storage.get(key)]),
      ]);
    }
  }
  await using site = await Site.start(1, { box: Box });
  await site.nodes[0].cluster.restore(new Blob([readFileSync(BACKUP)]).stream());
  await until("the alarm", () => rung.length > 0, 30_000);
  expect(rung).toEqual([["a/b", [], ["bytes", Uint8Array.of(1, 2)], ["later", { a: [1, null] }], [
    "text",
    "ü".repeat(300),
  ]]]);
}, 60_000);

test("an actor of a later format stays as it is, and the error names the remedy", async () => {
  await using site = await Site.start(1, { box: class extends Actor {} });
  const [{ cluster, all }] = site.nodes, settings = { contentType: "application/x-flotilla-actor.2" };
  await cluster.node.logs.store.write("./actors/box/1", {
    kind: "append",
    entries: [Uint8Array.of(9)],
    settings,
  });
  expect((await failureOf(all.get("box", "1").request(""))).message).toContain("upgrade this node");
  expect((await site.journal("box/1")).entries).toBe(1);
});
