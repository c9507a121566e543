/** Kills the master again and again while nodes publish. Its replica lags, as one in another zone does. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Site } from "../../engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { report } from "../../support/measure.ts";
import { askRedis, withoutBrokers } from "../../support/redis.ts";
import { startRedisAddress } from "../../support/redis_address.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { FAILOVER_MS_MAX } from "./failover.ts";
import { isWaiting, replicate, startServer } from "./replicated.ts";

const KILLS = scale(1, 20);
const LAG_MS = 100;
const ROOMS = ["room:0", "room:1", "room:2", "room:3"];
const ACKNOWLEDGED_BEFORE_KILL = 40;

/** Each writer repeats a message with the same `messageId` until it is acknowledged. */
async function killMasters(redisReplicas: number) {
  await using held = new AsyncDisposableStack();
  let master = await startServer(held), replica = await startServer(held);
  const address = held.use(await startRedisAddress(master.url)),
    lagging = held.use(await startRedisAddress(master.url));
  await replicate(replica, master, lagging);
  const channels = { "room:*": { history: { entries: 10_000 } } };
  const nodes = await held.use(new Site(address.url, { redisReplicas, channels })).ready(2);
  const acknowledged: string[] = [];
  let isOver = false, retries = 0;
  held.defer(() => void (isOver = true));
  const writers = nodes.flatMap((node, at) =>
    ROOMS.map(async (room) => {
      for (let count = 0; !isOver; await sleep(20)) {
        const text = `${room} ${at} ${count}`;
        if (await codeOf(node.channel(room).publish(text, { messageId: text })) !== "resolved") retries++;
        else {
          acknowledged.push(text);
          count++;
        }
      }
    })
  );
  const untilMore = (goal = acknowledged.length + ACKNOWLEDGED_BEFORE_KILL) =>
    until("acknowledged messages", () => acknowledged.length >= goal, FAILOVER_MS_MAX);

  for (let kill = 0; kill < KILLS; kill++) {
    lagging.delayMs = LAG_MS;
    await untilMore();
    // The kill finds writes that the replica lacks: either they were acknowledged, or they wait for it.
    lagging.isDropping = true;
    const goal = acknowledged.length + 2 * writers.length;
    await until(
      "writes that only the master has",
      async () => acknowledged.length >= goal || await isWaiting(master),
      FAILOVER_MS_MAX,
    );
    // Nobody may reach the master's next process, which is empty.
    address.target = lagging.target = replica.url;
    const restarted = master.server.restart();
    await askRedis(replica.url, "REPLICAOF", "NO", "ONE");
    Object.assign(lagging, { delayMs: 0, isDropping: false });
    await restarted;
    [master, replica] = [replica, master];
    await replicate(replica, master, lagging);
  }
  await untilMore();
  isOver = true;
  await Promise.all(writers);
  const histories = await Promise.all(ROOMS.map((room) => nodes[0].channel(room).history({ last: 10_000 })));
  const kept = histories.flat().map(({ data }) => data);
  const distinct = new Set(kept), lost = acknowledged.filter((text) => !distinct.has(text)).length;
  const figures = {
    kills: KILLS,
    acknowledged: acknowledged.length,
    retries,
    lost,
    twice: kept.length - distinct.size,
  };
  report(`kills of the master with redisReplicas ${redisReplicas}`, figures);
  return figures;
}

describe.skipIf(withoutBrokers)("kills of a master whose replica lags", () => {
  test("lose no acknowledged message with redisReplicas: 1, and keep none twice", async () => {
    expect(await killMasters(1)).toMatchObject({ lost: 0, twice: 0 });
  }, 5 * FAILOVER_MS_MAX);

  test("lose acknowledged messages without the option", async () => {
    expect((await killMasters(0)).lost).toBeGreaterThan(0);
  }, 5 * FAILOVER_MS_MAX);
});
