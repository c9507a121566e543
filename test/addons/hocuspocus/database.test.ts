import { describe, expect, test } from "bun:test";
import * as Y from "yjs";
import { digestOf, textDigestOf } from "../../../src/addons/hocuspocus/content.ts";
import { built, DATABASES, textOf } from "./hooks.ts";
import { expectNewerRowsToWin } from "./restore_cases.ts";
import { startVirtual } from "./virtual_site.ts";
import { sleep, until } from "./virtual_time.ts";

/** Opens "plan", types, and waits until all nodes have closed it. Resolves with what the page showed at first. */
async function visit(site, words = "", node = site.nodes[0]) {
  const page = site.page(node, "plan");
  await page.saved();
  const shown = page.text.toString();
  page.type(words);
  await page.saved();
  page.leave();
  await site.unloaded();
  return shown;
}

async function siteWith(kind, count = 1, more = {}) {
  const rows = new Map(), { hooks, ...database } = DATABASES[kind](rows);
  const site = await startVirtual(count, {
    hooks: () => ({ ...hooks(), ...more }),
    userId: ({ token }) => token,
  });
  return Object.assign(site, database, { rows });
}

const FROM_ROW = "returns a document built from a row";

describe.each(Object.keys(DATABASES))("with a hook that %s", (kind) => {
  test.each([true, false])(
    "and gc %p, a text stays single, and a changed or deleted row wins",
    async (gc) => {
      await using site = await siteWith(kind, 1, { yDocOptions: { gc, gcFilter: () => true } });
      const shown = [await visit(site, "milk;"), await visit(site, "eggs;"), await visit(site)];
      site.change("plan", "tea;");
      shown.push(await visit(site, "jam;"));
      expect(site.read("plan")).toBe("tea;jam;");
      expect(textOf(await site.nodes[0].all.replaced("plan"))).toBe("milk;eggs;");
      site.rows.delete("plan");
      shown.push(await visit(site, "new;"), await visit(site));
      expect(shown).toEqual(["", "milk;", "milk;eggs;", "tea;", "", "new;"]);
      expect(site.warnings).toEqual([]);
    },
    30_000,
  );
});

