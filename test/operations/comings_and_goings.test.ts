import { describe, expect, test } from "bun:test";
import { longTest } from "../support/long_test.ts";
import { Site } from "./site.ts";

const warningsOf = ({ cluster }) => cluster.warnings.join();

describe("nodes with disks", () => {
  test("that stopped one by one wait for the last, name it, and are ready meanwhile", async () => {
    await using site = new Site();
    const [a, b, c] = await site.formWithDisks("a", "b", "c");
    for (const node of [a, b, c]) {
      await site.publish(c, node.nodeId);
      await site.stop(node);
    }
    await site.start(a);
    await site.start(b);
    await site.until("both name c", () => [a, b].every((node) => /waits for c\b/.test(warningsOf(node))));
    expect([a.cluster.ready, b.cluster.ready]).toEqual([true, true]);
    await site.form(c);
    expect(await site.history(a)).toEqual(["a", "b", "c"]);
  });

  test("recover if the one that stopped last is gone for good", async () => {
    await using site = new Site();
    const [a, b, c] = await site.formWithDisks("a", "b", "c");
    await site.stop(a);
    await site.publish(c, "one");
    for (const node of [b, c]) await site.stop(node);
    await site.start(a, b);
    expect((await site.settle(a.cluster.recover())).recovered).toBe(true);
    expect(await site.history(a)).toEqual(["one"]);
  });

  test("that stopped together go on with any majority", async () => {
    await using site = new Site();
    const all = await site.formWithDisks("a", "b", "c");
    for (const absent of all) {
      await site.stop(...all);
      const [first] = await site.start(...all.filter((node) => node !== absent));
      await site.publish(first, absent.nodeId);
      await site.form(absent);
    }
    expect(await site.history(all[0])).toEqual(["a", "b", "c"]);
  });

  longTest("are forgotten when many have been replaced, and join anew if they return", async () => {
    await using site = new Site();
    site.options.voterReplaceAfterMs = 1_000;
    const [keeper] = await site.formWithDisks("keeper");
    await site.publish(keeper, "one");
    for (let round = 0; round < 68; round++) {
      await site.stop(...await site.start(site.machine(`n${round}`, site.newFolder())));
    }
    await site.until("64 are left", () => keeper.cluster.view().raft.members.length === 65);
    expect(await site.history(...await site.form(site.machines[1]))).toEqual(["one"]);
  }, 60_000);
});

describe("while a new node copies the logs over a slow network", () => {
  async function copying(site) {
    const [old] = await site.form(site.machine("old"));
    for (let count = 0; count < 20; count++) await site.publish(old, "x".repeat(100_000));
    site.hub.setFaults({ latencyMs: 2, bytesPerSecond: 200_000 });
    return [old, await site.machine("new").start()];
  }

  test("it is not ready", async () => {
    await using site = new Site();
    const [old, fresh] = await copying(site);
    await site.until("the new node is ready", () => fresh.cluster.ready);
    await old.kill();
    await site.settle(fresh.cluster.recover());
    expect(await site.history(fresh)).toHaveLength(20);
  });

  test("a leaving node serves it", async () => {
    await using site = new Site();
    const [old, fresh] = await copying(site);
    await site.clock.advance(1_000);
    const stopped = old.stop();
    await site.clock.advance(500);
    await site.publish(fresh, "meanwhile");
    expect(fresh.cluster.ready).toBe(false);
    await site.settle(stopped);
    expect(await site.history(fresh)).toHaveLength(21);
  });
});

test("two voters warn once they have data, until a third one votes", async () => {
  await using site = new Site();
  const [a] = await site.formWithDisks("a", "b");
  await site.clock.advance(10_000);
  expect(warningsOf(a)).toBe("");
  await site.publish(a, "one");
  await site.until("a warning", () => /two nodes.*witness/.test(warningsOf(a)), 10_000);
  const [c] = await site.formWithDisks("c");
  await site.stop(c);
  await site.clock.advance(20_000);
  expect(warningsOf(a)).toBe("");
  await site.until("a warning after scaling in", () => /two nodes/.test(warningsOf(a)), 60_000);
});

test("after a restart, a listener gets a burst that is longer than the history", async () => {
  await using site = new Site();
  site.options.channels = { room: { history: { entries: 2 } } };
  const [node] = await site.formWithDisks("a");
  for (let round = 0; round < 4; round++) {
    const room = node.cluster.channel("room"), got = [], burst = ["1", "2", "3", "4", "5"];
    room.on("message", (text) => got.push(text));
    await site.clock.advance(500);
    await site.settle(Promise.all(burst.map((text) => room.publish(text))));
    await site.stop(node);
    expect(got).toEqual(burst);
    await site.form(node);
  }
});

test("a shared state above 80% of its size warns, until keys are deleted", async () => {
  await using site = new Site();
  const [node] = await site.form(site.machine("a")), { state } = node.cluster;
  for (let key = 0; key < 13; key++) await site.settle(state.set(`k${key}`, new Uint8Array(1_048_576)));
  await site.until("a warning", () => /80%.*delete keys/.test(warningsOf(node)));
  await site.settle(state.delete("k0"));
  await site.until("the warning ends", () => warningsOf(node) === "");
});
