import { expect, test } from "bun:test";
import type { Cluster } from "../../../mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

const SENDS: Record<string, (cluster: Cluster) => Promise<unknown>> = {
  "routeText() to a local client": (cluster) => cluster.routeText("alice", "hi"),
  "routeText() to a client that has left": (cluster) => cluster.routeText("bob", "hi"),
  "routeTexts() to an empty list": (cluster) => cluster.routeTexts([], "hi"),
  "routeStream() to a local client": (cluster) => cluster.routeStream("alice", "hi"),
  "routeStream() to a client that has left": (cluster) => cluster.routeStream("bob", "hi"),
  "publish() in an empty channel": (cluster) => cluster.channel("room").publish("hi"),
  "add() of a local client": (cluster) => cluster.channel("room").add("alice"),
  "add() of a client that has left": (cluster) => cluster.channel("room").add("bob").catch(() => {}),
  "remove() of a local client": (cluster) => cluster.channel("room").remove("alice"),
  "closeConnection() of a local client": (cluster) => cluster.closeConnection("alice"),
  "closeConnection() of a client that has left": (cluster) => cluster.closeConnection("bob"),
  "user().close() without peers": (cluster) => cluster.user("bob").close(),
};

/**
 * Starts a node, connects the client "alice", and calls `use`. To simulate slow work, the node's clock jumps ahead
 * by 100 ms whenever `steps()` increases by one.
 */
async function withSlowSteps(steps: () => number, use: (cluster: Cluster) => Promise<void>): Promise<void> {
  const clock = { ...systemClock, now: () => systemClock.now() + steps() * 100 };
  await using node = await serveNode({ nodeId: "a", dev: true, raft: false, clock }, {
    authenticate: () => ({ connectionId: "alice" }),
  });
  const { cluster } = node;
  const client = new WebSocket(`${node.url}/ws`);
  try {
    await until("alice has connected", () => cluster.getConnectionNodeId("alice") === "a");
    await use(cluster);
  } finally {
    client.close();
  }
}

for (const [name, send] of Object.entries(SENDS)) {
  test(`two loops of await ${name} let the node's timers fire, even if each call is slow`, async () => {
    let calls = 0;
    await withSlowSteps(() => calls, async (cluster) => {
      let hasFired = false;
      setTimeout(() => hasFired = true);
      const loop = async (): Promise<void> => {
        while (!hasFired && calls++ < 10) await send(cluster);
      };
      await Promise.all([loop(), loop()]);
      expect(hasFired).toBe(true);
    });
  });
}

for (const bytes of [1, 1_024]) {
  test(`a slow synchronous source of ${bytes}-byte pieces lets the node's timers fire`, async () => {
    let pieces = 0;
    function* source(): Iterable<Uint8Array> {
      let hasFired = false;
      setTimeout(() => hasFired = true);
      for (; !hasFired && pieces < 20; pieces++) yield new Uint8Array(bytes);
    }
    await withSlowSteps(() => pieces, async (cluster) => {
      expect(await cluster.routeStream("alice", source(), { delivery: "chunks", chunkSize: 1_024 })).toBe(
        true,
      );
      expect(pieces).toBeLessThan(20);
    });
  });
}
