/** Many actors on three processes, one on each runtime. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { report } from "../../support/measure.ts";
import { startRedis } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const COUNT = Number(process.env.ACTORS_COUNT ?? 20_000), WAIT_MS = 120_000;

test.each(["embedded", "engine"])(
  "a crowd of actors is created, handed over, and recovered after a kill, in the store %s",
  async (store) => {
    await using held = new AsyncDisposableStack();
    const redis = store === "engine" ? held.use(await startRedis()) : undefined,
      folder = emptyFolder(),
      nodes = [],
      seconds = {};
    for (const runtime of RUNTIMES) nodes.push({ runtime, port: await freePort() });
    const get = async ({ port }, path) => await (await fetch(`http://127.0.0.1:${port}${path}`)).json();
    const start = async (node) => {
      const { runtime, port } = node, peers = nodes.map(({ port }) => `ws://127.0.0.1:${port}`);
      const where = redis ? { engine: redis.url } : { nodes: peers, dataDir: join(folder, runtime) };
      node.child = held.use(
        startChild(
          ...commandFor(runtime, `${ROOT}/test/addons/actors/crowd_node.ts`, [
            JSON.stringify({ port, ...where }),
          ]),
        ),
      );
      await node.child.waitFor(/started/, WAIT_MS);
    };
    const met = () =>
      until(
        "the nodes to meet",
        async () =>
          (await Promise.all(nodes.map((node) => get(node, "/view")))).every(({ isReady, up }) =>
            isReady && up === 3
          ),
        WAIT_MS,
      );
    const stop = ({ child }, signal) => (child.signal(signal), child.ended(WAIT_MS));
    const timed = async (name, work) => {
      const since = performance.now();
      await work();
      seconds[name] = Math.round((performance.now() - since) / 100) / 10;
    };
    const expectCounts = async (node, add, count) =>
      expect(await get(node, `/count?from=0&to=${COUNT}&add=${add}`)).toEqual({ [count]: COUNT });
    const untilEachRunsOnce = () =>
      until("each actor to run on one node", async () => {
        const views = await Promise.all(nodes.map((node) => get(node, "/view")));
        return views.reduce((sum, { running }) => sum + running, 0) === COUNT;
      }, WAIT_MS);
    const [a, b, c] = nodes;
    await Promise.all(nodes.map(start));
    await met();

    await timed("create", () => expectCounts(a, 1, 1));
    await timed("ask from another node", () => expectCounts(b, 1, 2));
    await untilEachRunsOnce();
    await timed("stop", () => stop(a, "SIGTERM"));
    await timed("load", () => expectCounts(b, 1, 3));
    await start(a);
    await met();
    // The actors spread to the node that has returned, and then write nothing.
    await until("the actors to rest", async () => {
      const offsets = await get(c, "/offsets");
      await sleep(3_000);
      return `${await get(c, "/offsets")}` === `${offsets}`;
    }, WAIT_MS);
    await untilEachRunsOnce();
    expect((await get(b, "/view")).running).toBeGreaterThan(COUNT / 5);
    await timed("recover", async () => {
      await stop(b, "SIGKILL");
      await expectCounts(c, 1, 4);
    });
    await expectCounts(a, 0, 4);
    report(`${COUNT} actors, ${store}`, { seconds });
  },
  900_000,
);
