/** Consumers and `messageId` while a cluster of release 0.3 is upgraded, on both stores. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { removeFolders } from "../raft/storage/folders.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { startRedis } from "../support/redis.ts";
import { importRelease } from "../support/release.ts";
import { until } from "../support/until.ts";
import { Backend } from "./sites.ts";

let release;
beforeAll(async () => void (release = await importRelease("d91c66d4")), 60_000);
afterAll(removeFolders);

test.each(["embedded", "Redis"])(
  "a consumer waits until the last node of 0.3 has gone (%s)",
  async (store) => {
    await using redis = await startRedis();
    const logs = store === "Redis" ? { store: redis.url } : {};
    await using all = await LogNodes.start(
      2,
      { logs, channels: { room: { history: { entries: 9 } } } },
      {},
      release,
    );
    const older = all.clusters, backend = new Backend(), ready = [];
    for (const nodeId of ["c", "d"]) {
      const { cluster } = await all.add(nodeId);
      ready.push(cluster.consume("archive", { events: ["message", "online"] }, backend.handler).ready);
      await until("the node is ready", () => cluster.ready);
    }
    const newer = all.nodes.at(-1), room = newer.cluster.channel("room");
    const ann = await all.client(newer);
    await until(
      "the warning",
      () => /"archive" is not registered yet: all nodes must/.test(newer.cluster.warnings),
    );
    await Promise.all([older[0].channel("room").publish("old"), room.publish("new")]);
    expect((await failureOf(room.publish("once", { messageId: "1" }))).code).toBe("unsupported");
    for (const cluster of older) {
      await cluster.shutdown();
    }
    await Promise.all(ready);
    await until("ann is online", () => backend.events.length === 1);
    await ann.channel("room").publish("heard");
    for (const { cluster } of all.nodes.slice(2)) {
      await cluster.channel("room").publish("once", {
        messageId: "1",
      });
    }
    await until("the messages", () => backend.events.length >= 3);
    expect(backend.lines).toEqual(["online ann", "message room ann heard", "message room once"]);
    expect((await room.history()).length).toBe(4);
  },
  90_000,
);
