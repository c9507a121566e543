/**
 * Nodes on three runtimes are killed, paused and restarted, one at a time, while clients publish and listen on all of
 * them. Each store takes ten minutes, or HISTORY_SECONDS.
 */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, silentLogger } from "../../../mod.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { bucketOf, bucketPrefix } from "../../../src/store/redis/calls/keys.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { startRedisCluster } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const RUN_MS = 1_000 * Number(process.env["HISTORY_SECONDS"] ?? 600);
const ROOMS = ["room:1", "room:2"];
const CLIENTS = 12;
/** Long enough for Raft to compact its log while a node is away. */
const FILLER = "x".repeat(2_000);

class Node {
  constructor(runtime, port, options) {
    Object.assign(this, { runtime, port, options });
  }

  async start() {
    const argument = JSON.stringify({ port: this.port, ...this.options });
    this.child = startChild(
      ...commandFor(this.runtime, join(ROOT, "test/processes/history/node.ts"), [argument]),
    );
    await this.child.waitFor(/^started$/m, 30_000);
  }

  async isWell() {
    const asked = fetch(`http://127.0.0.1:${this.port}/api/cluster`, {
      headers: { authorization: "Bearer token" },
    });
    const { nodes, raft } = await asked.then((response) => response.json(), () => ({}));
    const votes = this.options.raft === false ||
      (raft?.status === "on" && raft.members.filter((each) => each.votes).length === 3);
    return votes && nodes?.filter(({ status }) => status === "up").length === 3;
  }
}

async function listener(urls, number) {
  const client = await connect([...urls.slice(number % 3), ...urls], {
    heartbeatTimeoutMs: 4_000,
    logger: silentLogger,
  });
  const self = { client, rooms: {}, reconnectedAt: 0, recoveries: [] };
  client.on("reconnect", ({ moved }) => self.reconnectedAt = moved ? 0 : performance.now());
  for (const name of ROOMS) {
    const room = self.rooms[name] = { channel: client.channel(name), got: [], toldAt: [] };
    room.channel.on("message", (data, { offset }) => room.got.push({ id: data.split(" ")[0], offset }));
    await room.channel.subscribe();
    room.channel.on("subscribed", ({ recovered }) => {
      if (!recovered) room.toldAt.push(performance.now());
      if (self.reconnectedAt > 0) {
        self.recoveries.push([self.reconnectedAt, performance.now() - self.reconnectedAt]);
      }
    });
    room.channel.on("subscribed", () => name === ROOMS.at(-1) && setTimeout(() => self.reconnectedAt = 0));
  }
  return self;
}

