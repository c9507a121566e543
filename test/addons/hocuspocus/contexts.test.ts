/** Hooks that take the tenant from the context, and saves that no page is left for. */
import { describe, expect, test } from "bun:test";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { codeOf } from "../../support/code_of.ts";
import { longTest } from "../../support/long_test.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { built } from "./hooks.ts";
import { Site } from "./site.ts";

const SECRET = "the secret of all nodes";
const CHANGED = "another secret, after a change";

/** The rows are by tenant and name. A token is the user's name. `more` joins each page's context. */
function tenantHooks(rows, more = {}) {
  const keyOf = ({ tenant, account }, name) => `${account?.tenantId?.() ?? tenant}/${name}`;
  return {
    onAuthenticate: async ({ token, connectionConfig }) => {
      connectionConfig.readOnly = token === "reader";
      return { userId: token, tenant: "acme", token: `bearer-of-${token}`, ...more };
    },
    onLoadDocument: async ({ context, documentName }) => built(rows.get(keyOf(context, documentName)) ?? ""),
    onStoreDocument: async ({ lastContext, documentName, document }) => {
      await rows.beforeStore?.(lastContext);
      rows.contexts.push(lastContext);
      rows.set(keyOf(lastContext, documentName), document.getText("text").toString());
    },
  };
}

async function start({ more, cluster, count = 1, ...settings } = {}) {
  const rows = Object.assign(new Map([["acme/plan", "Monday."]]), { contexts: [] });
  const hooks = tenantHooks(rows, more);
  const site = await Site.start(count, { hooks, cluster: { secret: SECRET, ...cluster }, ...settings });
  await until("the consumer", async () => (await site.nodes[0].cluster.consumers())[0].nodeId !== null);
  return Object.assign(site, { rows });
}

/** Each user types her words in turn. As in a crash, the nodes then drop the document without a save. */
async function editWithoutSave(site, edits, meanwhile = () => {}) {
  for (const { hocuspocus } of site.nodes) hocuspocus.storeDocumentHooks = () => {};
  const tokens = [...new Set(edits.map(([token]) => token))];
  const pages = tokens.map((token, at) => site.page(site.nodes[at % site.nodes.length], "plan", { token }));
  let text = "Monday.";
  for (const [token, words] of edits) {
    await Promise.all(pages.map(({ shows }) => shows(text)));
    const page = pages[tokens.indexOf(token)];
    page.type(words);
    await page.saved();
    text += words;
  }
  const result = await meanwhile();
  for (const { hocuspocus } of site.nodes) delete hocuspocus.storeDocumentHooks;
  for (const { leave } of pages) leave();
  return result;
}

const TUESDAY = [["ann", " Tuesday."]];
const backupOf = (site) => new Response(site.nodes[0].cluster.backup()).blob();
const rowHas = (site, text) => until(`the row to be "${text}"`, () => site.rows.get("acme/plan") === text);

