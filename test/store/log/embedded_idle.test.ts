/** The embedded store does its chores on time, although Raft slows down in an idle cluster. */
import { expect, test } from "bun:test";
import { SimStores } from "../../support/sim_stores.ts";
import { append, read, TEXT } from "./store_suite.ts";

const WAIT_MS = 20_300;

test.each([
  ["holdMs", { holdMs: WAIT_MS }],
  ["idleMs", { settings: { ...TEXT, idleMs: WAIT_MS } }],
])("in an idle cluster, a watcher hears at once that a log has failed after its %s", async (_, more) => {
  await using sim = await SimStores.start("abc");
  const { store } = sim.nodes.a.node.logs;
  await sim.settle(append(store, "answer", ["a"], more));
  let changes = 0;
  store.watch("answer", () => changes++);
  await sim.clock.advance(WAIT_MS - 200);
  const before = changes;
  await sim.clock.advance(500);
  expect(changes).toBeGreaterThan(before);
  expect((await sim.settle(read(store, "answer"))).info.state).toBe("failed");
});

test("a log outlasts its ttlMs while a live reader waits, and expires when that has gone", async () => {
  await using sim = await SimStores.start("abc");
  const log = sim.nodes.a.log("quiet"), leaving = new AbortController();
  await sim.settle(log.create({ ttlMs: 5_000 }));
  const reading = Array.fromAsync(sim.nodes.b.log("quiet").read({ signal: leaving.signal })).catch((
    { code },
  ) => code);
  await sim.clock.advance(WAIT_MS);
  expect((await sim.settle(log.info()))?.state).toBe("open");
  leaving.abort();
  expect(await sim.settle(reading)).toBe("aborted");
  await sim.clock.advance(6_000);
  expect(await sim.settle(log.info())).toBeUndefined();
});
