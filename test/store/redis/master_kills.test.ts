/** Kills the master again and again while nodes publish. Its replica lags, as one in another zone does. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Site } from "./engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { report } from "../../support/measure.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { FAILOVER_MS_MAX } from "./failover.ts";
import { startMortalMaster } from "./kills.ts";

const KILLS = scale(1, 20);
const ROOMS = ["room:0", "room:1", "room:2", "room:3"];

/** Each writer repeats a message with the same `messageId` until it is acknowledged. */
async function killMasters(redisReplicas: number | undefined) {
  await using held = new AsyncDisposableStack();
  const master = await startMortalMaster(held);
  const channels = { "room:*": { history: { entries: 10_000 } } };
  const nodes = await held.use(new Site(master.url, { redisReplicas, channels })).ready(2);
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
  const traffic = {
    waitingNodes: redisReplicas === 0 ? 0 : nodes.length,
    acknowledged: () => acknowledged.length,
  };
  for (let kill = 0; kill < KILLS; kill++) await master.kill(traffic);
  const goal = acknowledged.length + 2 * writers.length;
  await until("acknowledged messages", () => acknowledged.length >= goal, FAILOVER_MS_MAX);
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
  test("lose no acknowledged message by default, and keep none twice", async () => {
    expect(await killMasters(undefined)).toMatchObject({ lost: 0, twice: 0 });
  }, 5 * FAILOVER_MS_MAX);

  test("lose acknowledged messages with redisReplicas: 0", async () => {
    expect((await killMasters(0)).lost).toBeGreaterThan(0);
  }, 5 * FAILOVER_MS_MAX);
});
