/** One node of the night: an application with every feature. Its database is a folder, and its outbox is in PostgreSQL. */
import { CountedSignal, heldNow } from "../processes/held.ts";
import {
  appendFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { getHeapSpaceStatistics, writeHeapSnapshot } from "node:v8";
import { Hocuspocus } from "@hocuspocus/server";
import pg from "pg";
import { Server } from "socket.io";
import * as Y from "yjs";
import { z } from "zod";
import { createCluster, serve } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { centrifuge } from "../../src/addons/centrifuge/mod.ts";
import { defineEvents } from "../../src/addons/events/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { outbox } from "../../src/addons/postgres/mod.ts";
import { createAdapter } from "../../src/addons/socket_io/mod.ts";

const { port, controlPort, database, postgresUrl, token, engine, nodeId, nodes, dataDir, version } = JSON
  .parse(
    process.argv[2],
  );
/** How long the store keeps what belongs to a few visits only: an answer, or a document. */
const KEEP_MS = 15_000, HOUR_MS = 3_600_000;
const WORDS = ["The ", "sky ", "is ", "blue."];

const cluster = createCluster({
  secret: "s".repeat(32),
  ...engine ? { engine } : { nodeId, nodes, dataDir },
  channels: {
    "room:*": { presence: true, history: { entries: 200, ageMs: HOUR_MS } },
    "short": { history: { entries: 3 } },
    "table:*": { presence: true },
    "gauge:*": { latest: true },
  },
  users: { history: { entries: 100, ageMs: HOUR_MS } },
  logs: { clients: true },
});

cluster.consume("archive", { events: ["message", "online", "offline"], channels: ["room:*"] }, (events) => {
  const lines = events.map(({ id, type, userId, data }) =>
    `${type} ${type === "message" ? data : userId} ${id} on ${port} at ${new Date().toISOString()}\n`
  );
  appendFileSync(join(database, "events"), lines.join(""));
});

outbox(cluster, new pg.Pool({ connectionString: postgresUrl }));

const hocuspocus = new Hocuspocus({
  debounce: 300,
  maxDebounce: 1_000,
  async onLoadDocument({ document, documentName }) {
    const row = join(database, documentName);
    if (existsSync(row)) Y.applyUpdate(document, readFileSync(row));
  },
  async onStoreDocument({ document, documentName }) {
    const row = join(database, documentName);
    writeFileSync(`${row}.${port}`, Y.encodeStateAsUpdate(document));
    renameSync(`${row}.${port}`, row);
  },
});

class Counter extends Actor {
  onMessage() {
    this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
    this.broadcast(this.onRequest());
    this.setAlarm(Date.now() + 3_000);
  }
  onAlarm() {
    this.storage.set("rangAt", this.storage.get("count"));
  }
  onRequest(question) {
    return String(this.storage.get(question || "count") ?? 0);
  }
}

/** Each bidder sees only her own bids, and has an alarm of her own that closes them. */
class Auction extends Actor {
  static events = defineEvents({
    calls: { bid: { input: z.int(), output: z.int() }, leave: {} },
  });
  calls = {
    bid: (amount, { userId }) => {
      const amounts = [...this.storage.get(userId)?.amounts ?? [], amount];
      const dueAt = this.now() + 500;
      this.storage.set(userId, { userId, amounts, state: "open" });
      this.setAlarm(dueAt, { name: userId, data: dueAt });
      return amounts.length;
    },
    leave: (_, { userId }) => {
      this.storage.delete(userId);
      this.setAlarm(null, { name: userId });
    },
  };
  view({ userId }) {
    return this.storage.get(userId) ?? null;
  }
  onAlarm({ name, data: dueAt }) {
    this.storage.set(name, { ...this.storage.get(name), state: this.now() < dueAt ? "early" : "closed" });
  }
}

/** Its class differs between the nodes, as in a rollout. */
class Account extends Actor {
  static version = version;
  static events = defineEvents({ serverCalls: { versions: { output: z.array(z.int()) } } });
  /** Answers with the versions that have run this actor, one after the other. */
  serverCalls = { versions: () => this.storage.get("versions") };
  onStart() {
    const versions = this.storage.get("versions") ?? [];
    if (versions.at(-1) !== version) this.storage.set("versions", [...versions, version]);
  }
}

const allActors = actors(cluster, { counter: Counter, auction: Auction, account: Account }, {
  idleMs: 2_000,
});
const allDocuments = documents(cluster, hocuspocus, { keepMs: KEEP_MS });

async function* answer() {
  for (const word of WORDS) yield await sleep(20, word);
}

await serve(cluster, {
  port,
  hostname: "127.0.0.1",
  apiToken: token.repeat(4),
  httpClients: true,
  // All visitors have one address.
  limits: { connections: 5_000, connectionsPerAddress: 5_000, newConnectionsPerSecond: 5_000 },
  protocols: [centrifuge(), allDocuments, allActors],
  authenticate(request) {
    const query = new URL(request.url).searchParams, room = query.get("room");
    return query.has("token") ? { userId: query.get("token"), channels: room ? { [room]: {} } : {} } : null;
  },
  // A suspended user keeps only the rooms.
  authorize: ({ identity: { userId }, name }) =>
    name.startsWith("room:") || !existsSync(join(database, `suspended-${userId}`)),
  onMessage: (connectionId, data) => cluster.routeText(connectionId, data),
  async onRequest(connectionId, question) {
    if (question === "stream") return (await cluster.deliverStream(connectionId, answer())).outcome;
    await ReadableStream.from(answer()).pipeTo(cluster.log(question).writable({ ttlMs: KEEP_MS }));
    return "written";
  },
});

const signal = new CountedSignal();

/**
 * A heap includes compiled code, which grows by megabytes as functions become hot. On Bun, `shrink` drops it. V8 keeps
 * it in spaces of its own, which hold no objects of the program.
 */
async function heldWithoutCode() {
  globalThis.Bun?.shrink();
  const held = await heldNow(signal);
  const codeBytes = getHeapSpaceStatistics()
    .filter(({ space_name }) => /^(code|trusted)_/.test(space_name))
    .reduce((sum, { space_used_size }) => sum + space_used_size, 0);
  return { ...held, heapBytes: held.heapBytes - codeBytes };
}

/**
 * Raft's log grows by up to 8 MB of heap between two snapshots. Large writes displace the night's entries, and fill
 * the state's recent changes. Further ones bring about a snapshot, after which the heap is lowest.
 */
async function heldAfterSnapshot() {
  const measures = [];
  for (let write = 0; write < 54; write++) {
    await cluster.state.set("ballast", "x".repeat(262_144));
    if (write >= 36) measures.push(await heldWithoutCode());
  }
  return measures.reduce((lowest, each) => each.heapBytes < lowest.heapBytes ? each : lowest);
}

/** Reads the till, waits, and writes it. So two holders at once would answer with the same balance. */
async function deposit() {
  const till = join(database, "till");
  let lease;
  while ((lease = await cluster.state.acquireLease("till", { ttlMs: 4_000, renew: true })) === undefined) {
    await sleep(50);
  }
  try {
    const before = existsSync(till) ? JSON.parse(readFileSync(till, "utf8")) : { balance: 0, token: 0 };
    await sleep(20);
    lease.signal.throwIfAborted();
    const after = { balance: before.balance + 1, token: lease.token };
    writeFileSync(`${till}.${port}`, JSON.stringify(after));
    renameSync(`${till}.${port}`, till);
    return { ...after, formerToken: before.token };
  } finally {
    await lease.release();
  }
}

const commands = {
  deposit,
  view: () => ({
    isReady: cluster.ready,
    up: cluster.view().nodes.filter(({ status }) => status === "up").length,
  }),
  async publish({ topic, text }) {
    await (/^(regular|leaver)/.test(topic) ? cluster.user(topic) : cluster.channel(topic)).publish(text);
    return {};
  },
  async counter({ name }) {
    const ask = async (key) => Number(await allActors.get("counter", name).request(key));
    return { count: await ask("count"), rangAt: await ask("rangAt") };
  },
  versions: async ({ name }) => ({ versions: await allActors.get("account", name).call("versions") }),
  connectionsOf: async ({ userId }) => ({ connections: await cluster.user(userId).connections() }),
  async reauthorize({ userId }) {
    await cluster.user(userId).reauthorize();
    return {};
  },
  /** Each of these erases something, and answers with what can be read of it afterwards. */
  async eraseUser({ userId, room }) {
    await cluster.user(userId).erase();
    const histories = [cluster.channel(room), cluster.user(userId)].map((each) =>
      each.history({ last: 200 })
    );
    return { left: (await Promise.all(histories)).flat().map(({ data }) => data) };
  },
  async eraseActor({ name }) {
    const auction = allActors.get("auction", name);
    await auction.erase();
    return { left: await auction.inspect() ?? null };
  },
  async eraseDocument({ name, text }) {
    const read = async () => (await allDocuments.read(name))?.getText("text").toString() ?? "";
    await allDocuments.edit(name, (document) => document.getText("text").insert(0, text));
    const before = await read();
    await allDocuments.erase(name);
    rmSync(join(database, name), { force: true });
    return { before, left: await read() };
  },
  async held() {
    const { heapBytes, timers } = engine ? await heldWithoutCode() : await heldAfterSnapshot();
    const { memory, connections } = cluster.stats();
    const handles = readdirSync("/dev/fd").length, total = Object.values(connections).reduce((a, b) => a + b);
    return { heapBytes, timers, handles, ledger: memory, connections: total };
  },
  snapshot: ({ path }) => ({ path: writeHeapSnapshot(path) }),
};
const control = createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, "http://127.0.0.1");
  try {
    response.end(JSON.stringify(await commands[pathname.slice(1)](Object.fromEntries(searchParams))));
  } catch (error) {
    response.end(JSON.stringify({ error: `${error}` }));
  }
}).listen(controlPort, "127.0.0.1");

const io = new Server(control, { adapter: createAdapter(cluster) });
io.on("connection", (socket) => {
  socket.on("join", (room, done) => (socket.join(room), done()));
  socket.on("say", (room, text) => io.to(room).emit("said", text));
});

await cluster.start();
process.on("SIGTERM", () => cluster.shutdown({ deadlineMs: 10_000 }).then(() => process.exit(0)));
console.log("started");
