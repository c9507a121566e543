/** What becomes of erased bytes in the embedded store. */
import { afterAll, expect, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { utf8 } from "../../../src/lib/bytes.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { emptyFolder, openIn, removeFolders } from "../../raft/storage/folders.ts";
import { numbers } from "../../support/log_nodes.ts";
import { firstSeed } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { backupOf, SimStores } from "../../support/sim_stores.ts";

afterAll(removeFolders);

/** Enough to move all earlier messages from memory to the table file. */
const FILLER = Array(12).fill("x".repeat(100_000));
const OPTIONS = {
  disks: true,
  channels: { short: { history: { entries: 3 } }, "*": { history: { entries: 1_000 } } },
  users: { history: { entries: 5 } },
};

async function expectGone(sim, text, withinMs, holders = "") {
  for (let ms = 0; ms < withinMs && sim.holdersOf(text).join("") !== holders; ms += 4_000) {
    await sim.clock.advance(4_000);
  }
  expect(sim.holdersOf(text).join("")).toBe(holders);
}

test("erased texts leave all files and new backups of a quiet cluster in the stated time, and the files shrink", async () => {
  await using sim = await SimStores.start("abc", OPTIONS);
  const { a } = sim.nodes, [, old] = await sim.publish("a", "room", ["0", "secret on the shelf", "1"]);
  await sim.publish("b", "short", ["secret that was dropped"], "ann");
  await sim.publish("b", "short", numbers(0, 3));
  await sim.publish("c", "room", ["secret of ann"], "ann");
  await sim.settle(a.user("ann").publish("secret in her inbox"));
  await sim.publish("a", "large", [...FILLER, "secret in a cleared room"]);
  const [recent] = await sim.publish("a", "room", ["secret in Raft's log", "2"]);
  expect([sim.holdersOf("secret"), sim.fileBytes("b") > 2_000_000]).toEqual([["a", "b", "c"], true]);
  for (const offset of [old, recent]) await sim.settle(a.channel("room").deleteMessage(offset));
  await sim.settle(a.channel("large").clearHistory());
  const erased = await sim.settle(a.user("ann").erase());
  expect(erased).toEqual({ messages: 2, withinMs: 60_000, absentMembers: [], filesSetAside: [] });
  expect((await sim.settle(backupOf(a))).includes("secret")).toBe(false);
  await expectGone(sim, "secret", erased.withinMs);
  for (const nodeId of "abc") {
    expect(sim.fileBytes(nodeId)).toBeLessThan(200_000);
    await sim.restart(nodeId);
    expect([await sim.kept(nodeId, "room"), await sim.kept(nodeId, "short")]).toEqual([
      numbers(0, 3),
      numbers(0, 3),
    ]);
  }
});

test("the result names an absent member and a file that was set aside, and the member erases when it returns", async () => {
  await using sim = await SimStores.start("abc", OPTIONS);
  const [offset] = await sim.publish("a", "room", ["secret", "stays"]);
  await sim.publish("a", "large", FILLER);
  const path = join(sim.folders.b, "raft-b~0123456789abcdef.old.db");
  writeFileSync(path, "");
  await sim.kill("c");
  const erased = await sim.settle(sim.nodes.a.channel("room").deleteMessage(offset));
  expect(erased).toMatchObject({ messages: 1, absentMembers: ["c"], filesSetAside: [{ nodeId: "b", path }] });
  await expectGone(sim, "secret", erased.withinMs, "c");
  await sim.run("c");
  await expectGone(sim, "secret", erased.withinMs);
  expect(await sim.kept("c", "room")).toEqual(["stays"]);
});

test("a file of format 3 loses an erased text, although its node restarts just after the call", async () => {
  await using sim = await SimStores.start("", { bootstrapExpect: 1 });
  sim.folders.a = emptyFolder();
  cpSync(fileURLToPath(new URL("../../raft/storage/fixtures/format-3", import.meta.url)), sim.folders.a, {
    recursive: true,
  });
  await sim.run("a");
  await sim.inService();
  const erased = await sim.settle(sim.nodes.a.user("ann").erase());
  await sim.restart("a");
  expect([erased.messages, erased.filesSetAside, sim.holdersOf("hello")]).toEqual([2, [], ["a"]]);
  await expectGone(sim, "hello", erased.withinMs);
  expect((await sim.settle(sim.nodes.a.logs())).length).toBe(6);
});

test("a node that copies the logs while messages are erased ends with the same logs", async () => {
  await using sim = await SimStores.start("a", OPTIONS);
  const offsets = await sim.publish("a", "room", [
    ...FILLER,
    ...numbers(0, 60).map((text) => `secret ${text}`),
  ]);
  sim.hub.setFaults({ latencyMs: 40 });
  sim.folders.b = emptyFolder();
  const b = await sim.run("b", { bootstrapExpect: 2 });
  for (const offset of offsets.slice(FILLER.length)) {
    void sim.nodes.a.channel("room").deleteMessage(offset);
    await sim.clock.advance(50);
  }
  await expectGone(sim, "secret", 60_000);
  const [atA, atB] = await sim.settle(
    Promise.all([sim.nodes.a, b].map((node) => node.node.channels.histories.info("croom"))),
  );
  expect([atB, atB.entries]).toEqual([atA, FILLER.length]);
});

test.each(numbers(0, scale(1, 40)))(
  "copies stay equal and lose what is erased through random steps (%s)",
  async (round) => {
    const seed = firstSeed(1) + Number(round),
      random = seededRandom(seed),
      pick = (items) => items[randomBelow(random, items.length)];
    await using sim = await SimStores.start("abc", { ...OPTIONS, seed, logs: { bytesMax: 150_000 } });
    const erased = [], published = [], absent = () => [..."abc"].find((id) => !sim.nodes[id]);
    for (let step = 0; step < 120; step++) {
      const nodeId = pick(Object.keys(sim.nodes)), node = sim.nodes[nodeId], name = pick(["short", "x", "y"]);
      const user = pick(["ann", "bob", "cy"]), chance = random.float(), one = pick(published);
      if (chance < 0.6 || one === undefined) {
        const text = `<text ${step}>`,
          [offset] = await sim.publish(nodeId, name, [text.padEnd(pick([20, 900, 30_000]))], user);
        published.push({ text, offset, name, user });
        // The next writer decides by its own copy whether to enable eviction, and a text can be a fifth of the store.
        await sim.clock.advance(10);
      } else if (chance < 0.75) {
        await sim.settle(node.channel(one.name).deleteMessage(one.offset));
        erased.push(one);
      } else if (chance < 0.8) {
        const isUser = chance < 0.78;
        await sim.settle(isUser ? node.user(user).erase() : node.channel(name).clearHistory());
        erased.push(...published.filter((each) => isUser ? each.user === user : each.name === name));
      } else if (chance < 0.9) await sim.clock.advance(randomBelow(random, 9_000));
      else {
        await (absent() ? sim.run(absent()) : sim.kill(nodeId));
        await sim.clock.advance(4_000);
      }
    }
    if (absent()) await sim.run(absent());
    await sim.clock.advance(30_000);
    expect(erased.filter(({ text }) => sim.holdersOf(text).length > 0)).toEqual([]);
    for (const { name, entries } of await sim.settle(sim.nodes.a.histories())) {
      const kept = await sim.kept("a", name),
        left = published.filter((each) => each.name === name && !erased.includes(each));
      expect(kept.map((text) => text.trim())).toEqual(left.slice(-entries).map(({ text }) => text));
      for (const nodeId of "bc") expect(await sim.kept(nodeId, name)).toEqual(kept);
    }
  },
);

test("a wipe leaves no copy of a deleted block in the pages that SQLite has rearranged, and harms no other", async () => {
  const folder = emptyFolder(),
    path = join(folder, "raft-a.db"),
    storage = await openIn(folder),
    { shelf } = storage;
  const random = seededRandom(1), kept = [], blockOf = (key) => utf8(`<${key}>`.repeat(1 + key * key % 97));
  const found = () => new Set(readFileSync(path, "latin1").match(/<\d{6}>/g));
  for (let key = 100_000; key < 130_000; key++) {
    shelf.putBlock(key, 1, blockOf(key));
    if (kept.push(key) > 2_000 && key % 2 === 0) {
      shelf.dropBlocks(kept.splice(randomBelow(random, kept.length), 1)[0], 1, 1, 1);
    }
  }
  Array.from(shelf.wipe());
  expect(kept.filter((key) => String(shelf.block(key, 1).bytes) !== String(blockOf(key)))).toEqual([]);
  storage.close();
  const db = new DatabaseSync(path);
  expect([found().size, db.prepare("PRAGMA integrity_check").get().integrity_check]).toEqual([
    kept.length,
    "ok",
  ]);
  db.close();
});

test("with a shared folder, the file of an absent member is not among those to delete", async () => {
  await using sim = await SimStores.start("abc", { ...OPTIONS, dataDir: emptyFolder() });
  const [offset] = await sim.publish("a", "room", ["secret"]);
  await sim.kill("c");
  expect(await sim.settle(sim.nodes.a.channel("room").deleteMessage(offset)))
    .toMatchObject({ absentMembers: ["c"], filesSetAside: [] });
});
