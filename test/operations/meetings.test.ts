/** Nodes meet whose data contradict each other. */
import { describe, expect, test } from "bun:test";
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { haveDiverged } from "../../src/raft/membership/forks.ts";
import { Site } from "./site.ts";

/** Opens the file that a node has set aside, as the guide says. */
async function historySetAside({ folder, nodeId }) {
  await using site = new Site();
  const machine = site.machine(undefined, site.newFolder());
  const file = readdirSync(folder).find((name) => name.endsWith(".old.db"));
  cpSync(join(folder, file), join(machine.folder, `raft-${nodeId}.db`));
  await site.start(machine);
  await site.settle(machine.cluster.recover());
  return await site.history(machine);
}

function age(site) {
  for (const { run } of site.running) run.clock.skewMs = 700_000;
}

const isLeftBehind = ({ cluster }) => /diverged.*empty dataDir/.test(cluster.warnings.join());

describe("of two clusters with data", () => {
  async function apart(site) {
    const [old] = await site.formWithDisks("old");
    await site.publish(old, "old");
    await site.clock.advance(2_000);
    site.hub.partition([["old"]], { cut: true });
    const young = await site.start(site.machine("a", site.newFolder()));
    const offset = await site.publish(young[0], "young");
    young.push(...await site.start(site.machine("b", site.newFolder())));
    return { old, young, offset };
  }

  test("the younger gives way even if it is larger, tells its readers, and sets its logs aside", async () => {
    await using site = new Site();
    const { young, offset } = await apart(site);
    site.hub.heal();
    await site.until("the clusters are one", () => site.isWhole);
    expect(await site.history(young[1])).toEqual(["old"]);
    expect((await site.settle(young[0].cluster.node.channels.histories.after("croom", offset, 1))).isGap)
      .toBe(true);
    expect(await historySetAside(young[0])).toEqual(["young"]);
  });

  test("neither gives up its data after ten minutes", async () => {
    await using site = new Site();
    const { old, young } = await apart(site);
    age(site);
    site.hub.heal();
    await site.until("the smaller one refuses", () => /takes no part/.test(old.cluster.warnings.join()));
    expect(await site.history(young[0])).toEqual(["young"]);
    await site.stop(old, ...young);
    expect(await site.history(...await site.start(old))).toEqual(["old"]);
  });
});

describe("a copy from the time when its node was alone", () => {
  /** Returns with all nodes stopped, of which b was the last. */
  async function putBack(site) {
    const [a] = await site.formWithDisks("a");
    await site.publish(a, "shared");
    const copy = a.copy(), [b] = await site.formWithDisks("b");
    await site.publish(b, "original");
    for (const node of [a, b]) await site.stop(node);
    a.putBack(copy);
    return [a, b];
  }

  test("catches up if the cluster is running", async () => {
    await using site = new Site();
    const [a, b] = await putBack(site);
    await site.form(b, a);
    expect([await site.history(a), a.complaints]).toEqual([["shared", "original"], []]);
  });

  test("gives way if it has just begun to take writes", async () => {
    await using site = new Site();
    const [a, b] = await putBack(site);
    await site.publish(...await site.form(a), "fork");
    await site.form(b);
    expect(await site.history(a)).toEqual(["shared", "original"]);
    expect(await historySetAside(a)).toEqual(["shared", "fork"]);
  });

  test("goes on if it has served for long, and the other node keeps its data and names both ways out", async () => {
    await using site = new Site();
    const [a, b] = await putBack(site);
    await site.publish(...await site.form(a), "fork");
    await b.start();
    age(site);
    await site.clock.advance(5_000);
    expect([a, b].map(isLeftBehind)).toEqual([false, true]);
    expect(await site.history(b)).toEqual(["shared", "fork"]);
    await site.stop(a, b);
    expect(await site.history(...await site.form(b))).toEqual(["shared", "original"]);
  });
});

test("a folder that is put back twice gives no offset twice", async () => {
  await using site = new Site();
  const [node] = await site.formWithDisks("a"),
    offsets = [await site.publish(node, "shared")],
    copy = node.copy();
  for (const text of ["original", "first", "second"]) {
    offsets.push(await site.publish(node, text));
    await site.stop(node);
    node.putBack(copy);
    await site.start(node);
  }
  expect(new Set(offsets).size).toBe(4);
});

test("a folder of release 0.3 that is put back gives no offset twice", async () => {
  await using site = new Site();
  const node = site.machine(undefined, site.newFolder()), offsets = new Set();
  for (const text of ["first", "second"]) {
    node.putBack(fileURLToPath(new URL("../raft/storage/fixtures/format-3", import.meta.url)));
    await site.start(node);
    const room = node.cluster.channel("room:shelf");
    offsets.add((await site.settle(room.publish(text))).offset);
    expect((await site.settle(room.history())).length).toBeGreaterThan(1);
    await site.stop(node);
  }
  expect(offsets.size).toBe(2);
});

test("the last voter catches up from another node if its own folder was put back", async () => {
  await using site = new Site();
  const [a, b] = await site.formWithDisks("a", "b"), copy = b.copy();
  await site.publish(a, "one");
  for (const node of [a, b]) await site.stop(node);
  b.putBack(copy);
  await site.start(a);
  await site.form(b);
  expect(await site.history(b)).toEqual(["one"]);
});

test("a node that has diverged does not recover by itself against a running cluster", async () => {
  await using site = new Site();
  site.options.recoverAfterMs = 6_000;
  const [a, b, c] = await site.formWithDisks("a", "b", "c"), copies = [a.copy(), b.copy()];
  await site.publish(c, "original");
  await site.stop(a, b, c);
  [a, b].forEach((node, at) => node.putBack(copies[at]));
  await site.start(a, b);
  await site.publish(a, "fork");
  await site.start(c);
  await site.clock.advance(15_000);
  expect([isLeftBehind(c), await site.history(a), await site.history(c)]).toEqual([true, ["fork"], ["fork"]]);
});

describe("two logs", () => {
  const HOUR_MS = 3_600_000;
  const mark = (index, term, id = term, time = term * HOUR_MS) => ({ index, term, id, time });
  const log = (commit, ...marks) => ({ commit, marks: [mark(2, 2), ...marks] });
  const late = { commit: 5_000, marks: Array.from({ length: 128 }, (_, at) => mark(1_000 + at, 100 + at)) };

  test.each([
    ["agree if one is only behind", log(10), log(30, mark(20, 3)), false],
    ["agree if a later leader has replaced a mark", log(10, mark(11, 3)), log(12, mark(20, 4)), false],
    ["agree if one has been away for longer than the other remembers", log(30, mark(20, 3)), late, false],
    ["have diverged if one term had two leaders", log(10, mark(11, 3)), log(10, mark(11, 3, 99)), true],
    ["have diverged if a new leader lacks committed entries", log(10, mark(11, 3)), log(12), true],
    [
      "have diverged if both have committed different entries",
      log(11, mark(11, 3)),
      log(30, mark(20, 4)),
      true,
    ],
    ["have diverged if a very old copy has led lately", log(30, mark(20, 3, 3, 300 * HOUR_MS)), late, true],
  ])("%s", (_, a, b, expected) => {
    expect([haveDiverged(a, b), haveDiverged(b, a)]).toEqual([expected, expected]);
  });
});