async function run(store, redis) {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-history-")), random = seededRandom(firstSeed(1));
  const ports = await Promise.all(RUNTIMES.map(freePort)),
    urls = ports.map((port) => `ws://127.0.0.1:${port}`);
  const nodes = RUNTIMES.map((runtime, at) =>
    new Node(runtime, ports[at], {
      nodeId: runtime,
      nodes: urls,
      logs: { store },
      ...redis === undefined ? { dataDir: join(folder, runtime) } : { raft: false },
    })
  );
  const heal = () =>
    until(
      "the cluster to be whole",
      async () => !(await Promise.all(nodes.map((node) => node.isWell()))).includes(false),
      60_000,
    );
  const clients = [], acknowledged = [], refusals = {}, faults = {}, kills = [];
  let isOver = false, masterKilledAt = Infinity;
  try {
    await Promise.all(nodes.map((node) => node.start()));
    await heal();
    for (let number = 0; number < CLIENTS; number++) {
      clients.push(await listener(urls.map((url) => `${url}/ws`), number));
    }
    const publishing = clients.map(async ({ rooms }, number) => {
      const pending = new Set();
      for (let sequence = 0; !isOver; sequence++, await sleep(100)) {
        const room = ROOMS[sequence % ROOMS.length], id = `${number}.${sequence}`;
        const published = rooms[room].channel.publish(`${id} ${FILLER}`).then(
          () => acknowledged.push({ room, id }),
          ({ code }) => refusals[code] = (refusals[code] ?? 0) + 1,
        ).then(() => pending.delete(published));
        pending.add(published);
      }
      await Promise.all(pending);
    });
    const harms = {
      kill: async (node) => {
        kills.push(performance.now());
        await node.child.kill();
        await sleep(4_000 + randomBelow(random, 12_000));
        await node.start();
      },
      "kill and wipe": async (node) => {
        await node.child.kill();
        rmSync(join(folder, node.runtime), { recursive: true, force: true });
        await node.start();
      },
      pause: async ({ child }) => {
        child.signal("SIGSTOP");
        await sleep(1_000 + randomBelow(random, 8_000));
        child.signal("SIGCONT");
      },
      restart: async (node) => {
        node.child.signal("SIGTERM");
        await node.child.ended(40_000);
        await node.start();
      },
    };
    for (const began = performance.now(); performance.now() - began < RUN_MS;) {
      await sleep(2_000);
      if (redis !== undefined && masterKilledAt === Infinity && performance.now() - began > RUN_MS / 2) {
        masterKilledAt = performance.now();
        await redis.kill(await redis.masterOf(bucketPrefix("flotilla", bucketOf(`/channels/${ROOMS[0]}`))));
      }
      const name = Object.keys(harms)[randomBelow(random, 4)];
      faults[name] = (faults[name] ?? 0) + 1;
      await harms[name](nodes[randomBelow(random, 3)]);
      await heal();
    }
    isOver = true;
    await Promise.all(publishing);
    for (const room of ROOMS) await clients[0].rooms[room].channel.publish("last");
    const hasAll = ({ rooms }) => ROOMS.every((room) => rooms[room].got.at(-1)?.id === "last");
    await until("all clients to have the last message", () => clients.every(hasAll));
  } finally {
    isOver = true;
    for (const { client } of clients) client.close();
    await Promise.all(nodes.map(({ child }) => child?.kill()));
    rmSync(folder, { recursive: true, force: true });
  }

  const idAt = new Map(), wrong = [];
  let lost = 0;
  for (const [number, { rooms }] of clients.entries()) {
    for (const [room, { got, toldAt }] of Object.entries(rooms)) {
      const ids = new Set(got.map(({ id }) => id)), latest = new Map(), who = `client ${number} in ${room}`;
      const missing = acknowledged.filter((each) => each.room === room && !ids.has(each.id));
      lost += missing.length;
      if (toldAt.some((at) => at < masterKilledAt)) wrong.push(`${who} was told of a gap without a reason`);
      if (toldAt.length === 0 && missing.length > 0) wrong.push(`${who} misses ${missing[0].id}`);
      if (toldAt.length === 0 && ids.size < got.length) wrong.push(`${who} got a message twice`);
      for (const [at, { id, offset }] of got.entries()) {
        const [publisher, sequence] = id.split(".");
        if (at > 0 && offset <= got[at - 1].offset) {
          wrong.push(`${who} got ${offset} after ${got[at - 1].offset}`);
        }
        if ((idAt.get(room + offset) ?? id) !== id) wrong.push(`${who} got another message at ${offset}`);
        if (toldAt.length === 0 && Number(sequence) <= latest.get(publisher)) {
          wrong.push(`${who} got ${id} too late`);
        }
        idAt.set(room + offset, id);
        latest.set(publisher, Number(sequence));
      }
    }
  }
  const afterKills = clients.flatMap(({ recoveries }) => recoveries)
    .filter(([at]) => kills.some((killedAt) => at > killedAt && at < killedAt + 3_000))
    .map(([, ms]) => Math.round(ms)).sort((a, b) => a - b);
  const recoveryMs = {
    count: afterKills.length,
    median: afterKills[afterKills.length >> 1],
    longest: afterKills.at(-1),
  };
  const told = clients.filter(({ rooms }) => ROOMS.some((room) => rooms[room].toldAt.length > 0)).length;
  const name = redis === undefined ? "embedded" : "Redis Cluster";
  report(name, {
    seconds: RUN_MS / 1_000,
    faults,
    acknowledged: acknowledged.length,
    refusals,
    lost,
    told,
    recoveryMs,
  });
  expect(wrong.slice(0, 10)).toEqual([]);
  expect(acknowledged.length).toBeGreaterThan(RUN_MS / 100 * CLIENTS / 2);
}

test(
  "with the embedded store, every acknowledged publication reaches every client once and in one order",
  async () => {
    await run("embedded");
  },
  RUN_MS + 180_000,
);

test("with a Redis Cluster that loses a master, it does so too, or the client is told", async () => {
  await using redis = await startRedisCluster();
  await run(redis.url, redis);
}, RUN_MS + 180_000);
