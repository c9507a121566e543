/** Nodes with a Hocuspocus in the process of the test, a database, and pages. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Hocuspocus } from "@hocuspocus/server";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { createCluster } from "../../../mod.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { tailOf } from "../../../src/addons/hocuspocus/reader.ts";
import { textOf } from "./hooks.ts";

let clusters = 0;

/**
 * A subclass says how time passes, and how all are connected. It has `until()`, `sleep()`, `serve()`, the class
 * `WebSocket`, and `optionsOfNode(given)`.
 */
export class BaseSite {
  nodes = [];
  /** By name. */
  database = new Map();
  /** The context of each call of `onStoreDocument`. */
  saves = [];
  warnings = [];
  /** A test may set `load` and `store`, which run first in those hooks. */
  before = {};
  hocuspocusOptions = {};
  #settings;
  #cleanups = [];

  /** `cluster` and `serve` are options of Flotilla, `hooks` those of Hocuspocus, and the rest those of `documents()`. */
  static async start(count, { cluster = {}, ...settings } = {}) {
    const site = new this(), { error } = console, listeners = process.getMaxListeners();
    // Hocuspocus prints each error of a hook, and each y-websocket listens for the end of the process.
    console.error = () => {};
    process.setMaxListeners(0);
    site.#cleanups.push(() => [console.error = error, process.setMaxListeners(listeners)]);
    const clusterName = `documents-${process.pid}-${Date.now()}-${++clusters}`;
    site.#settings = {
      ...settings,
      cluster: { clusterName, ...cluster.engine === undefined && { bootstrapExpect: count }, ...cluster },
    };
    try {
      for (let at = 0; at < count; at++) await site.add();
      await site.until("the nodes to be ready", () => site.nodes.every(({ cluster }) => cluster.ready));
      await site.until("the consumer", async () => (await site.nodes[0].cluster.consumers()).length > 0);
    } catch (thrown) {
      await site[Symbol.asyncDispose]();
      throw thrown;
    }
    return site;
  }

  /** `release` may have the exports of another release. */
  async add(more = {}, release = { createCluster, documents }) {
    const { cluster: options, serve: serving, hooks, template, ...rest } = this.#settings,
      { database } = this;
    const warn = (message, fields) => this.warnings.push(`${message} ${JSON.stringify(fields)}`);
    const cluster = release.createCluster({
      dev: true,
      logger: { debug() {}, info() {}, warn, error: warn },
      ...this.optionsOfNode(options),
      ...options,
      ...more,
    });
    const hocuspocus = new Hocuspocus({
      ...this.hocuspocusOptions,
      debounce: 20,
      maxDebounce: 200,
      async onAuthenticate({ token, connectionConfig }) {
        if (token !== "write" && token !== "read") throw new Error("");
        connectionConfig.readOnly = token === "read";
        return { token };
      },
      onLoadDocument: async ({ document, documentName }) => {
        await this.before.load?.(documentName);
        if (database.has(documentName)) Y.applyUpdate(document, database.get(documentName));
        if (template !== undefined && document.isEmpty("text")) document.getText("text").insert(0, template);
      },
      onStoreDocument: async ({ document, documentName, lastContext }) => {
        const state = Y.encodeStateAsUpdate(document);
        await this.before.store?.(documentName);
        this.saves.push(lastContext);
        database.set(documentName, state);
      },
      ...typeof hooks === "function" ? hooks() : hooks,
    });
    const all = release.documents(cluster, hocuspocus, rest);
    const listener = await (release.serve ?? this.serve)(cluster, {
      port: 0,
      protocols: [all],
      authenticate: () => ({}),
      ...serving,
    });
    await cluster.start();
    const node = { cluster, hocuspocus, all, listener, url: listener.url.replace("http", "ws") };
    this.nodes.push(node);
    return node;
  }

  /** A socket for several pages. */
  socket(node) {
    const socket = new HocuspocusProviderWebsocket({
      url: node.url + (this.#settings.path ?? "/collab"),
      WebSocketPolyfill: this.WebSocket,
      delay: 20,
      minDelay: 10,
    });
    socket.closes = [];
    socket.on("close", ({ event }) => socket.closes.push(event.code));
    this.#cleanups.unshift(() => socket.destroy());
    return socket;
  }

  /** `ends` has the reason of each refusal and close. */
  page(node, name, { token = "write", socket = this.socket(node), doc = new Y.Doc(), ...more } = {}) {
    const ends = [], stateless = [];
    const provider = new HocuspocusProvider({
      websocketProvider: socket,
      name,
      token,
      document: doc,
      ...more,
      onAuthenticationFailed: ({ reason }) => ends.push(reason),
      onStateless: ({ payload }) => stateless.push(payload),
    });
    provider.on("close", ({ event }) => ends.push(event.reason));
    provider.attach();
    const isSaved = () => provider.synced && !provider.hasUnsyncedChanges;
    return {
      ...this.#pageOf(doc, provider),
      socket,
      ends,
      stateless,
      isSaved,
      saved: () => this.until("saved", isSaved),
    };
  }

  /** A page with y-websocket. `ends` has the code of each close. */
  plainPage(node, name, token = "write", doc = new Y.Doc()) {
    const ends = [];
    const provider = new WebsocketProvider(`${node.url}/collab`, name, doc, {
      params: { token },
      disableBc: true,
      WebSocketPolyfill: this.WebSocket,
    });
    provider.on("connection-close", (event) => ends.push(event?.code));
    return { ...this.#pageOf(doc, provider), ends };
  }

  #pageOf(doc, provider) {
    const text = doc.getText("text"), leave = () => [provider.destroy(), doc.destroy()];
    this.#cleanups.unshift(leave);
    return {
      doc,
      provider,
      text,
      leave,
      type: (words) => text.insert(text.length, words),
      synced: () => this.until("the page to sync", () => provider.synced),
      shows: (words, limitMs = 20_000) =>
        this.until(`the page to show ${words.slice(0, 40)}`, () => text.toString() === words, limitMs),
      cursors: () => [...provider.awareness.getStates().values()].flatMap(({ name }) => name ?? []).sort(),
    };
  }

  stored(name, words) {
    return this.until(
      `the database to have ${words.slice(0, 40)}`,
      () => textOf(this.database.get(name)) === words,
    );
  }

  unloaded() {
    const isEmpty = ({ hocuspocus, cluster }) =>
      hocuspocus.documents.size + cluster.node.tally.documents === 0;
    return this.until("the documents to be unloaded", () => this.nodes.every(isEmpty));
  }

  get store() {
    return this.nodes.find(({ cluster }) => cluster.running).cluster.node.logs.store;
  }

  log(name) {
    return this.store.read(`./documents/${name}`, {
      direction: "forward",
      limit: 10_000,
      bytesMax: 2 ** 26,
      isFresh: true,
    });
  }

  /** What the last entry of a document's log says of its save. */
  async savedOf(name) {
    return (await tailOf(this.store, `./documents/${name}`))?.saved;
  }

  logs() {
    return this.store.list({ prefix: "./", after: "", limit: 10_000 });
  }

  /** Makes a node's appends to documents wait, until the result is called. `only` chooses among them. */
  holdAppends(node, only = () => true) {
    const { store } = node.cluster.node.logs,
      write = store.write.bind(store),
      gate = Promise.withResolvers();
    store.write = async (name, given) => {
      if (name.startsWith("./") && given.kind === "append" && only(given)) await gate.promise;
      return await write(name, given);
    };
    this.#cleanups.unshift(gate.resolve);
    return gate.resolve;
  }

  async [Symbol.asyncDispose]() {
    const restore = this.#cleanups.pop();
    for (const cleanup of this.#cleanups) cleanup();
    await Promise.all(this.nodes.map(async ({ cluster, listener }) => {
      await cluster.shutdown({ force: true });
      await listener.close();
    }));
    restore();
  }
}
