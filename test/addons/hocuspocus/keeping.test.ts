import { describe, expect, test } from "bun:test";
import { Database } from "@hocuspocus/extension-database";
import * as Y from "yjs";
import { tailOf } from "../../../src/addons/hocuspocus/reader.ts";
import { Assembler, KINDS, piecesOf } from "../../../src/addons/hocuspocus/records.ts";
import { built, never, textOf } from "./hooks.ts";
import { keepingCases } from "./keeping_cases.ts";
import { startVirtual } from "./virtual_site.ts";
import { sleep, until } from "./virtual_time.ts";

const once = (action) => {
  let calls = 0;
  return () => calls++ === 0 ? action() : undefined;
};

describe("documents in the store embedded", () => {
  keepingCases(startVirtual);
});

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
    await using site = await startVirtual(2, { template: "Hi", hookTimeoutMs: 300 });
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
      await using site = await startVirtual(2, { hookTimeoutMs: 300 });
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
      await using site = await startVirtual(1, { hookTimeoutMs: 300 });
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
    await using site = await startVirtual(2, { hooks });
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
    await using site = await startVirtual(1, {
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
    await using site = await startVirtual(1, { hooks: { debounce: 0 } });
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
    await using site = await startVirtual(1, { hooks });
    const ann = site.page(site.nodes[0], "plan");
    ann.provider.sendStateless("not JSON");
    ann.type("one");
    await ann.saved();
    ann.leave();
    await site.unloaded();
    expect(textOf(site.database.get("plan"))).toBe("one");
  });

  test("that is slow while its document is being unloaded does not keep its node from stopping", async () => {
    await using site = await startVirtual(1);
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
    await using site = await startVirtual(1, {
      hooks: { debounce: 60_000, maxDebounce: 60_000, unloadImmediately: false },
    });
    const [a] = site.nodes, ann = site.page(a, "plan");
    ann.type("one");
    await ann.saved();
    await a.cluster.shutdown();
    expect(textOf(site.database.get("plan"))).toBe("one");
  }, 30_000);
});
