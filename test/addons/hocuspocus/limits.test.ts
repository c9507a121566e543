import { expect, test } from "bun:test";
import * as Y from "yjs";
import { startVirtual } from "./virtual_site.ts";
import { until } from "./virtual_time.ts";

const MIB = 1_048_576;
/** A token is a user's name. */
const hooks = { onAuthenticate: async ({ token }) => ({ userId: token }) };

function fill({ doc }, cells, from = 0) {
  doc.transact(() => {
    for (let cell = from; cell < from + cells; cell++) doc.getMap("cells").set(`${cell}`, cell);
  });
}

/** Resolves with "saved", or with the reason for which the document has ended. */
async function outcome(page) {
  await until("an answer", () => page.isSaved() || page.ends.length > 0);
  return page.ends[0] ?? "saved";
}

const held = ({ cluster }) => cluster.stats().memory.documents;

test("a user who fills the memory with tables is refused, and others go on", async () => {
  await using site = await startVirtual(1, { hooks, memoryBytesMax: 4 * MIB });
  const [a] = site.nodes, before = held(a), pages = [], outcomes = [];
  for (const cells of [4_000, 4_000, 4_000, 500, 500, 500, 500, 500, 500]) {
    pages.push(site.page(a, `table ${pages.length}`, { token: "hog" }));
    if (await outcome(pages.at(-1)) === "saved") fill(pages.at(-1), cells);
    outcomes.push(await outcome(pages.at(-1)));
  }
  expect([outcomes[1], outcomes[2], outcomes.at(-1)]).toEqual(["saved", "memory-limit", "memory-limit"]);
  expect(a.cluster.warnings.join()).toContain("the memory for documents is full");
  expect(site.warnings.join()).toContain("user hog");
  const ann = site.page(a, "notes", { token: "ann" }), guest = site.page(a, "table 0", { token: "bob" });
  for (const page of [ann, guest]) page.type("hello");
  expect([await outcome(ann), await outcome(guest)]).toEqual(["saved", "saved"]);
  for (const page of [...pages, ann, guest]) page.leave();
  await site.unloaded();
  expect(held(a)).toBeLessThanOrEqual(before);
}, 30_000);

test(
  "a table that is too large for a node is refused there, from the log and from the database",
  async () => {
    await using site = await startVirtual(1, { hooks, memoryBytesMax: 2 * MIB });
    const [a] = site.nodes, direct = await a.hocuspocus.openDirectConnection("logged");
    await direct.transact((doc) => fill({ doc }, 10_000));
    await direct.disconnect();
    site.database.set("stored", site.database.get("logged"));
    for (const name of ["logged", "stored"]) {
      expect(await outcome(site.page(a, name, { token: "ann" }))).toBe("memory-limit");
    }
    await site.unloaded();
  },
  30_000,
);

test("a user with many documents gives way to one who has none", async () => {
  await using site = await startVirtual(1, { hooks, memoryBytesMax: 4 * MIB });
  const [a] = site.nodes, hogs = [];
  do {
    hogs.push(site.page(a, `text ${hogs.length}`, { token: "hog" }));
    hogs.at(-1).type("x".repeat(100_000));
  } while (await outcome(hogs.at(-1)) === "saved");
  const carl = site.page(a, "table", { token: "carl" });
  fill(carl, 2_500);
  expect(await outcome(carl)).toBe("saved");
  await until("her loss", () => hogs.filter(({ ends }) => ends[0] === "memory-limit").length > 1);
}, 30_000);

test.each([
  ["a text whose parts were replaced", (page, at) => {
    if (at >= 6) page.text.delete(0, 100_000);
    page.type("x".repeat(100_000));
  }, 12],
  ["a whiteboard that has grown to the limit", ({ doc }, at) =>
    doc.transact(() => {
      for (let shape = 0; shape < 10; shape++) doc.getMap("shapes").set(`${shape}`, at);
    }), 1_000],
])("%s can be opened again", async (_, edit, times) => {
  await using site = await startVirtual(1, {
    hooks: { ...hooks, onLoadDocument: undefined },
    memoryBytesMax: 2 * MIB,
  });
  const [a] = site.nodes, ann = site.page(a, "plan", { token: "ann" });
  for (let at = 0; at < times && await outcome(ann) === "saved"; at++) edit(ann, at);
  await outcome(ann);
  ann.leave();
  await site.unloaded();
  expect(await outcome(site.page(a, "plan", { token: "bob" }))).toBe("saved");
}, 60_000);

