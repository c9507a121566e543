import { describe, expect, test } from "bun:test";
import { cpSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createCluster } from "../../mod.ts";
import { codeOf, errorOf } from "../support/code_of.ts";
import { Site } from "./site.ts";

async function isReadyBeforeItFails(site, { cluster }, timeoutMs) {
  let wasReady = false;
  await site.until("the node fails", () => (wasReady ||= cluster.ready, !cluster.running), timeoutMs);
  return wasReady;
}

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
});

/** A node with the default transport and no list of nodes, which therefore cannot find another. */
function loneNode(site, dataDir, options = {}) {
  const log = [], warn = (message, fields) => log.push(`${message} ${JSON.stringify(fields)}`);
  const logger = { debug() {}, info() {}, warn, error: warn };
  const cluster = createCluster({ ...site.options, dataDir, clock: site.clock.view(), logger, ...options });
  const started = cluster.start().then(() => "started", ({ message }) => message);
  return { cluster, log, started };
}

describe("a folder has one cluster", () => {
  test.each([["no nodeId", {}], ["the same nodeId", { nodeId: "Main" }]])(
    "a successor with %s waits unready for the running node, and then has its data",
    async (_, options) => {
      await using site = new Site();
      const folder = site.newFolder(), old = loneNode(site, folder, options);
      await site.until("the first node is ready", () => old.cluster.ready);
      await site.publish(old, "one");
      const next = loneNode(site, folder, options);
      await site.clock.advance(10_000);
      await site.publish(old, "two");
      expect([next.cluster.ready, next.cluster.node.lifecycle.acceptsClients]).toEqual([false, false]);
      await site.settle(old.cluster.shutdown());
      expect(await site.settle(next.started)).toBe("started");
      await site.until("the successor is ready", () => next.cluster.ready);
      expect(await site.history(next)).toEqual(["one", "two"]);
      expect(readdirSync(folder).filter((name) => name.endsWith(".db")).length).toBe(1);
      await site.settle(next.cluster.shutdown());
    },
  );

  test("of three workers that start together on a new folder, two fail after 30 s and name the remedy", async () => {
    await using site = new Site();
    const folder = site.newFolder(), workers = [1, 2, 3].map(() => loneNode(site, folder));
    const ends = await site.settle(Promise.all(workers.map(({ started }) => started)));
    expect(ends.toSorted()).toEqual([
      expect.stringMatching(/another process.*engine.*nodes/),
      expect.stringMatching(/another process.*engine.*nodes/),
      "started",
    ]);
    expect(Math.round(site.clock.now() / 1_000)).toBe(30);
    await site.settle(Promise.all(workers.map(({ cluster }) => cluster.shutdown())));
  });

  test("a node that is shut down while it waits stops waiting", async () => {
    await using site = new Site();
    const folder = site.newFolder(), [first, second] = [1, 2].map(() => loneNode(site, folder));
    await site.clock.advance(1_000);
    await site.settle(second.cluster.shutdown());
    expect(await site.settle(second.started, 1_000)).toMatch(/cannot open the dataDir/);
    await site.settle(first.cluster.shutdown());
  });

  test("a node that does not find the running one begins no store, and fails", async () => {
    await using site = new Site();
    const [old] = await site.form(site.machine("old", site.newFolder()));
    await site.publish(old, "one");
    site.hub.partition([["old"]], { cut: true });
    const stray = await site.machine(undefined, old.folder).start();
    stray.cluster.on("fatal", () => {});
    expect(await codeOf(site.publish(stray, "stray"))).not.toBe("resolved");
    expect(await isReadyBeforeItFails(site, stray)).toBe(false);
    expect(stray.complaints.join()).toMatch(/must stop.*another node runs.*engine.*nodes/);
    await stray.kill();
    await old.kill();
    expect(await site.history(...await site.start(site.machine(undefined, old.folder)))).toEqual(["one"]);
  });

  test("a node with a new nodeId fails beside the data of the old one, and names them", async () => {
    await using site = new Site();
    const [old] = await site.form(site.machine("old", site.newFolder()));
    await site.stop(old);
    const fresh = await site.machine("new", old.folder).start();
    fresh.cluster.on("fatal", () => {});
    expect(await isReadyBeforeItFails(site, fresh, 5_000)).toBe(false);
    expect(fresh.complaints.join()).toMatch(/must stop.*raft-old\.db.*without an id/);
  });

  test("nodes begin anew in a folder whose files were deleted, although its index has stayed", async () => {
    await using site = new Site();
    const [old] = await site.form(site.machine("old", site.newFolder()));
    await site.stop(old);
    for (const name of readdirSync(old.folder)) if (name.startsWith("raft-")) rmSync(join(old.folder, name));
    site.options.bootstrapExpect = 2;
    const [a] = await site.start(site.machine("a", old.folder), site.machine("b", old.folder));
    await site.publish(a, "one");
    expect(await site.history(a)).toEqual(["one"]);
  });

  test("a node names the file that an earlier release has left behind, whose id brings its data back", async () => {
    await using site = new Site();
    const nodes = [];
    for (const name of ["left", "main"]) {
      const [node] = await site.start(site.machine(name, site.newFolder()));
      await site.publish(node, name);
      await site.stop(node);
      nodes.push(node);
    }
    const [left, { folder }] = nodes;
    cpSync(join(left.folder, "raft-left.db"), join(folder, "raft-left.db"));
    const [main] = await site.start(site.machine(undefined, folder));
    expect([await site.history(main), main.complaints]).toEqual([
      ["main"],
      [expect.stringMatching(/another cluster.*to get them back.*raft-left\.db.*"id":"left"/)],
    ]);
    await site.stop(main);
    expect(await site.history(...await site.start(site.machine("left", folder)))).toEqual(["left"]);
  });
});
