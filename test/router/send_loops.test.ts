import { expect, test } from "bun:test";
import { type Cluster, createCluster, serve } from "../../mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { until } from "../support/until.ts";

const SENDS: Record<string, (cluster: Cluster) => Promise<unknown>> = {
  "routeText() to a local client": (cluster) => cluster.routeText("alice", "hi"),
  "routeText() to a client that has left": (cluster) => cluster.routeText("bob", "hi"),
  "routeTexts() to an empty list": (cluster) => cluster.routeTexts([], "hi"),
  "routeStream() to a local client": (cluster) => cluster.routeStream("alice", "hi"),
  "publish() in an empty channel": (cluster) => cluster.channel("room").publish("hi"),
};

for (const [name, send] of Object.entries(SENDS)) {
  test(`two loops of await ${name} let the node's timers fire, even if each call is slow`, async () => {
    let calls = 0;
    // Each call seems to take at least 100 ms, however fast the machine is.
    const clock = { ...systemClock, now: () => systemClock.now() + calls * 100 };
    const cluster = createCluster({ nodeId: "a", dev: true, raft: false, clock });
    const listener = await serve(cluster, { port: 0, authenticate: () => ({ connectionId: "alice" }) });
    await cluster.start();
    const client = new WebSocket(`ws://127.0.0.1:${listener.port}/ws`);
    try {
      await until("alice has connected", () => cluster.getConnectionNodeId("alice") === "a");
      let hasFired = false;
      setTimeout(() => hasFired = true);
      const loop = async (): Promise<void> => {
        while (!hasFired && calls++ < 10) await send(cluster);
      };
      await Promise.all([loop(), loop()]);
      expect(hasFired).toBe(true);
    } finally {
      client.close();
      await cluster.shutdown({ force: true });
      await listener.close();
    }
  });
}
