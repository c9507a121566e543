import { expect, test } from "bun:test";
import { createCluster, serve } from "../../../mod.ts";
import { until } from "../../support/until.ts";

test.each([10_000, 300_000])(
  "a loop of `await publish()` with messages of %d bytes lets a client read before the loop ends",
  async (bytes) => {
    const cluster = createCluster({ nodeId: "a", dev: true, raft: false });
    const listener = await serve(cluster, { port: 0 });
    await cluster.start();
    const room = cluster.channel("room");
    const client = new WebSocket(`ws://127.0.0.1:${listener.port}/ws?channel=room`);
    let hasRead = false;
    client.onmessage = () => void (hasRead = true);
    try {
      await until("the client is open", () => client.readyState === WebSocket.OPEN);
      await until("the client has subscribed", async () => (await room.members()).length === 1);
      while (!hasRead) expect((await room.publish("x".repeat(bytes))).connections).toBe(1);
    } finally {
      client.close();
      await cluster.shutdown({ force: true });
      await listener.close();
    }
  },
);
