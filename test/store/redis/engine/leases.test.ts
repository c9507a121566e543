/** Many holders of one lease in a real Redis. test/raft/node/leases.test.ts has the embedded store. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { systemClock } from "../../../../src/lib/clock.ts";
import { randomBelow, seededRandom } from "../../../../src/lib/random.ts";
import { LeaseWorkers } from "../../../raft/lease_workers.ts";
import { firstSeed } from "../../../support/measure.ts";
import { someRedis, withoutBrokers } from "../../../support/redis.ts";
import { scale } from "../../../support/scale.ts";
import { TcpProxy } from "../../../support/tcp_proxy.ts";
import { until } from "../../../support/until.ts";
import { Site } from "./site.ts";

const TTL_MS = 400;

describe.skipIf(withoutBrokers)("many holders of one lease in Redis", () => {
  test.each([1, 3])("never work at once untold on %i nodes, among cuts and crashes", async (count) => {
    await using held = new AsyncDisposableStack();
    const { url } = held.use(await someRedis());
    const random = seededRandom(firstSeed(1) + count), workers = new LeaseWorkers(random, TTL_MS);
    const proxies = [];
    while (proxies.length < count) proxies.push(held.use(await TcpProxy.start(Number(new URL(url).port))));
    const site = held.use(new Site(url)), nodes = [];
    const start = async (index) => {
      nodes[index] = await site.start({ engine: `redis://127.0.0.1:${proxies[index].port}` });
      for (let worker = 0; worker < 4; worker++) void workers.work(nodes[index], systemClock);
    };
    const harm = (index, fault) => {
      const { connections } = proxies[index];
      for (let each = 0; each < connections; each++) {
        proxies[index].apply(fault, each / connections, 2 * TTL_MS);
      }
    };
    await Promise.all(proxies.map((_, index) => start(index)));
    const steps = [
      (index) => harm(index, "stall"),
      (index) => harm(index, "one-way"),
      (index) => harm(index, "reset"),
      async (index) => {
        harm(index, "reset");
        await nodes[index].shutdown({ force: true });
        await start(index);
      },
    ];
    for (let step = 0; step < scale(4, 200); step++) {
      const { begun } = workers.counts;
      await until("further jobs", () => workers.counts.begun > begun + 1);
      await steps[step % steps.length](randomBelow(random, count));
      await sleep(TTL_MS);
    }
    await until("jobs of both kinds", () => workers.counts.finished >= 10 && workers.counts.told > 0);
    expect(workers.faults).toEqual([]);
  }, scale(60_000, 900_000));
});
