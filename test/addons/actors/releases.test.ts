import { afterAll, expect, test } from "bun:test";
import { join } from "node:path";
import * as current from "../../../src/addons/actors/mod.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { releaseFolder } from "../../support/release.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

const RELEASE_0_5 = "0149e3c1";

afterAll(removeFolders);

async function importOlder() {
  const folder = releaseFolder(RELEASE_0_5);
  return {
    ...await import(join(folder, "mod.ts")),
    ...await import(join(folder, "src/actors/mod.ts")),
  };
}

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
  const older = await importOlder();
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

test("what release 0.5 could not read is refused while such a node runs, and the rest works", async () => {
  const older = await importOlder();
  const rung = [];
  const clockOf = ({ Actor }) =>
    class extends Actor {
      onConnect(connection) {
        connection.send(`${this.getConnections().length} here`);
      }
      onRequest(name) {
        try {
          this.setAlarm(Date.now(), name === "" ? undefined : { name });
          return "set";
        } catch ({ code }) {
          return code;
        }
      }
      onAlarm({ name = null } = {}) {
        rung.push(name);
      }
    };
  class Versioned extends clockOf(current) {
    static version = 2;
  }
  await using site = await Site.start(1, { clock: clockOf(current), versioned: Versioned });
  const [node] = site.nodes;
  const old = await site.add({}, { clock: clockOf(older) }, older);
  await site.restart(0);
  const clock = node.all.get("clock", "1");
  const versioned = node.all.get("versioned", "1");
  expect([await clock.request("turn"), await clock.request("")]).toEqual(["unsupported", "set"]);
  const refusals = await Promise.all([versioned.request(""), clock.repair({}), clock.erase()].map(failureOf));
  expect(refusals.map(({ code }) => code)).toEqual(Array(3).fill("unsupported"));

  await site.plain(old, "clock/2").hears(1);
  const client = site.plain(node, "clock/2");
  await client.hears(1);
  await site.stop(old);
  await client.hears(2);
  expect([client.heard[0], await clock.request("turn")]).toEqual(["2 here", "set"]);
  await until("both alarms", () => rung.length === 2);
  expect(rung).toEqual([null, "turn"]);
  await until("the versioned actor starts", () => versioned.request("").catch(() => false));
}, 60_000);