describe("a change in the database", () => {
  test(
    "does not reach a document that another node has open, and wins once that is closed unedited",
    async () => {
      await using site = await siteWith(FROM_ROW, 2);
      const [a, b] = site.nodes;
      site.change("plan", "old");
      const reader = site.page(b, "plan"), visitor = site.page(a, "plan");
      await Promise.all([reader.shows("old"), visitor.shows("old")]);
      visitor.leave();
      await until("the first node to close it", () => a.hocuspocus.documents.size === 0);
      await until("the second to say that it is open", async () => !(await site.savedOf("plan")).isClosed);
      site.change("plan", "new");
      const late = site.page(a, "plan");
      await late.saved();
      expect([late.text.toString(), reader.ends]).toEqual(["old", []]);
      [reader, late].forEach(({ leave }) => leave());
      await site.unloaded();
      expect(await visit(site)).toBe("new");
    },
    30_000,
  );

  test("wins if it is made after the last save, while a tab is still open", async () => {
    await using site = await siteWith(FROM_ROW);
    const ann = site.page(site.nodes[0], "plan");
    ann.type("old");
    await until("the comparison", async () => (await site.savedOf("plan"))?.digest !== undefined);
    site.change("plan", "new");
    ann.leave();
    await site.unloaded();
    expect(await visit(site)).toBe("new");
  });

  test("wins although the row lacks the formatting, which stays until then", async () => {
    await using site = await siteWith(FROM_ROW);
    const ann = site.page(site.nodes[0], "plan");
    ann.text.insert(0, "Price: 100", { bold: true });
    await ann.saved();
    ann.leave();
    await site.unloaded();
    await visit(site);
    const unchanged = await site.nodes[0].all.read("plan");
    expect(unchanged.getText("text").toDelta()).toEqual([{
      insert: "Price: 100",
      attributes: { bold: true },
    }]);
    site.change("plan", "Price: 900");
    expect([await visit(site, " euros"), site.read("plan")]).toEqual(["Price: 900", "Price: 900 euros"]);
  });

  test("is loaded once by nodes that open the document at the same time", async () => {
    await using site = await siteWith(FROM_ROW, 3);
    await visit(site, "old");
    site.change("plan", "new");
    const pages = site.nodes.map((node) => site.page(node, "plan"));
    await Promise.all(pages.map(({ saved }) => saved()));
    pages[0].type("!");
    await Promise.all(pages.map(({ shows }) => shows("new!")));
    expect(pages.flatMap(({ ends }) => ends)).toEqual([]);
  }, 30_000);

  test.each([["stopped", {}], ["crashed", { force: true }]])(
    "wins after the node of a document has %s",
    async (_, how) => {
      await using site = await siteWith(FROM_ROW, 3);
      const [a, b] = site.nodes, direct = await a.hocuspocus.openDirectConnection("plan");
      await direct.transact((doc) => doc.getText("text").insert(0, "old"));
      await until("the save", async () => await site.savedOf("plan") !== undefined);
      await until("the claim", async () => (await b.cluster.consumers())[0].nodeId !== null);
      await a.cluster.shutdown(how);
      await until(
        "the close",
        async () => (await site.savedOf("plan").catch(() => {}))?.isClosed === true,
        40_000,
      );
      await until(
        "the unloading",
        () => site.nodes.slice(1).every(({ hocuspocus }) => hocuspocus.documents.size === 0),
      );
      site.change("plan", "new");
      const bob = site.page(b, "plan");
      await bob.saved();
      expect(bob.text.toString()).toBe("new");
    },
    60_000,
  );

  test("wins although the store took no note when the document was closed", async () => {
    await using site = await siteWith(FROM_ROW);
    const [{ cluster, all }] = site.nodes, ann = site.page(site.nodes[0], "plan");
    const read = async () => (await all.read("plan")).getText("text").toString();
    await until("the consumer", async () => (await cluster.consumers())[0].nodeId !== null);
    ann.type("old");
    await until("the comparison", async () => (await site.savedOf("plan"))?.digest !== undefined);
    site.change("plan", "new");
    expect(await read()).toBe("old");
    const { acquireLease } = cluster.state;
    let refusals = 0;
    cluster.state.acquireLease = () => Promise.reject(new Error(`refusal ${++refusals}`));
    ann.leave();
    await until("the consumer to try, too", () => refusals >= 2);
    await site.unloaded();
    cluster.state.acquireLease = acquireLease;
    expect([await read(), await visit(site)]).toEqual(["new", "new"]);
  }, 30_000);

  test("that deletes a row is not undone by a visit", async () => {
    await using site = await siteWith(FROM_ROW);
    const [{ cluster }] = site.nodes;
    await until("the consumer", async () => (await cluster.consumers())[0].nodeId !== null);
    await visit(site, "old");
    site.rows.clear();
    const page = site.page(site.nodes[0], "plan");
    await page.saved();
    await sleep(300);
    page.leave();
    await site.unloaded();
    await sleep(300);
    await until("the consumer to rest", async () => (await cluster.consumers())[0].backlog.events === 0);
    expect([...site.rows]).toEqual([]);
  }, 30_000);

  test("wins after a client has come, edited and gone while its node was closing the document", async () => {
    await using site = await siteWith(FROM_ROW);
    const [a] = site.nodes;
    const ann = site.page(a, "plan"), closing = Promise.withResolvers(), gate = Promise.withResolvers();
    ann.type("one");
    await until("the comparison", async () => (await site.savedOf("plan"))?.digest !== undefined);
    const acquire = a.cluster.state.acquireLease.bind(a.cluster.state);
    a.cluster.state.acquireLease = async (...args) => {
      a.cluster.state.acquireLease = acquire;
      closing.resolve();
      await gate.promise;
      return await acquire(...args);
    };
    ann.leave();
    await closing.promise;
    const bob = site.page(a, "plan");
    await bob.shows("one");
    bob.type(" two");
    await until("the row", () => site.read("plan") === "one two");
    await sleep(50);
    bob.leave();
    await until("him to go", () => a.hocuspocus.documents.get("plan").getConnectionsCount() === 0);
    gate.resolve();
    await site.unloaded();
    await sleep(50);
    site.change("plan", "new");
    expect(await visit(site)).toBe("new");
  }, 30_000);

  test("leaves nothing of the replaced content after erase()", async () => {
    await using site = await siteWith(FROM_ROW);
    await visit(site, "secret");
    site.rows.clear();
    await visit(site);
    await site.nodes[0].all.erase("plan");
    expect(await site.nodes[0].all.replaced("plan")).toBe(undefined);
    expect(await site.logs()).toEqual(["./documents/plan", "./erased/plan"]);
  });
});

