import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import * as Y from "yjs";
import { built, DATABASES, textOf } from "./hooks.ts";
import { startVirtual } from "./virtual_site.ts";
import { enterVirtualTime, until } from "./virtual_time.ts";

/**
 * "plan" has a snapshot in pieces, an edit and the record `saved`. "gone" was erased. "torn" has an edit that the database
 * lacks, and then only the first piece of a paste.
 */
const BACKUP = new URL("./fixtures/documents-1.backup", import.meta.url);

test(
  "documents of the first format open whole, and an unsaved one reaches the database after a visit",
  async () => {
    await using site = await startVirtual(1, { template: "New" });
    const [a] = site.nodes, expected = { plan: `Hi ${"ü".repeat(300)}!`, gone: "New", torn: "Hi unsaved" };
    await a.cluster.restore(new Blob([readFileSync(BACKUP)]).stream());
    for (const [name, words] of Object.entries(expected)) {
      const page = site.page(a, name);
      await page.shows(words);
      await until(
        "the claim",
        async () => (await a.cluster.consumers())[0]?.nodeId === a.cluster.nodeId,
      );
      page.leave();
    }
    await site.stored("torn", "Hi unsaved");
    expect([...site.database.keys()]).toEqual(["torn"]);
  },
  30_000,
);

/** "sealed" was closed with the text that its row had. "replaced" had "old" before its row was changed to "new". */
const WITH_DIGESTS = new URL("./fixtures/documents-2.backup", import.meta.url);

test("a stored digest still matches its row, and still gives way to another", async () => {
  const rows = new Map([["sealed", "Hi ü"], ["replaced", "newer"]]);
  const { hooks } = DATABASES["returns a document built from a row"](rows);
  await using site = await startVirtual(1, { hooks });
  const [a] = site.nodes;
  await a.cluster.restore(new Blob([readFileSync(WITH_DIGESTS)]).stream());
  await Promise.all([site.page(a, "sealed").shows("Hi ü"), site.page(a, "replaced").shows("newer")]);
  expect([await a.all.replaced("sealed"), textOf(await a.all.replaced("replaced"))]).toEqual([
    undefined,
    "new",
  ]);
});

/** "plan" has an unsaved edit with its stamp. "gone" had text by the author 7, and was erased. */
const WITH_STAMPS = new URL("./fixtures/documents-3.backup", import.meta.url);

test("a stored stamp still gives its context, and stored authors still refuse their copy", async () => {
  // The authors are kept for an hour, so the time begins soon after the backup was taken.
  await using _time = enterVirtualTime(Date.parse("2027-01-09T01:30:00Z"));
  await using site = await startVirtual(1, { cluster: { secret: "the secret of the fixture" } });
  const [a] = site.nodes;
  await a.cluster.restore(new Blob([readFileSync(WITH_STAMPS)]).stream());
  await a.all.edit("plan", (doc) => doc.getText("text").insert(4, "!"));
  await site.stored("plan", "Hi ü!");
  expect(site.saves.at(-1)).toEqual({ token: "write" });
  const copy = site.page(a, "gone", { doc: Object.assign(new Y.Doc(), { clientID: 7 }) });
  copy.type("secret");
  await until("the refusal", () => copy.ends.length > 0);
  expect(copy.ends).toEqual(["document-erased"]);
});

/** "same" and "changed" were closed with the hash of `ROW`, which has "Hi ü" by the author 7. */
const WITH_HASHES = new URL("./fixtures/documents-4.backup", import.meta.url);
const ROW = Uint8Array.of(1, 1, 7, 0, 4, 1, 4, 116, 101, 120, 116, 5, 72, 105, 32, 195, 188, 0);

test("a stored hash still matches its row, and still gives way to another", async () => {
  await using site = await startVirtual(1);
  const [a] = site.nodes, loads = [];
  site.before.load = (name) => void loads.push(name);
  site.database.set("same", ROW).set("changed", Y.encodeStateAsUpdate(built("new")));
  await a.cluster.restore(new Blob([readFileSync(WITH_HASHES)]).stream());
  await site.page(a, "same").shows("Hi ü");
  expect(loads).toEqual(["same"]);
  await site.page(a, "changed").shows("new");
  expect(textOf(await a.all.replaced("changed"))).toBe("Hi ü");
});

test("a document of a later format stays as it is, and the log names the remedy", async () => {
  await using site = await startVirtual(1, { template: "New" });
  const settings = { contentType: "application/x-flotilla-document.2" };
  await site.store.write("./documents/plan", { kind: "append", entries: [Uint8Array.of(9)], settings });
  const page = site.page(site.nodes[0], "plan");
  await until("the close", () => page.socket.closes.length > 0);
  expect([page.socket.closes[0], (await site.log("plan")).entries.length]).toEqual([1013, 1]);
  expect(site.warnings.join()).toContain("upgrade this node");
});