test("a document that grows through another node cannot fill this one", async () => {
  await using site = await startVirtual(2, { hooks, memoryBytesMax: 2 * MIB });
  const [a, b] = site.nodes, page = site.page(a, "table", { token: "hog" });
  await page.saved();
  const direct = await b.hocuspocus.openDirectConnection("table");
  await direct.transact((doc) => fill({ doc }, 10_000));
  await until("the end", () => page.ends.length > 0);
  expect(page.ends).toEqual(["memory-limit"]);
}, 30_000);

test("a user may add only so much in an hour, and may still open, read and delete", async () => {
  await using site = await startVirtual(1, { hooks, userBytesPerHour: 250_000 });
  const [a] = site.nodes, pages = [], outcomes = [];
  for (const token of ["hog", "hog", "hog", "ann"]) {
    pages.push(site.page(a, `paste ${pages.length}`, { token }));
    pages.at(-1).type("x".repeat(100_000));
    outcomes.push(await outcome(pages.at(-1)));
  }
  expect(outcomes).toEqual(["saved", "saved", "hourly-limit", "saved"]);
  const again = site.page(a, "paste 0", { token: "hog" });
  await again.shows("x".repeat(100_000));
  again.text.delete(0, 99_999);
  await site.stored("paste 0", "x");
}, 30_000);

test("overwriting values does not use up the hour", async () => {
  await using site = await startVirtual(1, { hooks, userBytesPerHour: 300_000 });
  const ann = site.page(site.nodes[0], "board", { token: "ann" });
  for (let drag = 0; drag < 40; drag++) {
    ann.doc.getMap("shapes").set("pen", `${drag}`.padEnd(20_000));
    expect(await outcome(ann)).toBe("saved");
  }
}, 30_000);

test("a cursor with a photo ends that client's document, and reaches nobody", async () => {
  await using site = await startVirtual(1, { hooks });
  const [a] = site.nodes, [ann, hog] = ["ann", "hog"].map((token) => site.page(a, "plan", { token }));
  await Promise.all([ann.saved(), hog.saved()]);
  hog.provider.setAwarenessField("name", "x".repeat(60_000));
  await until("the large cursor", () => ann.cursors().length === 1);
  hog.provider.setAwarenessField("name", "x".repeat(70_000));
  await until("the end", () => hog.ends.length > 0 && ann.cursors().length === 0);
  expect([hog.ends, ann.ends]).toEqual([["cursor-too-large"], []]);
});

test("a class gets all of a large document, with either provider, while its author types", async () => {
  await using site = await startVirtual(1, { hooks });
  const [a] = site.nodes, author = site.page(a, "table", { token: "ann" });
  fill(author, 5_000);
  await author.saved();
  const pages = [];
  for (let at = 0; at < 20; at++) {
    const page = at % 2 === 0
      ? site.page(a, "table", { token: `pupil ${at}` })
      : site.plainPage(a, "table", `pupil ${at}`);
    page.provider.on("synced", () => page.cells ??= page.doc.getMap("cells").size);
    pages.push(page);
    if (at % 5 === 0) await author.saved().then(() => author.type("."));
  }
  await Promise.all(pages.map(async (page) => await page.synced().then(() => page.shows("...."))));
  expect(new Set(pages.map(({ cells }) => cells))).toEqual(new Set([5_000]));
  expect(pages.flatMap(({ ends }) => ends)).toEqual([]);
}, 30_000);

test("a nearly full store keeps its last room for small documents", async () => {
  await using site = await startVirtual(1, { hooks, cluster: { logs: { bytesMax: 20 * MIB } } });
  const [a] = site.nodes,
    [large, small] = ["large", "small"].map((name) => site.page(a, name, { token: name }));
  large.type("x".repeat(2 * MIB));
  await large.saved();
  while (a.cluster.node.logs.fullness < 0.86) await a.cluster.log("audit").append("x".repeat(200_000));
  large.type("more");
  small.type("more");
  await small.saved();
  await until("the warning", () => site.warnings.join().includes("keeps its last room"));
  expect(large.isSaved()).toBe(false);
  await a.cluster.log("audit").delete();
  await large.saved();
}, 30_000);

test("the estimate of a table is about twenty times its encoding, and that of a text twice", async () => {
  await using site = await startVirtual(1, { hooks });
  const [a] = site.nodes, factors = [];
  for (const edit of [(page) => fill(page, 20_000), (page) => page.type("x".repeat(MIB))]) {
    const before = held(a), page = site.page(a, `page ${factors.length}`, { token: "ann" });
    edit(page);
    await page.saved();
    factors.push((held(a) - before) / Y.encodeStateAsUpdate(page.doc).length);
  }
  expect(factors.map((factor, at) => Math.abs(factor / [20, 2][at] - 1) < 0.2)).toEqual([true, true]);
}, 30_000);