describe("a closed document whose row has Yjs's bytes", () => {
  /** Resolves with what the page showed, and how often `onLoadDocument` ran. */
  async function countedVisit(site, node) {
    let loads = 0;
    site.before.load = () => void loads++;
    return [await visit(site, "", node), loads];
  }

  /** Makes the next read of the log from its start wait for `first`. */
  function beforeNextRead({ cluster: { node: { logs: { store } } } }, first) {
    const read = store.read.bind(store);
    store.read = async (name, query) => {
      if (name === "./documents/plan" && query.direction === "forward") {
        store.read = read;
        await first();
      }
      return await read(name, query);
    };
  }

  test("opens with one call of the hook on any node, also after edits and deletions", async () => {
    await using site = await startVirtual(2, { template: "milk;" });
    const [a, b] = site.nodes;
    await visit(site, "eggs;");
    expect([await countedVisit(site, b), await countedVisit(site, a)]).toEqual([
      ["milk;eggs;", 1],
      ["milk;eggs;", 1],
    ]);
    await b.all.edit("plan", (doc) => doc.getText("text").delete(0, 5));
    await site.unloaded();
    expect(await countedVisit(site, a)).toEqual(["eggs;", 1]);
    expect((await a.all.read("plan")).getText("text").toString()).toBe("eggs;");
  });

  test("gives way to a row with other text of the same author and length", async () => {
    await using site = await startVirtual(1);
    const rowOf = (text) => {
      const doc = Object.assign(new Y.Doc(), { clientID: 1 });
      doc.getText("text").insert(0, text);
      return Y.encodeStateAsUpdate(doc);
    };
    site.database.set("plan", rowOf("100"));
    await visit(site);
    site.database.set("plan", rowOf("900"));
    expect([await visit(site), textOf(await site.nodes[0].all.replaced("plan"))]).toEqual(["900", "100"]);
  });

  test("keeps its history if the row gets the same text from another author", async () => {
    await using site = await startVirtual(1);
    const ann = site.page(site.nodes[0], "plan");
    ann.type("one");
    await ann.saved();
    ann.provider.destroy();
    await site.unloaded();
    site.database.set("plan", Y.encodeStateAsUpdate(built("one")));
    const [[, firstLoads], [, laterLoads]] = [await countedVisit(site), await countedVisit(site)];
    expect(laterLoads).toBeLessThan(firstLoads);
    site.page(site.nodes[0], "plan", { doc: ann.doc }).type(" two");
    await site.stored("plan", "one two");
  });

  test("gets an edit that another node makes during the load", async () => {
    await using site = await startVirtual(2);
    const [a, b] = site.nodes;
    await visit(site, "one");
    site.before.store = () => sleep(500);
    beforeNextRead(a, () => b.all.edit("plan", (doc) => doc.getText("text").insert(3, " two")));
    expect(await visit(site)).toBe("one two");
  });

  test("keeps what an observer writes for such an edit, and the server's later edits", async () => {
    await using site = await startVirtual(2);
    const [a, b] = site.nodes;
    await visit(site, "one");
    const countLetters = ({ document }) => {
      const text = document.getText("text");
      text.observe(() => document.getMap("meta").set("length", text.length));
    };
    a.hocuspocus.configuration.extensions.push({ onLoadDocument: async (payload) => countLetters(payload) });
    site.before.store = () => sleep(500);
    beforeNextRead(a, () => b.all.edit("plan", (doc) => doc.getText("text").insert(3, " two")));
    await site.page(a, "plan").shows("one two");
    await a.all.edit("plan", (doc) => doc.getText("text").insert(0, "zero "));
    const kept = await b.all.read("plan");
    expect([kept.getText("text").toString(), kept.getMap("meta").get("length")]).toEqual([
      "zero one two",
      12,
    ]);
  });

  test("fills its log again if that expires during the load", async () => {
    await using site = await startVirtual(1, { hooks: { debounce: 60_000, maxDebounce: 60_000 } });
    const [a] = site.nodes;
    await visit(site, "one");
    beforeNextRead(a, () => site.store.write("./documents/plan", { kind: "delete" }));
    const ann = site.page(a, "plan");
    await ann.shows("one");
    ann.type(" two");
    await ann.saved();
    expect((await a.all.read("plan")).getText("text").toString()).toBe("one two");
  });

  test("keeps what a hook writes after it has returned", async () => {
    await using site = await startVirtual(1);
    const [{ all, hocuspocus }] = site.nodes;
    await visit(site, "one");
    site.before.load = () => sleep(100);
    const writeLater = async (document) => {
      for (let turns = 0; turns < 100; turns++) await undefined;
      if (!document.isDestroyed) document.getMap("meta").set("isSeen", true);
    };
    hocuspocus.configuration.extensions.push({ onLoadDocument: ({ document }) => void writeLater(document) });
    await site.page(site.nodes[0], "plan").shows("one");
    expect((await all.read("plan")).getMap("meta").toJSON()).toEqual({ isSeen: true });
  });

  test("still knows its last editor", async () => {
    await using site = await startVirtual(1);
    const [a] = site.nodes;
    await visit(site, "one");
    await site.page(a, "plan", { token: "read" }).shows("one");
    await a.all.edit("plan", (doc) => doc.getText("text").insert(3, " two"));
    await site.stored("plan", "one two");
    expect(site.saves.at(-1)).toEqual({ token: "write" });
  });

  test("refuses content that was erased before, if a page brings that after its sync", async () => {
    await using site = await startVirtual(1);
    const [a] = site.nodes;
    await visit(site, "secret");
    const erased = site.database.get("plan");
    site.database.clear();
    await a.all.erase("plan");
    await visit(site, "new");
    const ann = site.page(a, "plan");
    await ann.shows("new");
    Y.applyUpdate(ann.doc, erased);
    await until("the refusal", () => ann.ends.length > 0);
    expect(ann.ends[0]).toBe("document-erased");
  });
});