describe("the save that a node has missed", () => {
  test("gets the context of the last editor, which the store has only encrypted", () => expectLastEditor(1));
  longTest("gets the context of the last editor of all nodes", () => expectLastEditor(2));

  async function expectLastEditor(count) {
    await using site = await start({ count });
    await editWithoutSave(site, [["ann", " One."], ["bob", " Two."], ["ann", " Three."]]);
    await rowHas(site, "Monday. One. Two. Three.");
    expect(site.rows.contexts).toEqual([{ userId: "ann", tenant: "acme", token: "bearer-of-ann" }]);
    expect([[...site.rows.keys()], site.warnings]).toEqual([["acme/plan"], []]);
    const stored = Buffer.concat((await site.log("plan")).entries.map(({ bytes }) => bytes));
    expect([stored.includes("Three"), stored.includes("bearer"), stored.includes("acme")]).toEqual([
      true,
      false,
      false,
    ]);
  }

  test("gets that context also after a snapshot has trimmed the log", async () => {
    await using site = await start();
    const ann = site.page(site.nodes[0], "plan", { token: "ann" });
    await ann.shows("Monday.");
    ann.type("-".repeat(100_000));
    await ann.saved();
    ann.text.delete(7, 100_000);
    await until("a snapshot", async () => (await site.log("plan")).info.bytes < 10_000);
    ann.leave();
    await site.unloaded();
    expect((await site.nodes[0].all.read("plan")).getText("text").toString()).toBe("Monday.");
  });

  test("gets what JSON keeps of a context, and no older row wins if that was not enough", async () => {
    const more = { tenant: "none", account: { tenantId: () => "acme" }, since: new Date(0), large: 1n };
    await using site = await start({ more: { ...more, picture: "x".repeat(10_000) } });
    await editWithoutSave(site, TUESDAY);
    await until("the save", () => site.rows.contexts.length > 0);
    await site.unloaded();
    const since = more.since.toJSON();
    expect(site.rows.contexts).toEqual([
      { userId: "ann", token: "bearer-of-ann", tenant: "none", account: {}, since },
    ]);
    await site.page(site.nodes[0], "plan", { token: "bob" }).shows("Monday. Tuesday.");
    await rowHas(site, "Monday. Tuesday.");
    expect(site.rows.contexts.map(({ userId }) => userId)).toEqual(["ann", "bob"]);
  });

  test("gets the context of the next visitor who may write, if the editor's token has expired", async () => {
    await using site = await start();
    const refused = [];
    await editWithoutSave(site, TUESDAY, () => {
      site.rows.beforeStore = ({ userId }) => {
        if (userId !== "bob") throw new Error(`${refused.push(userId)}`);
      };
    });
    await until("a failed save", () => refused.length > 0);
    for (const token of ["reader", "bob"]) await site.page(site.nodes[0], "plan", { token }).saved();
    await rowHas(site, "Monday. Tuesday.");
    expect(new Set(refused)).toEqual(new Set(["ann"]));
  });

  test("gets the context while the nodes change their secret", async () => {
    await using source = await start();
    const backup = await editWithoutSave(source, TUESDAY, () => backupOf(source));
    await using site = await start({ cluster: { secret: [CHANGED, SECRET] } });
    await site.nodes[0].cluster.restore(backup.stream());
    await rowHas(site, "Monday. Tuesday.");
  });

  describe.each(withoutBrokers ? ["embedded"] : ["embedded", "engine"])("in the store %s", (store) => {
    const add = store === "engine" ? longTest : test;
    add("waits beyond keepMs for a visit if the context is unknown, and only a newer row wins", async () => {
      await using source = await start({ keepMs: 60_000 });
      source.rows.set("acme/notes", "old");
      const notes = source.page(source.nodes[0], "notes", { token: "ann" });
      await notes.shows("old");
      await until("the digest", async () => (await source.log("notes")).entries.length === 3);
      const backup = await editWithoutSave(source, TUESDAY, async () => {
        notes.type("!");
        await notes.saved();
        return await backupOf(source);
      });
      await using redis = store === "engine" ? await someRedis() : undefined;
      await using site = await start({ keepMs: 60_000, cluster: { secret: CHANGED, engine: redis?.url } });
      const [a] = site.nodes;
      site.rows.set("acme/notes", "newer");
      await a.cluster.restore(backup.stream());
      await until(
        "both warnings",
        () => site.warnings.filter((line) => /next visit/.test(line)).length === 2,
      );
      expect([(await site.log("plan")).info.ttlMs, site.rows.contexts]).toEqual([undefined, []]);
      for (const call of [a.all.edit("plan", () => {}), a.all.read("plan")].map(codeOf)) {
        expect(await call).toBe("invalid-option");
      }

      await site.page(a, "notes", { token: "bob" }).shows("newer");
      await site.page(a, "plan", { token: "bob" }).shows("Monday. Tuesday.");
      await rowHas(site, "Monday. Tuesday.");
      await until("keepMs to hold again", async () => (await site.log("plan")).info.ttlMs === 60_000);
      expect([...site.rows.keys()]).toEqual(["acme/plan", "acme/notes"]);
    });
  });
});

test("a node without a secret knows the last editor's context after a restart in its folder", async () => {
  const cluster = { secret: undefined, dev: false, dataDir: emptyFolder() };
  {
    await using site = await start({ cluster });
    const page = site.page(site.nodes[0], "plan", { token: "ann" });
    await page.shows("Monday.");
    page.type("!");
    await rowHas(site, "Monday.!");
  }
  await using site = await start({ cluster });
  site.rows.set("acme/plan", "Monday.!");
  await site.nodes[0].all.edit("plan", (document) => document.getText("text").insert(8, "?"));
  await rowHas(site, "Monday.!?");
  expect([...site.rows.keys()]).toEqual(["acme/plan"]);
});

test("a backend that names no context reads and edits with that of the last editor", async () => {
  await using site = await start();
  const [a] = site.nodes;
  const ann = site.page(a, "plan", { token: "ann" });
  await ann.shows("Monday.");
  ann.type(" Tuesday.");
  await ann.saved();
  ann.leave();
  await site.unloaded();
  expect((await a.all.read("plan")).getText("text").toString()).toBe("Monday. Tuesday.");
  await a.all.edit("plan", (doc) => doc.getText("text").insert(0, "Sunday. "));
  await rowHas(site, "Sunday. Monday. Tuesday.");
  expect([...site.rows.keys()]).toEqual(["acme/plan"]);
});
