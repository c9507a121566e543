import { describe, expect, test } from "bun:test";
import { cpSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createCluster } from "../../mod.ts";
import { errorOf } from "../support/code_of.ts";
import { Site } from "./site.ts";

describe("a node without a nodeId", () => {
  test("continues its folder after a stop and after a crash", async () => {
    await using site = new Site();
    const [node] = await site.start(site.machine(undefined, site.newFolder())), { nodeId } = node.cluster;
    await site.publish(node, "one");
    await site.stop(node);
    await site.start(node);
    await site.publish(node, "two");
    await node.kill();
    await site.start(node);
    expect([node.cluster.nodeId, await site.history(node), node.complaints]).toEqual([
      nodeId,
      ["one", "two"],
      [],
    ]);
  });

  test("shares a folder with others, which all start again together", async () => {
    await using site = new Site();
    const folder = site.newFolder(), all = [1, 2, 3].map(() => site.machine(undefined, folder));
    const ids = () => all.map(({ cluster }) => cluster.nodeId).sort();
    await site.form(...all);
    await site.publish(all[0], "one");
    const before = ids();
    await site.stop(...all);
    await site.start(...all);
    expect([ids(), await site.history(all[1])]).toEqual([before, ["one"]]);
  });

  test("continues the newest of the clusters that an earlier release has left, and never an older one", async () => {
    await using site = new Site();
    const folder = site.newFolder();
    for (const [name, time] of [["m", 1_000], ["Node One", 3_000], ["z", 2_000]]) {
      const [node] = await site.start(site.machine(name, site.newFolder()));
      await site.publish(node, name);
      await site.stop(node);
      const file = readdirSync(node.folder).find((each) => each.endsWith(".db"));
      cpSync(join(node.folder, file), join(folder, file));
      utimesSync(join(folder, file), time, time);
    }
    cpSync(join(folder, "raft-m.db"), join(folder, "raft-m-copy.db"));
    cpSync(join(folder, "raft-m.db"), join(folder, "raft-m~0123456789abcdef.old.db"));
    const [first, second] = await site.form(site.machine(undefined, folder), site.machine(undefined, folder));
    expect([first.cluster.nodeId, await site.history(second)]).toEqual(["Node One", ["Node One"]]);
    expect(second.cluster.nodeId).toMatch(/^node-/);
  });

  test("leaves the file to the next node if it never starts", async () => {
    await using site = new Site();
    const [node] = await site.form(site.machine("a", site.newFolder()));
    await site.stop(node);
    expect(() => createCluster({ dataDir: node.folder, nodes: ["no address"] })).toThrow("nodes");
    for (let round = 0; round < 2; round++) {
      await using cluster = createCluster({ dataDir: node.folder });
      expect(cluster.nodeId).toBe("a");
    }
  });

  test("refuses to start if its file is damaged, and needs no index", async () => {
    await using site = new Site();
    const [node] = await site.form(site.machine(undefined, site.newFolder())), { nodeId } = node.cluster;
    await site.stop(node);
    rmSync(join(node.folder, "flotilla.index"));
    writeFileSync(join(node.folder, `raft-${nodeId}.db`), "no database".repeat(1_000));
    expect((await errorOf(site.settle(node.start()))).message).toMatch(new RegExp(`${nodeId}.*damaged`));
  });

  test("keeps to its cluster after a second one has run in the folder for a moment", async () => {
    await using site = new Site();
    const [node] = await site.form(site.machine(undefined, site.newFolder()));
    await site.publish(node, "one");
    site.hub.partition([[node.cluster.nodeId]], { cut: true });
    const [stray] = await site.start(site.machine(undefined, node.folder));
    await site.publish(stray, "stray");
    await site.stop(stray);
    await node.kill();
    expect(await site.history(...await site.start(node))).toEqual(["one"]);
  });

  test("does not recover from its file while a newer one lies beside it", async () => {
    await using site = new Site();
    const folder = site.newFolder(),
      [a, b] = await site.form(site.machine(undefined, folder), site.machine(undefined, folder));
    await site.stop(a);
    await site.publish(b, "one");
    site.hub.partition([[b.cluster.nodeId]], { cut: true });
    await site.start(a);
    await site.stop(b);
    expect((await errorOf(site.settle(a.cluster.recover()))).message).toMatch(
      /newer data.*restart this node/,
    );
    await site.stop(a);
    expect(await site.history(...await site.start(a))).toEqual(["one"]);
  });

  test("warns if it begins a second cluster while the first still uses the folder", async () => {
    await using site = new Site();
    const [old] = await site.form(site.machine("old", site.newFolder()));
    site.hub.partition([["old"]], { cut: true });
    const [fresh] = await site.start(site.machine(undefined, old.folder));
    await site.publish(fresh, "one");
    expect(fresh.complaints.join()).toMatch(/another cluster.*raft-old\.db/);
  });
});

test("a node that starts empty under a new nodeId names the file that it has not opened", async () => {
  await using site = new Site();
  const [old] = await site.form(site.machine("old", site.newFolder()));
  await site.stop(old);
  const [fresh] = await site.form(site.machine("new", old.folder));
  expect(fresh.complaints.join()).toMatch(/starts empty.*raft-old\.db/);
});
