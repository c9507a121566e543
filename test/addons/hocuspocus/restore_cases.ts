/** Restores into either store. `startSource` and `startTarget` take a count and settings, and resolve with a site. */
import { expect } from "bun:test";
import { codeOf } from "../../support/code_of.ts";
import { DATABASES } from "./hooks.ts";
import { backupOf, CHANGED, editWithoutSave, rowHas, startTenants, TUESDAY } from "./tenants.ts";

export async function expectNewerRowsToWin(startSource, startTarget) {
  const rows = new Map(),
    { hooks } = DATABASES["returns a document built from a row"](rows),
    names = ["idle", "typing", "unchanged"];
  const slow = () => ({ ...hooks(), debounce: 60_000, maxDebounce: 60_000 });
  for (const name of names) rows.set(name, "monday");
  await using source = await startSource(1, { hooks: slow });
  for (const name of names) {
    const page = source.page(source.nodes[0], name);
    await source.until("the digest", async () => (await source.savedOf(name))?.digest !== undefined);
    if (name !== "idle") page.type("!");
    await page.saved();
  }
  const backup = await new Response(source.nodes[0].cluster.backup()).blob();
  for (const name of ["idle", "typing"]) rows.set(name, "tuesday");
  await using target = await startTarget(1, { hooks });
  await target.nodes[0].cluster.restore(backup.stream());
  for (const name of names) {
    await target.until(
      "the close",
      async () => (await target.savedOf(name))?.isClosed,
    );
  }
  expect([...rows.values()]).toEqual(["tuesday", "tuesday", "monday!"]);
  await Promise.all(names.map((name) => target.page(target.nodes[0], name).shows(rows.get(name))));
}

export async function expectWaitForVisit(startSource, startTarget) {
  await using source = await startTenants(startSource, { keepMs: 60_000 });
  source.rows.set("acme/notes", "old");
  const notes = source.page(source.nodes[0], "notes", { token: "ann" });
  await notes.shows("old");
  await source.until("the digest", async () => (await source.log("notes")).entries.length === 3);
  const backup = await editWithoutSave(source, TUESDAY, async () => {
    notes.type("!");
    await notes.saved();
    return await backupOf(source);
  });
  await using site = await startTenants(startTarget, { keepMs: 60_000, cluster: { secret: CHANGED } });
  const [a] = site.nodes;
  site.rows.set("acme/notes", "newer");
  await a.cluster.restore(backup.stream());
  await site.until(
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
  await site.until("keepMs to hold again", async () => (await site.log("plan")).info.ttlMs === 60_000);
  expect([...site.rows.keys()]).toEqual(["acme/plan", "acme/notes"]);
}
