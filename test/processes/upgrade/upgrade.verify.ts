/** Replaces the nodes of a released cluster one by one with today's, while SDKs of both releases use it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { emptyFolder, shareNodeModules } from "../../support/getting.ts";
import { report } from "../../support/measure.ts";
import { startRedis } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const RELEASE = "411be956";
let released;

beforeAll(() => {
  released = emptyFolder();
  const archive = execFileSync("git", ["archive", RELEASE], { cwd: ROOT, maxBuffer: 2 ** 28 });
  execFileSync("tar", ["-x", "-C", released.path], { input: archive });
  shareNodeModules(released);
});
afterAll(() => released?.[Symbol.asyncDispose]());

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
  await until("every client gets the publications of all", () => clients.every(hasAll), 20_000);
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
    const dataDir = storage === "disk" ? stack.use(emptyFolder()).path : undefined;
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
    const nodes = await Promise.all(ports.map((_, at) => start(released.path, at)));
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
      clients.push(await startClient(released.path, `old-${at}`, url, traffic));
      clients.push(await startClient(ROOT, `new-${at}`, url, traffic));
    }
    await expectWhole(clients);
    for (const [at, node] of nodes.entries()) {
      node.signal("SIGTERM");
      expect((await node.ended()).code).toBe(0);
      await start(ROOT, at);
      // Gives the new node clients of both releases.
      for (const [release, id] of [[released.path, "old"], [ROOT, "new"]]) {
        const { connect } = await import(`${release}/src/client/mod.ts`);
        const visitor = await connect(`${urls[at]}/ws?id=visitor-${id}`);
        traffic.counts.push(Number(await visitor.request("count")));
        for (const { id } of clients) expect(await visitor.request(`stream ${id}`)).toBe("true");
        visitor.close();
      }
      await expectWhole(clients);
    }
    // Once all nodes are new, a restart disconnects only the old SDKs.
    const disconnected = [];
    for (const { id, client } of clients) client.on("disconnect", () => disconnected.push(id));
    for (const [at, node] of runs.slice(-3).entries()) {
      node.signal("SIGTERM");
      expect((await node.ended()).code).toBe(0);
      await start(ROOT, at);
    }
    await expectWhole(clients);
    expect([...new Set(disconnected)].sort()).toEqual(["old-0", "old-1", "old-2"]);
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

test.each([["the nodes"], ["Redis"]])(
  "logs and history in %s begin to work in the course of an upgrade",
  async (store) => {
    await using stack = new AsyncDisposableStack();
    const dataDir = stack.use(emptyFolder()).path,
      ports = [await freePort(), await freePort(), await freePort()];
    const urls = ports.map((port) => `ws://127.0.0.1:${port}`), nodes = [];
    const logs = store === "Redis" ? { store: stack.use(await startRedis()).url } : {};
    const replace = async (release, at) => {
      nodes[at]?.signal("SIGTERM");
      await nodes[at]?.ended();
      const more = release === ROOT
        ? { logs, channels: { room: { presence: true }, kept: { history: { entries: 9 } } } }
        : {};
      const OPTIONS = JSON.stringify({
        nodeId: RUNTIMES[at],
        port: ports[at],
        dataDir,
        nodes: urls,
        ...more,
      });
      const command = commandFor(RUNTIMES[at], `${ROOT}/test/processes/upgrade/node.ts`);
      nodes[at] = stack.use(startChild(...command, { env: { RELEASE: release, OPTIONS } }));
      await nodes[at].waitFor(/^ready$/m, 60_000);
    };
    let visitors = 0;
    const visit = async (release, at) => {
      const { connect } = await import(`${release}/src/client/mod.ts`);
      const client = stack.use(await connect(`${urls[at]}/ws?id=${++visitors}&channel=kept`)), got = [];
      client.channel("kept").on("message", (text) => got.push(text));
      await client.channel("kept").subscribe();
      return { client, got };
    };
    const expectChat = async () => {
      const all = await Promise.all([0, 1, 2].flatMap((at) => [visit(released.path, at), visit(ROOT, at)]));
      for (const [at, { client }] of all.entries()) await client.channel("kept").publish(`${at}`);
      await until("all messages", () => all.every(({ got }) => got.length >= all.length));
      expect(all.map(({ got }) => got.toSorted().join(""))).toEqual(Array(6).fill("012345"));
      for (const { client } of all) client.close();
    };
    await Promise.all([0, 1, 2].map((at) => replace(released.path, at)));
    for (const at of [0, 1]) await replace(ROOT, at);
    const { client } = await visit(ROOT, 0);
    expect(await client.request("append x")).toMatch(
      store === "Redis" ? /^done$/ : /^unsupported: .*: node\. Upgrade/,
    );
    await client.channel("room").publish("channels without history work");
    if (store === "Redis") await expectChat();
    // Until the first write, a node can go back.
    for (const release of [ROOT, released.path, ROOT]) await replace(release, 2);
    expect(await client.request("append x")).toBe("done");
    await expectChat();
  },
  170_000,
);
