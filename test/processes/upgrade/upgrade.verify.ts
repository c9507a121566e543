/** Replaces the nodes of the last release one by one with today's, while SDKs of both releases use it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { report } from "../../support/measure.ts";
import { startRedis } from "../../support/redis.ts";
import { LAST_RELEASE, releaseFolder } from "../../support/release.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

let released;

beforeAll(() => void (released = releaseFolder(LAST_RELEASE)), 60_000);
afterAll(removeFolders);

/** Connects a client that records what it gets, and publishes and counts until `traffic.ends`. */
async function startClient(release, id, url, traffic) {
  const { connect } = await import(`${release}/src/client/mod.ts`);
  const client = await connect(`${url}/ws?id=${id}`), room = client.channel("room");
  const seen = { id, client, room, texts: 0, streamBytes: 0, latest: new Map(), published: 0 };
  client.on("message", () => seen.texts++);
  client.on("stream", async (stream) => seen.streamBytes += (await stream.bytes()).byteLength);
  client.on("close", ({ code }) => traffic.ends || traffic.faults.push(`${id} has ended with ${code}`));
  room.on("message", (text, { connectionId: from }) => {
    const number = Number(text), before = seen.latest.get(from);
    if (number <= before) traffic.faults.push(`${id} got ${number} of ${from} after ${before}`);
    traffic.missed += number - (before ?? number - 1) - 1;
    traffic.received++;
    seen.latest.set(from, number);
  });
  await room.subscribe();
  const repeat = async (pauseMs, act) => {
    for (; !traffic.ends; await sleep(pauseMs)) await act().catch(() => traffic.failedCalls++);
  };
  traffic.loops.push(
    repeat(20, () => room.publish(`${++seen.published}`)),
    repeat(100, async () => traffic.counts.push(Number(await client.request("count")))),
  );
  return seen;
}

/** Checks that every client reaches every other one by publication, message and stream, and sees it as a member. */
async function expectWhole(clients) {
  const published = clients.map(({ id, published }) => [id, published]);
  const hasAll = ({ latest }) => published.every(([id, number]) => latest.get(id) > number);
  await until("every client gets the publications of all", () => clients.every(hasAll));
  for (const to of clients) {
    const { texts, streamBytes } = to;
    for (const { client } of clients) {
      expect([await client.request(`text ${to.id}`), await client.request(`stream ${to.id}`)]).toEqual([
        "true",
        "true",
      ]);
    }
    await until("all has arrived", () => to.texts === texts + 6 && to.streamBytes > streamBytes);
    expect((await to.room.members()).map(({ connectionId }) => connectionId).sort()).toEqual(
      clients.map(({ id }) => id).sort(),
    );
  }
}

test.each([["WebSockets", "disk"], ["WebSockets", "memory"], ["Redis", "disk"]])(
  "a cluster over %s, with its state on %s, is upgraded one node at a time",
  async (transport, storage) => {
    await using stack = new AsyncDisposableStack();
    const dataDir = storage === "disk" ? emptyFolder() : undefined;
    const ports = [await freePort(), await freePort(), await freePort()];
    const urls = ports.map((port) => `ws://127.0.0.1:${port}`), runs = [];
    const meeting = transport === "Redis"
      ? {
        transportType: "redis",
        redisConnectionString: `${stack.use(await startRedis()).url}/1`,
        bootstrapExpect: 3,
      }
      : { nodes: urls };
    const start = async (release, at) => {
      const place = release === ROOT ? { dataDir, allowInMemory: true } : { dataDir };
      const OPTIONS = JSON.stringify({ nodeId: RUNTIMES[at], port: ports[at], ...place, ...meeting });
      const command = commandFor(RUNTIMES[at], `${ROOT}/test/processes/upgrade/node.ts`);
      const node = stack.use(startChild(...command, { env: { RELEASE: release, OPTIONS } }));
      runs.push(node);
      await node.waitFor(/^ready$/m, 60_000);
      return node;
    };
    const nodes = await Promise.all(ports.map((_, at) => start(released, at)));
    const traffic = {
      ends: false,
      loops: [],
      faults: [],
      counts: [],
      received: 0,
      missed: 0,
      failedCalls: 0,
    };
    const clients = [];
    stack.defer(() => {
      traffic.ends = true;
      for (const { client } of clients) client.close();
    });
    for (const [at, url] of urls.entries()) {
      clients.push(await startClient(released, `old-${at}`, url, traffic));
      clients.push(await startClient(ROOT, `new-${at}`, url, traffic));
    }
    await expectWhole(clients);
    for (const [at, node] of nodes.entries()) {
      node.signal("SIGTERM");
      expect((await node.ended()).code).toBe(0);
      await start(ROOT, at);
      // Gives the new node clients of both releases.
      for (const [release, id] of [[released, "old"], [ROOT, "new"]]) {
        const { connect } = await import(`${release}/src/client/mod.ts`);
        const visitor = await connect(`${urls[at]}/ws?id=visitor-${id}`);
        traffic.counts.push(Number(await visitor.request("count")));
        for (const { id } of clients) expect(await visitor.request(`stream ${id}`)).toBe("true");
        visitor.close();
      }
      await expectWhole(clients);
    }
    // Once all nodes are new, a restart disconnects no SDK of either release.
    const disconnected = [];
    for (const { id, client } of clients) client.on("disconnect", () => disconnected.push(id));
    for (const [at, node] of runs.slice(-3).entries()) {
      node.signal("SIGTERM");
      expect((await node.ended()).code).toBe(0);
      await start(ROOT, at);
    }
    await expectWhole(clients);
    expect(disconnected).toEqual([]);
    traffic.ends = true;
    await Promise.all(traffic.loops);
    const { faults, counts, received, missed, failedCalls } = traffic;
    expect(faults).toEqual([]);
    // A lost write would make two requests return the same count.
    expect(new Set(counts).size).toBe(counts.length);
    expect(Number(await clients[0].client.request("count"))).toBeGreaterThan(Math.max(...counts));
    expect(runs.flatMap(({ output }) => output.match(/^down \S+ (?!left|stopping).*/gm) ?? [])).toEqual([]);
    report(`upgrade over ${transport} on ${storage}`, {
      writes: counts.length,
      received,
      missed,
      failedCalls,
    });
  },
  170_000,
);
