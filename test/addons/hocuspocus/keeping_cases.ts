/** What both stores must do for documents. */
import { expect, test } from "bun:test";
import * as Y from "yjs";
import { inspectLog } from "../../../src/addons/hocuspocus/reader.ts";
import { KINDS } from "../../../src/addons/hocuspocus/records.ts";
import { scale } from "../../support/scale.ts";
import { built } from "./hooks.ts";

export const SMALL_APPENDS = { logs: { appendBytesMax: 4_096 } };

/** Types and deletes enough for a snapshot. */
export async function churn(page) {
  page.text.insert(0, "-".repeat(100_000));
  await page.saved();
  page.text.delete(0, 100_000);
  await page.saved();
}

/** `start(count, settings)` resolves with a site on the store. */
export function keepingCases(start) {
  test("get their template once, and are saved only after an edit, with the editor's context", async () => {
    await using site = await start(3, { template: "Hi" });
    const pages = ["a", "b", "c", "d"].flatMap((name) => site.nodes.map((node) => site.page(node, name)));
    await Promise.all(pages.map(({ saved }) => saved()));
    pages[0].type("!");
    await Promise.all(pages.map(({ shows }, at) => shows(at < 3 ? "Hi!" : "Hi")));
    await site.stored("a", "Hi!");
    pages.forEach(({ leave }) => leave());
    await site.unloaded();
    await site.until(
      "the consumer to rest",
      async () => (await site.nodes[0].cluster.consumers())[0].backlog.events === 0,
    );
    expect(site.saves).toEqual([{ token: "write" }]);
  }, 30_000);

  test("keep an edit that has waited for one of another node", async () => {
    await using site = await start(2);
    const [a, b] = site.nodes, ann = site.page(a, "plan"), bob = site.page(b, "plan");
    await Promise.all([ann.saved(), bob.saved()]);
    const release = site.holdAppends(a);
    ann.type("one");
    // As when Bob has come from node a, and types on before his new node has asked him for the rest.
    Y.applyUpdate(bob.doc, Y.encodeStateAsUpdate(ann.doc), bob.provider);
    bob.type(" two");
    await site.until(
      "the edit to wait",
      () => b.hocuspocus.documents.get("plan").store.pendingStructs !== null,
    );
    release();
    await ann.shows("one two");
  }, 30_000);

  test("give their room in the store back when a saved text is deleted", async () => {
    await using site = await start(2);
    const [ann, bob] = site.nodes.map((node) => site.page(node, "plan"));
    const text = "x".repeat(300_000);
    ann.type(text);
    await Promise.all([site.stored("plan", text), bob.shows(text)]);
    bob.text.delete(1, text.length - 1);
    await site.until("a short log", async () => (await site.log("plan")).info.bytes < 10_000);
    await ann.shows("x");
  }, 30_000);

  test("keep a paste whose pieces a snapshot has overtaken", async () => {
    await using site = await start(2, { cluster: SMALL_APPENDS });
    const [a, b] = site.nodes,
      ann = site.page(a, "plan"),
      bob = site.page(b, "plan"),
      paste = "p".repeat(20_000);
    await Promise.all([ann.saved(), bob.saved()]);
    let pieces = 0;
    const release = site.holdAppends(a, () => ++pieces === 3);
    ann.type(paste);
    await site.until("two pieces", () => pieces === 3);
    await site.until("the pieces to be trimmed", async () => {
      await churn(bob);
      return !(await site.log("plan")).entries.some(({ bytes }) =>
        bytes.at(-1) === paste.charCodeAt(0) && bytes.length > 4_000
      );
    });
    expect(ann.isSaved()).toBe(false);
    release();
    await ann.saved();
    await bob.shows(paste);
  }, 30_000);

  test("show a paste as saved only when the store has its last piece", async () => {
    await using site = await start(2, { cluster: SMALL_APPENDS });
    const [ann, bob] = site.nodes.map((node) => site.page(node, "plan"));
    const paste = `${"p".repeat(20_000)}END`;
    await Promise.all([ann.saved(), bob.saved()]);
    let isHeld = false;
    const release = site.holdAppends(
      site.nodes[0],
      ({ entries }) => isHeld ||= String.fromCharCode(...entries[0]).includes("pEND"),
    );
    ann.type(paste);
    await site.until("the last piece", () => isHeld);
    await site.sleep(50);
    expect([ann.isSaved(), bob.text.length]).toEqual([false, 0]);
    release();
    await Promise.all([ann.saved(), bob.shows(paste)]);
  }, 30_000);

  test("have a log below three times their size plus 128 KiB", async () => {
    await using site = await start(3);
    const pages = site.nodes.map((node) => site.page(node, "plan")), rounds = scale(15, 334);
    for (let round = 0; round < rounds; round++) {
      for (const { text } of pages) {
        for (let edit = 0; edit < 200; edit++) {
          edit % 4 === 3 ? text.delete(text.length - 2, 2) : text.insert(text.length, "word"[edit % 4]);
        }
      }
      await Promise.all(pages.map(({ saved }) => saved()));
    }
    await site.until(
      "the pages to agree",
      () => new Set(pages.map(({ doc }) => Y.encodeSnapshot(Y.snapshot(doc)).join())).size === 1,
    );
    const words = pages[0].text.toString(), size = Y.encodeStateAsUpdate(pages[0].doc).length;
    pages.forEach(({ leave }) => leave());
    await site.unloaded();
    const { info, entries } = await site.log("plan");
    expect(info.bytes).toBeLessThan(3 * size + 131_072);
    expect(entries.some(({ bytes }) => bytes[0] === KINDS.snapshot)).toBe(true);
    const logged = await inspectLog(
      site.store,
      "./documents/plan",
      (doc) => doc.getText("text").toString(),
    );
    expect(logged).toBe(words);
  }, 600_000);

  test("are erased on all nodes, also where an edit is on its way, and can begin anew", async () => {
    await using site = await start(2, { template: "Hi" });
    const [a, b] = site.nodes,
      ann = site.page(a, "plan"),
      bob = site.page(b, "plan"),
      cy = site.plainPage(b, "plan");
    await Promise.all([ann.saved(), bob.saved(), cy.synced()]);
    ann.type(" secret");
    await Promise.all([site.stored("plan", "Hi secret"), bob.shows("Hi secret")]);
    const release = site.holdAppends(b);
    bob.type(" late");
    await cy.shows("Hi secret late");
    await a.all.erase("plan");
    site.database.clear();
    release();
    await site.unloaded();
    await site.until("the ends", () => [ann, bob, cy].every(({ ends }) => ends.length > 0));
    expect([ann.ends, bob.ends, cy.ends]).toEqual([["document-erased"], ["document-erased"], [4410]]);
    expect([(await site.log("plan")).entries.map(({ bytes }) => bytes[0]), site.database.size]).toEqual([[
      KINDS.erased,
    ], 0]);
    const late = site.page(b, "plan");
    await late.saved();
    late.type("!");
    await site.page(a, "plan").shows("Hi!");
  }, 30_000);

  test("refuse each page that brings a copy after an erasure, and admit new ones", async () => {
    await using site = await start(2, { template: "Hi" });
    const [a, b] = site.nodes;
    const ann = site.page(a, "plan");
    await ann.saved();
    const bob = site.page(b, "plan");
    const cy = site.plainPage(b, "plan");
    ann.type(" secret");
    await Promise.all([site.stored("plan", "Hi secret"), bob.shows("Hi secret"), cy.shows("Hi secret")]);
    cy.provider.destroy();
    // Node b learns of the erasure only from the caller.
    const { store } = b.cluster.node.logs;
    const read = store.read.bind(store);
    const reads = Promise.withResolvers();
    store.peek = undefined;
    store.read = (log, query) =>
      log === "./documents/plan" ? reads.promise.then(() => read(log, query)) : read(log, query);
    await a.all.erase("plan");
    expect(b.hocuspocus.documents.size).toBe(0);
    reads.resolve();
    for (const { provider } of [ann, bob]) provider.destroy();
    site.database.clear();

    const refused = async (
      page,
    ) => (await site.until("the refusal", () => page.ends.length > 0), page.ends[0]);
    const returnOf = ({ doc }, node) => refused(site.page(node, "plan", { doc }));
    expect([await returnOf(ann, b), await refused(site.plainPage(a, "plan", "write", cy.doc))])
      .toEqual(["document-erased", 4410]);
    expect([await b.all.read("plan"), (await a.all.list()).documents]).toEqual([undefined, []]);

    const fresh = site.page(a, "plan");
    fresh.doc.getMap("meta").set("title", "typed before the first sync");
    await fresh.shows("Hi");
    bob.type(" offline");
    expect([await returnOf(bob, a), await returnOf(bob, b)]).toEqual([
      "document-erased",
      "document-erased",
    ]);
    // As when a page's IndexedDB answers after its socket.
    const late = site.page(a, "plan");
    await late.saved();
    Y.applyUpdate(late.doc, Y.encodeStateAsUpdate(ann.doc));
    expect(await refused(late)).toBe("document-erased");

    fresh.provider.destroy();
    const again = site.page(b, "plan", { doc: fresh.doc });
    again.type("!");
    await site.stored("plan", "Hi!");
    expect(again.ends).toEqual([]);
  }, 30_000);

  test("refuse a copy after an erasure, also if only the database had the document", async () => {
    await using site = await start(1);
    const [a] = site.nodes;
    await a.all.erase("plan");
    const ann = site.page(a, "plan", { doc: built("secret") });
    await site.until("the refusal", () => ann.ends.length > 0);
    expect([ann.ends, await a.all.read("plan")]).toEqual([["document-erased"], undefined]);
    expect(
      (await site.store.read("./erased/plan", { direction: "forward", limit: 0, bytesMax: 1 })).info.ttlMs,
    )
      .toBe(3_600_000);
  });

  test("stay in the store while they are open, and for keepMs afterwards", async () => {
    await using site = await start(1, { keepMs: 1_000 });
    const [a] = site.nodes, open = site.page(a, "open"), closed = site.page(a, "closed");
    for (const page of [open, closed]) page.type("one"), await page.saved();
    const { createdAt } = (await site.log("open")).info;
    closed.leave();
    await site.until("the log to expire", async () => (await site.log("closed")).info === undefined);
    expect((await site.log("open")).info.createdAt).toBe(createdAt);
    await site.page(a, "closed").shows("one");
  }, 30_000);

  test("pass a stateless message to a page that has just synced on another node", async () => {
    await using site = await start(2);
    const [a, b] = site.nodes;
    for (const name of ["a", "b", "c"]) {
      const direct = await a.hocuspocus.openDirectConnection(name), bob = site.page(b, name);
      bob.provider.on("synced", () => direct.document.broadcastStateless("hello"));
      await site.until("the message", () => bob.stateless.length > 0);
    }
  }, 30_000);

  test("show a server what another one has written", async () => {
    await using site = await start(2);
    const [one, two] = await Promise.all(
      site.nodes.map(({ hocuspocus }) => hocuspocus.openDirectConnection("plan")),
    );
    for (const count of [1, 2, 3]) {
      const writer = await site.nodes[0].hocuspocus.openDirectConnection("plan");
      await writer.transact((doc) => doc.getText("text").insert(0, "x"));
      await writer.disconnect();
      const reader = await site.nodes[1].hocuspocus.openDirectConnection("plan");
      expect(reader.document.getText("text").length).toBe(count);
      await reader.disconnect();
    }
    await Promise.all([one.disconnect(), two.disconnect()]);
    await site.unloaded();
  }, 30_000);
}
