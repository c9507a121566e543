import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Database } from "@hocuspocus/extension-database";
import * as Y from "yjs";
import { inspectLog, tailOf } from "../../../src/addons/hocuspocus/reader.ts";
import { Assembler, KINDS, piecesOf } from "../../../src/addons/hocuspocus/records.ts";
import { askRedis, someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { built } from "./hooks.ts";
import { Site, textOf } from "./site.ts";

const SMALL_APPENDS = { logs: { appendBytesMax: 4_096 } };
const never = () => new Promise(() => {});
const once = (action) => {
  let calls = 0;
  return () => calls++ === 0 ? action() : undefined;
};

/** Types and deletes enough for a snapshot. */
async function churn(page) {
  page.text.insert(0, "-".repeat(100_000));
  await page.saved();
  page.text.delete(0, 100_000);
  await page.saved();
}

describe.each(withoutBrokers ? ["embedded"] : ["embedded", "engine"])(
  "documents in the store %s",
  (store) => {
    async function start(count, { cluster, ...settings } = {}) {
      const redis = store === "engine" ? await someRedis() : undefined;
      const site = await Site.start(count, {
        ...settings,
        cluster: { ...redis && { engine: redis.url }, ...cluster },
      });
      const dispose = site[Symbol.asyncDispose].bind(site);
      return Object.assign(site, {
        [Symbol.asyncDispose]: () => dispose().then(() => redis?.[Symbol.asyncDispose]()),
      });
    }

    test("get their template once, and are saved only after an edit, with the editor's context", async () => {
      await using site = await start(3, { template: "Hi" });
      const pages = ["a", "b", "c", "d"].flatMap((name) => site.nodes.map((node) => site.page(node, name)));
      await Promise.all(pages.map(({ saved }) => saved()));
      pages[0].type("!");
      await Promise.all(pages.map(({ shows }, at) => shows(at < 3 ? "Hi!" : "Hi")));
      await site.stored("a", "Hi!");
      pages.forEach(({ leave }) => leave());
      await site.unloaded();
      await until(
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
      await until("the edit to wait", () => b.hocuspocus.documents.get("plan").store.pendingStructs !== null);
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
      await until("a short log", async () => (await site.log("plan")).info.bytes < 10_000);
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
      await until("two pieces", () => pieces === 3);
      await until("the pieces to be trimmed", async () => {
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
      await until("the last piece", () => isHeld);
      await sleep(50);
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
      await until(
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
      await until("the ends", () => [ann, bob, cy].every(({ ends }) => ends.length > 0));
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

      const refused = async (page) => (await until("the refusal", () => page.ends.length > 0), page.ends[0]);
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
      await until("the refusal", () => ann.ends.length > 0);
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
      await until("the log to expire", async () => (await site.log("closed")).info === undefined);
      expect((await site.log("open")).info.createdAt).toBe(createdAt);
      await site.page(a, "closed").shows("one");
    }, 30_000);

    test("pass a stateless message to a page that has just synced on another node", async () => {
      await using site = await start(2);
      const [a, b] = site.nodes;
      for (const name of ["a", "b", "c"]) {
        const direct = await a.hocuspocus.openDirectConnection(name), bob = site.page(b, name);
        bob.provider.on("synced", () => direct.document.broadcastStateless("hello"));
        await until("the message", () => bob.stateless.length > 0);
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
  },
);

test("a record comes back whole for each length around the size of its pieces", () => {
  for (let length = 0; length <= 50; length++) {
    const body = Uint8Array.from({ length }, (_, at) => at), assembler = new Assembler();
    const records = piecesOf(KINDS.updates, 7, body, 40).map((bytes) =>
      assembler.take({ bytes, offset: "" }, "")
    );
    expect(records.map((record) => record && [...record.body])).toEqual([
      ...records.slice(1).map(() => undefined),
      [...body],
    ]);
  }
});

describe("a hook of the application", () => {
  test("that throws or hangs in onLoadDocument holds up no other node, and writes nothing", async () => {
    await using site = await Site.start(2, { template: "Hi", hookTimeoutMs: 300 });
    const [a, b] = site.nodes;
    site.before.load = once(() => Promise.reject(Object.assign(new Error(), { reason: "no such row" })));
    const refused = site.page(a, "plan");
    await until("the refusal", () => refused.ends.length > 0);
    expect([refused.ends, await site.logs()]).toEqual([["no such row"], []]);
    site.before.load = once(never);
    const pages = [site.page(a, "plan"), site.plainPage(b, "plan")];
    await Promise.all(pages.map(({ shows }) => shows("Hi")));
    expect(site.warnings.join()).toContain("onLoadDocument");
  }, 30_000);

  test(
    "that throws or hangs in onStoreDocument is called again, and a late call is made up for",
    async () => {
      await using site = await Site.start(2, { hookTimeoutMs: 300 });
      const [a, b] = site.nodes,
        ann = site.page(a, "plan"),
        bob = site.page(b, "plan"),
        late = Promise.withResolvers();
      site.before.store = once(() => Promise.reject(new Error("the database is away")));
      ann.type("one");
      await site.stored("plan", "one");
      let isHanging = false;
      site.before.store = once(() => (isHanging = true, late.promise));
      ann.type(" two");
      await until("the hook to hang", () => isHanging);
      await bob.shows("one two");
      bob.type(" three");
      await site.stored("plan", "one two three");
      [ann, bob].forEach(({ leave }) => leave());
      await site.unloaded();
      const calls = site.saves.length;
      late.resolve();
      await until("the late call and the next", () => site.saves.length >= calls + 2);
      expect(textOf(site.database.get("plan"))).toBe("one two three");
      expect(new Set(site.saves.map(({ token }) => token))).toEqual(new Set(["write"]));
    },
    30_000,
  );

  test(
    "that writes late, while the next save is ending, is made up for, and the log says so meanwhile",
    async () => {
      await using site = await Site.start(1, { hookTimeoutMs: 300 });
      const [a] = site.nodes, ann = site.page(a, "plan"), late = Promise.withResolvers();
      let isHanging = false;
      site.before.store = once(() => (isHanging = true, late.promise));
      ann.type("one");
      await until("the hook to hang", () => isHanging);
      const release = site.holdAppends(a, ({ entries }) => entries[0][0] === KINDS.saved);
      ann.type(" two");
      await site.stored("plan", "one two");
      late.resolve();
      await until("the late write", () => site.saves.length === 2);
      site.before.store = never;
      release();
      await until(
        "the mark",
        async () => (await site.log("plan")).entries.some(({ bytes }) => bytes[0] === KINDS.saved),
      );
      expect((await tailOf(site.store, "./documents/plan")).saved).toBe(undefined);
      delete site.before.store;
      await site.stored("plan", "one two");
    },
    30_000,
  );

  test.each([
    ["onLoadDocument", () => ({ onLoadDocument: async () => built("Hi") })],
    [
      "fetch",
      () => ({
        onLoadDocument: undefined,
        extensions: [new Database({ fetch: async () => Y.encodeStateAsUpdate(built("Hi")) })],
      }),
    ],
  ])("that builds the document anew in each %s does not double it", async (_name, hooks) => {
    await using site = await Site.start(2, { hooks });
    for (const node of [...site.nodes, site.nodes[0]]) {
      const page = site.page(node, "plan");
      await page.saved();
      expect(page.text.toString()).toBe("Hi");
      page.leave();
      await site.unloaded();
    }
  }, 30_000);

  test("that cannot load with the editor's context keeps the unsaved log beyond keepMs", async () => {
    const onLoadDocument = async ({ context }) => {
      if (context.token === "expiring" && isExpired) throw new Error("the token has expired");
    };
    let isExpired = false;
    await using site = await Site.start(1, {
      keepMs: 2_000,
      hooks: { onLoadDocument, debounce: 60_000, maxDebounce: 60_000 },
    });
    const [a] = site.nodes, direct = await a.hocuspocus.openDirectConnection("plan", { token: "expiring" });
    isExpired = true;
    direct.document.transact(() => direct.document.getText("text").insert(0, "one"), {
      source: "local",
      skipStoreHooks: true,
    });
    await until("the consumer", async () => (await a.cluster.consumers())[0].nodeId !== null);
    direct.document.removeDirectConnection();
    await a.hocuspocus.unloadDocument(direct.document);
    const since = Date.now();
    await until("failed loads", () => site.warnings.length > 2 && Date.now() > since + 4_000);
    await site.page(a, "plan").shows("one", 4_000);
  }, 30_000);

  test("that is slower than the debounce is not called for each edit that has waited", async () => {
    await using site = await Site.start(1, { hooks: { debounce: 0 } });
    const ann = site.page(site.nodes[0], "plan"), slow = Promise.withResolvers();
    site.before.store = () => slow.promise;
    for (let count = 0; count < 20; count++) ann.type("x"), await ann.saved();
    slow.resolve();
    ann.leave();
    await site.unloaded();
    expect([textOf(site.database.get("plan")).length, site.saves.length <= 2]).toEqual([20, true]);
  });

  test("that throws where Hocuspocus expects no error does not end the process", async () => {
    const fail = () => Promise.reject(new Error("a fault"));
    const hooks = { onChange: fail, onAwarenessUpdate: fail, onStateless: fail, onDisconnect: fail };
    await using site = await Site.start(1, { hooks });
    const ann = site.page(site.nodes[0], "plan");
    ann.provider.sendStateless("not JSON");
    ann.type("one");
    await ann.saved();
    ann.leave();
    await site.unloaded();
    expect(textOf(site.database.get("plan"))).toBe("one");
  });

  test("that is slow while its document is being unloaded does not keep its node from stopping", async () => {
    await using site = await Site.start(1);
    const [a] = site.nodes, ann = site.page(a, "plan"), loading = Promise.withResolvers();
    await ann.saved();
    site.before.load = () => (loading.resolve(), sleep(200));
    site.before.store = () => ann.leave();
    ann.type("one");
    await loading.promise;
    await sleep(50);
    await a.cluster.shutdown();
    await site.unloaded();
    expect(textOf(site.database.get("plan"))).toBe("one");
  }, 30_000);

  test("saves before its node has shut down, however long the debounce is", async () => {
    await using site = await Site.start(1, {
      hooks: { debounce: 60_000, maxDebounce: 60_000, unloadImmediately: false },
    });
    const [a] = site.nodes, ann = site.page(a, "plan");
    ann.type("one");
    await ann.saved();
    await a.cluster.shutdown();
    expect(textOf(site.database.get("plan"))).toBe("one");
  }, 30_000);
});

describe.skipIf(withoutBrokers)("documents in Redis", () => {
  test("agree again after FLUSHALL, and a new page gets all of them", async () => {
    await using redis = await startRedis();
    await using site = await Site.start(3, {
      cluster: { engine: redis.url },
      hooks: { onStoreDocument: async () => {} },
    });
    const [a, b, c] = site.nodes, names = ["busy", "quiet", "deleting"];
    const pairs = names.map((name) => [site.page(a, name), site.page(b, name)]);
    for (const [ann, bob] of pairs) ann.type("one two"), await bob.shows("one two");
    pairs[2][1].text.delete(0, 4);
    await pairs[2][0].shows("two");
    await askRedis(redis.url, "FLUSHALL");
    pairs[0][1].type(" three");
    await pairs[0][0].shows("one two three");
    await until("the logs to be back", async () => (await site.logs()).length === 3);
    await Promise.all(
      ["one two three", "one two", "two"].map((words, at) => site.page(c, names[at]).shows(words)),
    );
    expect(pairs.flat().flatMap(({ ends }) => ends)).toEqual([]);
  }, 60_000);

  test("are restored from a backup into the other store", async () => {
    await using redis = await someRedis();
    const stores = [SMALL_APPENDS, { ...SMALL_APPENDS, engine: redis.url }];
    for (const [from, to] of [stores, stores.toReversed()]) {
      await using source = await Site.start(1, { cluster: from });
      const ann = source.page(source.nodes[0], "a//plan");
      ann.type("one");
      await churn(ann);
      await until("a snapshot", async () => (await source.log("a//plan")).info.bytes < 10_000);
      source.before.store = never;
      ann.type(" two");
      await ann.saved();
      const backup = await new Response(source.nodes[0].cluster.backup()).blob();
      await using target = await Site.start(1, { cluster: to });
      await target.nodes[0].cluster.restore(backup.stream());
      await target.page(target.nodes[0], "a//plan").shows("one two");
    }
  }, 60_000);
});
