/** What a backend does with documents, on both stores: list, read and edit. */
import { expect, test } from "bun:test";
import * as Y from "yjs";
import { codeOf, errorOf } from "../../support/code_of.ts";
import { built } from "./hooks.ts";

const rowOf = (text) => Y.encodeStateAsUpdate(built(text));
export const append = (words) => (doc) => doc.getText("text").insert(doc.getText("text").length, words);

async function textIn({ all }, name) {
  const doc = await all.read(name);
  return doc?.getText("text").toString();
}

/** `startSite(count, settings)` resolves with a site on the store. */
export function upkeepCases(startSite) {
  const start = (settings) => startSite(2, { userId: ({ token }) => token, ...settings });

  test("list() has open and closed documents in pages, and no erased ones", async () => {
    await using site = await start();
    const [a, b] = site.nodes;
    for (const name of ["acme:1", "acme:2", "acme:3", "acme:4", "other"]) await a.all.edit(name, append("x"));
    await site.unloaded();
    await a.all.erase("acme:2");
    await site.page(b, "acme:3").shows("x");

    const first = await a.all.list({ prefix: "acme:", limit: 2 });
    expect(first).toMatchObject({
      documents: [{ name: "acme:1", isOpen: false }, { name: "acme:3", isOpen: true }],
      next: "acme:3",
    });
    expect(first.documents[0].bytes).toBeGreaterThan(0);
    expect(await b.all.list({ prefix: "acme:", limit: 1, after: first.next }))
      .toMatchObject({ documents: [{ name: "acme:4" }], next: null });
    expect((await b.all.list()).documents.length).toBe(4);
    expect(await codeOf(a.all.list({ limit: 0 }))).toBe("invalid-option");
  });

  test("read() has what a page on another node has saved, and opens, creates and saves nothing", async () => {
    const calls = [];
    const note = (name) => async ({ instance }) => void calls.push([name, instance]);
    const hooks = { afterLoadDocument: note("load"), onAwarenessUpdate: note("cursor") };
    await using site = await start({ hooks });
    const [a, b] = site.nodes;
    site.database.set("row", rowOf("only in the database"));
    expect([await textIn(a, "none"), await textIn(a, "row")]).toEqual([undefined, "only in the database"]);
    expect([await a.all.list(), site.saves]).toEqual([{ documents: [], next: null }, []]);

    const page = site.page(b, "plan");
    page.type("milk");
    await page.saved();
    append("never kept")(await a.all.read("plan"));
    expect([await textIn(a, "plan"), page.ends, a.hocuspocus.documents.size]).toEqual(["milk", [], 0]);
    expect(calls.filter(([, instance]) => instance === a.hocuspocus)).toEqual([]);
  });

  test("read() has a changed or deleted row of a closed document, and leaves the log as it is", async () => {
    await using site = await start();
    const [a, b] = site.nodes;
    await b.all.edit("plan", append("old"));
    await site.unloaded();
    const before = await site.log("plan");
    site.database.set("plan", rowOf("new"));
    expect(await textIn(a, "plan")).toBe("new");
    site.database.delete("plan");
    expect(await textIn(a, "plan")).toBeUndefined();
    site.before.load = () => Promise.reject(new Error("the database is away"));
    expect((await errorOf(a.all.read("plan"))).message).toMatch("the database is away");
    expect((await site.log("plan")).info.lastOffset).toBe(before.info.lastOffset);
  });

  test("edit() resolves when the change is kept, and reaches the pages and the database", async () => {
    await using site = await start();
    const [a, b] = site.nodes;
    site.database.set("plan", rowOf("milk;"));
    const page = site.page(b, "plan");
    await page.shows("milk;");
    const release = site.holdAppends(a);
    let isKept = false;
    const editing = a.all.edit("plan", append("eggs;"), { userId: "bot" }).then(() => isKept = true);
    await site.until("the change", () => a.hocuspocus.documents.get("plan")?.getText("text").length === 10);
    expect([await textIn(b, "plan"), isKept]).toEqual(["milk;", false]);
    release();
    await editing;
    expect(await textIn(b, "plan")).toBe("milk;eggs;");
    await page.shows("milk;eggs;");
    await site.stored("plan", "milk;eggs;");
    expect(site.saves).toEqual([{ userId: "bot" }]);
    await site.until("the document to be closed", () => a.hocuspocus.documents.size === 0);
  });

  test("edits through two nodes all count, and one that changes nothing saves nothing", async () => {
    await using site = await start();
    const [a] = site.nodes;
    expect(await errorOf(a.all.edit("plan", () => JSON.parse("{")))).toBeInstanceOf(SyntaxError);
    expect(await codeOf(a.all.edit("plan", "text"))).toBe("invalid-option");
    expect(await codeOf(a.all.edit(" ", append("x")))).toBe("invalid-option");
    expect(await a.all.edit("plan", (doc) => doc.getText("text").length)).toBe(0);
    await site.unloaded();
    expect(site.saves).toEqual([]);
    await Promise.all(site.nodes.map(async ({ all }) => {
      for (let round = 0; round < 10; round++) {
        await all.edit("plan", () => {});
        await all.edit("plan", append("x"));
      }
    }));
    await site.stored("plan", "x".repeat(20));
    await site.unloaded();
  });
}