describe("the log wins", () => {
  test("over a template that has changed", async () => {
    let template = "Hi";
    const hooks = { onLoadDocument: async () => built(template), onStoreDocument: undefined };
    await using site = await startVirtual(1, { hooks });
    await visit(site, " Ann");
    template = "Hello";
    expect(await visit(site)).toBe("Hi Ann");
  });

  test("over a changed template whose text is untouched, if a map has edits", async () => {
    let template = "Board";
    const hooks = { onLoadDocument: async () => built(template), onStoreDocument: undefined };
    await using site = await startVirtual(1, { hooks });
    const [{ all }] = site.nodes;
    await all.edit("plan", (doc) => doc.getMap("shapes").set("circle", { x: 1 }));
    await site.unloaded();
    template = "Whiteboard";
    expect((await all.read("plan")).getMap("shapes").toJSON()).toEqual({ circle: { x: 1 } });
  });

  test("over a template that differs each time", async () => {
    let loads = 0;
    await using site = await startVirtual(1, {
      hooks: { onLoadDocument: async () => built(`No. ${++loads}`) },
    });
    expect([await visit(site), await visit(site)]).toEqual(["No. 1", "No. 1"]);
  });

  test("over a load that throws", async () => {
    await using site = await startVirtual(1);
    await visit(site, "kept");
    site.before.load = () => Promise.reject(Object.assign(new Error(""), { reason: "the database is away" }));
    const refused = site.page(site.nodes[0], "plan");
    await until("the refusal", () => refused.ends.length > 0);
    delete site.before.load;
    expect([refused.ends, await visit(site)]).toEqual([["the database is away"], "kept"]);
    expect(await site.nodes[0].all.replaced("plan")).toBe(undefined);
  });
});

