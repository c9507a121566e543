/** Hooks that take the tenant from the context, and saves that no page is left for. */
import { describe, expect, test } from "bun:test";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { longTest } from "../../support/long_test.ts";
import { expectWaitForVisit } from "./restore_cases.ts";
import { backupOf, CHANGED, editWithoutSave, rowHas, SECRET, startTenants, TUESDAY } from "./tenants.ts";
import { startVirtual } from "./virtual_site.ts";
import { until } from "./virtual_time.ts";

const start = (settings) => startTenants(startVirtual, settings);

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

  test("in the store embedded waits beyond keepMs for a visit if the context is unknown, and only a newer row wins", () =>
    expectWaitForVisit(startVirtual, startVirtual));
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
