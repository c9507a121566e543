import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { readContents } from "../../../src/addons/actors/journal.ts";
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
  await until("the alarm", () => rung.length > 0);
  expect(rung).toEqual([["a/b", [], ["bytes", Uint8Array.of(1, 2)], ["later", { a: [1, null] }], [
    "text",
    "ü".repeat(300),
  ]]]);
}, 60_000);

/** The actor `box/2` has version 3, a cancelled alarm, three others of which one is due, and the reply to a call. */
const BACKUP_2 = new URL("./fixtures/actors-2.backup", import.meta.url);

test("an actor of the second format has its version, its named alarms and its replies", async () => {
  const log = [];
  class Box extends Actor {
    static version = 4;
    async onStart({ storedVersion }) {
      const { senders, clientCalls } = await readContents(this, "box/2");
      log.push(storedVersion, Array.from(senders.keys(), (id) => clientCalls.find(id, 2).reply));
    }
    onAlarm({ name, data }) {
      log.push([name, data]);
    }
  }
  await using site = await Site.start(1, { box: Box });
  const [{ cluster, all }] = site.nodes;
  await cluster.restore(new Blob([readFileSync(BACKUP_2)]).stream());
  await until("the alarm", () => log.length === 3);
  expect(log).toEqual([3, ['{"data":"kept second"}'], ["due", { a: [1, "ü"] }]]);
  await until("its end", async () => (await all.get("box", "2").inspect()).alarms.length === 2);
  expect(await all.get("box", "2").inspect()).toEqual({
    version: 4,
    storage: { text: "second" },
    alarms: [{ name: null, time: 7e15, data: undefined }, { name: "far", time: 8e15, data: undefined }],
  });
}, 60_000);

/** The actor `box/3` has a connection with a state on a node that is gone, a call of that, and a server's call with an id. */
const BACKUP_3 = new URL("./fixtures/actors-3.backup", import.meta.url);

test("an actor of the third format has its connections for onClose, and its calls", async () => {
  const closed = [];
  class Box extends Actor {
    onClose({ userId, info, address, state }) {
      closed.push({ userId, info, address, state });
    }
    onRequest() {
      return this.storage.get("text");
    }
  }
  await using site = await Site.start(1, { box: Box });
  const [{ cluster, all }] = site.nodes;
  await cluster.restore(new Blob([readFileSync(BACKUP_3)]).stream());
  const { clientCalls, serverCalls } = await readContents({ cluster }, "box/3");
  const replies = [clientCalls, serverCalls].flatMap((calls) => calls.cut(true, 0).map(({ reply }) => reply));
  expect(replies).toEqual(['{"data":"kept first"}', '{"data":"kept second"}']);
  expect(serverCalls.find("put\norder 1", 0).reply).toBe(replies[1]);
  expect(await all.get("box", "3").request("")).toBe("second");
  expect(closed).toEqual([{
    userId: "ann",
    info: { role: "host" },
    address: "127.0.0.1",
    state: { seat: "ü" },
  }]);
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