describe("a hook that writes its row into any document", () => {
  const NEVER_SAVES = { debounce: 60_000, maxDebounce: 60_000 };

  test("takes back no saved value of a map", async () => {
    const onLoadDocument = async ({ document }) => {
      document.getMap("form").set("title", "old");
      document.getMap("form").set("notes", new Y.Text("old"));
    };
    await using site = await startVirtual(2, { hooks: { onLoadDocument, ...NEVER_SAVES } });
    const ann = site.page(site.nodes[0], "plan");
    await ann.saved();
    ann.doc.getMap("form").set("title", "new");
    ann.doc.getMap("form").get("notes").insert(0, "not ");
    await ann.saved();
    const bob = site.page(site.nodes[1], "plan");
    await bob.saved();
    expect(bob.doc.getMap("form").toJSON()).toEqual({ title: "new", notes: "not old" });
  });

  test("doubles no text if it also sets a default", async () => {
    const onLoadDocument = async ({ document }) => {
      document.getText("text").insert(0, "hello");
      if (!document.getMap("meta").has("title")) document.getMap("meta").set("title", "Untitled");
    };
    await using site = await startVirtual(1, { hooks: { onLoadDocument } });
    expect([await visit(site), await visit(site), await visit(site)]).toEqual(["hello", "hello", "hello"]);
  });
});

test("a restore into the store embedded keeps the newer rows of documents that were open in the backup, and saves an edit that no row has", () =>
  expectNewerRowsToWin(startVirtual, startVirtual));

test("a page that returns with its copy doubles nothing while the row is unchanged", async () => {
  await using site = await siteWith(FROM_ROW);
  const ann = site.page(site.nodes[0], "plan");
  ann.type("one");
  await ann.saved();
  ann.provider.destroy();
  await site.unloaded();
  const again = site.page(site.nodes[0], "plan", { doc: ann.doc });
  again.type(" two");
  await until("the row", () => site.read("plan").endsWith("two"));
  expect([again.text.toString(), site.read("plan")]).toEqual(["one two", "one two"]);
});

test("a hook may still add something to a document that exists", async () => {
  let hasTitles = false;
  const onLoadDocument = async ({ document }) => {
    if (document.isEmpty("text")) document.getText("text").insert(0, "Hi");
    if (hasTitles && document.isEmpty("title")) document.getText("title").insert(0, "Untitled");
  };
  await using site = await startVirtual(1, { hooks: { onLoadDocument } });
  await visit(site, " Ann");
  hasTitles = true;
  const page = site.page(site.nodes[0], "plan");
  await page.saved();
  expect([page.text.toString(), page.doc.getText("title").toString()]).toEqual(["Hi Ann", "Untitled"]);
});

