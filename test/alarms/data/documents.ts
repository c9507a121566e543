/** Documents that stay open, and documents that are visited and whose rows the application changes in between. */
import process from "node:process";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Hocuspocus } from "@hocuspocus/server";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { tailOf } from "../../../src/addons/hocuspocus/reader.ts";
import { built, DATABASES } from "../../addons/hocuspocus/hooks.ts";
import { until } from "../../support/until.ts";
import { lineTo, SETTLE_MS } from "../readers.ts";

const TEMPLATE = "template;";
const HOOKS = {
  bytes: DATABASES["stores Yjs's bytes"],
  rows: DATABASES["returns a document built from a row"],
  template: () => ({
    hooks: () => ({
      onLoadDocument: async ({ document }) => document.isEmpty("text") ? built(TEMPLATE) : undefined,
    }),
  }),
};

const wordsIn = (text) => text.match(/[^;]+;/g) ?? [];
const settled = (what, condition) => until(what, condition, SETTLE_MS);

class Page {
  /** The words that it has typed, and not shown as saved yet. */
  #unsaved = [];

  /** `saved` collects the words that it has shown as saved. */
  constructor(line, name, saved) {
    const url = `ws://127.0.0.1:${line.port}/collab`;
    this.socket = new HocuspocusProviderWebsocket({ url, delay: 50, minDelay: 20, maxDelay: 500 });
    this.provider = new HocuspocusProvider({ websocketProvider: this.socket, name });
    this.provider.attach();
    this.text = this.provider.document.getText("text");
    this.saved = saved;
  }

  type(word) {
    this.text.insert(this.text.length, word);
    this.#unsaved.push(word);
  }

  async rest() {
    const { provider } = this;
    await settled(
      `${provider.configuration.name} to be saved`,
      () => provider.synced && !provider.hasUnsyncedChanges,
    );
    for (const word of this.#unsaved.splice(0)) this.saved.add(word);
    return this.text.toString();
  }

  [Symbol.dispose]() {
    for (const part of [this.provider, this.socket, this.provider.document]) part.destroy();
  }
}

export function sharedDocuments({ site, random, signal, counts }) {
  const held = new AsyncDisposableStack();
  const databases = Object.fromEntries(
    Object.entries(HOOKS).map(([kind, of]) => {
      const rows = new Map();
      return [kind, { rows, ...of(rows) }];
    }),
  );
  const all = Object.keys(HOOKS).flatMap((kind) =>
    ["open", "visited"].map((use) => ({
      name: `${kind}/${use}`,
      database: databases[kind],
      isOpen: use === "open",
      saved: new Set(),
      pages: [],
    }))
  );
  const gc = random() < 0.5;
  const faults = [];
  let words = 0;
  Object.assign(counts, { edits: 0, lostEdits: 0, changedRows: 0 });
  // Hocuspocus prints each save that a fault has interrupted.
  held.adopt(console.error, (error) => console.error = error);
  console.error = process.env.ALARMS_TRACE ? console.error : () => {};
  signal.addEventListener("abort", () => void held.disposeAsync());

  const hook = (name) => async (payload) =>
    await databases[payload.documentName.split("/")[0]].hooks()[name]?.(payload);

  /** Resolves with the text that a new page shows, after it has typed `word`. */
  async function visit({ name, saved }, word) {
    await using line = await lineTo(site);
    using page = new Page(line, name, saved);
    await page.rest();
    if (word !== undefined) page.type(word);
    return await page.rest();
  }

  async function closed({ name }) {
    let tail;
    const copies = () => site.nodes.filter(({ hocuspocus }) => hocuspocus.documents.has(name)).length;
    await settled(`${name} to be closed`, async () => {
      tail = await tailOf(site.anyNode().cluster.node.logs.store, `./documents/${name}`).catch(() => {});
      return tail?.saved?.isClosed && copies() === 0;
    }).catch(({ message }) => {
      throw new Error(`${message}; it has ${copies()} copies, and the tail ${JSON.stringify(tail)}`);
    });
  }

  async function judgeText(document, mayLose) {
    const { name, database, pages, saved } = document;
    await Promise.all(pages.map((page) => page.rest()));
    // The edit also makes the application store what the log has.
    const word = `w${++words};`;
    let text = await visit(document, word);
    const lost = () => [...saved].filter((each) => !text.includes(each));
    if (document.isOpen) {
      // After a loss, the nodes that have the document open write it again.
      await settled("all words", async () => lost().length === 0 || (text = await visit(document), false))
        .catch(() => {});
    }
    if (lost().length > 0 && (document.isOpen || !mayLose)) {
      faults.push(`${name} has lost ${lost().slice(0, 9)}`);
    }
    counts.lostEdits += lost().length;
    for (const each of lost()) saved.delete(each);
    const doubled = wordsIn(text).filter((each, at, list) => list.indexOf(each) !== at);
    if (doubled.length > 0) faults.push(`${name} has ${doubled.slice(0, 9)} twice`);
    const agree = () => [...pages.map((page) => page.text.toString()), database.read?.(name) ?? text];
    await settled("the copies", () => agree().every((copy) => copy === text))
      .catch(() =>
        faults.push(
          `the pages and the row of ${name} have ${
            agree().map(({ length }) => length)
          } characters, not ${text.length}`,
        )
      );
  }

  async function changeRow(document) {
    const { name, database, saved } = document;
    const row = random() < 0.3 ? "" : `row ${++words};`;
    await closed(document);
    if (row === "") database.rows.delete(name);
    else database.change(name, row);
    counts.changedRows++;
    saved.clear();
    const shown = await visit(document);
    if (shown !== row) faults.push(`the row "${row}" of ${name} opens as "${shown.slice(0, 60)}"`);
    for (const word of wordsIn(row)) saved.add(word);
  }

  return {
    equip(node) {
      node.hocuspocus = new Hocuspocus({
        yDocOptions: { gc, gcFilter: () => true },
        onLoadDocument: hook("onLoadDocument"),
        onStoreDocument: hook("onStoreDocument"),
      });
      return { protocols: [documents(node.cluster, node.hocuspocus)] };
    },

    async start() {
      for (const { name, isOpen, saved, pages } of all) {
        while (isOpen && pages.length < 2) {
          pages.push(held.use(new Page(held.use(await lineTo(site)), name, saved)));
        }
        await Promise.all(pages.map((page) => page.rest()));
      }
    },

    async act() {
      const document = all[Math.floor(random() * all.length)];
      const word = `w${++words};`;
      if (document.isOpen) {
        counts.edits++;
        return document.pages[Math.floor(random() * 2)].type(word);
      }
      if (document.isVisited) return;
      counts.edits++;
      document.isVisited = true;
      await visit(document, word).catch(({ message }) => faults.push(message));
      document.isVisited = false;
    },

    /** A visit would wait for the end of the fault. */
    async burst() {
      for (const { pages } of all) pages[0]?.type(`w${++words};`);
    },

    async judge({ mayLose }) {
      await Promise.all(all.map(async (document) => {
        await judgeText(document, mayLose);
        if (!document.isOpen && document.database.change !== undefined && random() < 0.6) {
          await changeRow(document);
        }
      }));
      return faults.splice(0);
    },
  };
}