test("with gc off, a copy that reads its log again keeps what others have deleted", async () => {
  await using site = await startVirtual(2, { hooks: { yDocOptions: { gc: false, gcFilter: () => true } } });
  const [a, b] = site.nodes, ann = site.page(a, "plan", { doc: new Y.Doc({ gc: false }) });
  const { document } = await b.hocuspocus.openDirectConnection("plan");
  const { store } = b.cluster.node.logs, read = store.read.bind(store), gate = Promise.withResolvers();
  Object.assign(store, {
    peek: undefined,
    read: async (name, query) => {
      await gate.promise;
      // As after a failover of Redis.
      return { ...await read(name, query), generation: 7 };
    },
  });
  ann.type("draft");
  const version = Y.snapshot(ann.doc);
  ann.text.delete(0, 5);
  ann.type("final");
  await ann.saved();
  gate.resolve();
  await until("the edits", () => document.getText("text").toString() === "final");
  expect(Y.createDocFromSnapshot(document, version).getText("text").toString()).toBe("draft");
});

describe("the digest of a document", () => {
  function article(edit = () => {}, digest = digestOf) {
    const doc = new Y.Doc(), paragraph = new Y.XmlElement("p"), text = new Y.XmlText();
    doc.getXmlFragment("body").push([paragraph]);
    paragraph.push([text]);
    paragraph.setAttribute("align", "left");
    text.insert(0, "plain bold");
    text.format(6, 4, { bold: {} });
    doc.getMap("meta").set("size", { width: 1, height: 2 });
    doc.getArray("tags").push(["a", Uint8Array.of(1)]);
    edit({ doc, paragraph, text });
    const loaded = new Y.Doc();
    Y.applyUpdate(loaded, Y.encodeStateAsUpdate(doc));
    return digest(loaded);
  }

  test("ignores formats, elements and spaces if it is that of the text, but no word and no value", async () => {
    const isSameText = async (edit) =>
      await article(edit, textDigestOf) === await article(undefined, textDigestOf);
    expect(
      await Promise.all([
        ({ text }) => text.format(0, 1, { bold: {} }),
        ({ text }) => text.insert(0, "\n"),
        ({ paragraph }) => paragraph.setAttribute("align", "right"),
        ({ paragraph }) => paragraph.push([new Y.XmlElement("br")]),
        ({ doc }) => doc.getXmlFragment("notes").push([new Y.XmlElement("p")]),
        ({ text }) => text.insert(0, "x"),
        ({ doc }) => doc.getMap("meta").set("size", { width: 1, height: 3 }),
        ({ doc }) => doc.getArray("tags").push(["b"]),
      ].map(isSameText)),
    ).toEqual([true, true, true, true, true, false, false, false]);
    const picture = new Y.Doc();
    picture.getXmlFragment("body").push([new Y.XmlElement("img")]);
    expect(await textDigestOf(picture)).not.toBe(await textDigestOf(new Y.Doc()));
  });

  test("does not depend on authors, deleted text, the order of keys or empty roots", async () => {
    const roundabout = await article(({ doc, text }) => {
      text.insert(2, "typo", { italic: {} });
      text.delete(2, 4);
      doc.getMap("meta").set("size", { height: 2, width: 1 });
      doc.getText("notes").insert(0, "x");
      doc.getText("notes").delete(0, 1);
    });
    expect(roundabout).toBe(await article());
  });

  test("changes with text, formats, attributes, elements and values", async () => {
    const digests = await Promise.all([
      article(),
      article(({ text }) => text.insert(0, "x")),
      article(({ text }) => text.format(0, 1, { bold: {} })),
      article(({ paragraph }) => paragraph.setAttribute("align", "right")),
      article(({ paragraph }) => paragraph.push([new Y.XmlElement("br")])),
      article(({ paragraph }) => paragraph.push([new Y.XmlElement("hr")])),
      article(({ doc }) => doc.getMap("meta").set("size", { width: 1, height: 3 })),
      article(({ doc }) => doc.getArray("tags").push([Uint8Array.of(2)])),
    ]);
    expect(new Set(digests).size).toBe(digests.length);
  });
});
