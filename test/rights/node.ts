/**
 * One node of the test of rights. Its arguments are its options and a file that stands for the application's database.
 * The file also says between which nodes packets are lost.
 */
import { Hocuspocus } from "@hocuspocus/server";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import process from "node:process";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster, serve, silentLogger } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { centrifuge } from "../../src/addons/centrifuge/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { BrokerTransport } from "../../transports/brokers/transport.ts";
import { WsTransport } from "../../transports/ws.ts";
import { ACTOR, DOCUMENT, LOG, OPEN, ROOMS, TOPICS } from "./topics.ts";

const { port, backendPort, skewMs, file, apiToken, ...options } = JSON.parse(process.argv[2]);
const database = () => JSON.parse(readFileSync(file, "utf8"));

let cut = [];
setInterval(() => cut = database().cuts.filter((pair) => pair.includes(options.nodeId)).flat(), 10);
for (const { prototype } of [BrokerTransport, WsTransport]) {
  const { send } = prototype;
  prototype.send = function (nodeId, ...rest) {
    if (!cut.includes(nodeId)) send.call(this, nodeId, ...rest);
  };
}

const history = { entries: 1_000, ageMs: 3_600_000 };
const cluster = createCluster({
  secret: "s".repeat(32),
  channels: { kept: { history }, "*": { presence: true } },
  logs: { clients: true },
  clock: { ...systemClock, wallTime: () => Date.now() + skewMs },
  logger: silentLogger,
  ...options,
});
class Table extends Actor {
  onConnect(connection) {
    connection.send("welcome");
  }
  onMessage() {}
  onRequest(text) {
    this.broadcast(text);
    return "";
  }
}
const hocuspocus = new Hocuspocus(), tables = actors(cluster, { table: Table });
/** The answer is as old as that of a slow database. */
const late = (answer) => new Promise((resolve) => setTimeout(resolve, Math.random() * 60, answer));
const listener = await serve(cluster, {
  port,
  hostname: "127.0.0.1",
  apiToken,
  httpClients: true,
  protocols: [centrifuge(), tables, documents(cluster, hocuspocus)],
  /** A token is a connectionId, which begins with the userId. */
  authenticate(request) {
    const connectionId = new URL(request.url).searchParams.get("token"), [userId] = connectionId.split(".");
    const { banned, removed, refused } = database();
    const channels = [...removed, ...refused].includes(userId) ? {} : { given: {} };
    return late(banned.includes(userId) ? null : { connectionId, userId, channels });
  },
  authorize({ identity: { userId }, kind, name }) {
    const { banned, removed, refused } = database();
    const lists = name === OPEN
      ? [banned]
      : kind === "channel"
      ? [banned, removed, refused]
      : [banned, refused];
    return late(!lists.flat().includes(userId));
  },
  onPublish: ({ data }) => data.includes("spam") ? sleep(40, true) : true,
});
await cluster.start();

async function inDocument(use) {
  const direct = await hocuspocus.openDirectConnection(DOCUMENT);
  try {
    return await use(direct);
  } finally {
    await direct.disconnect();
  }
}

/** Says `TOPIC-label` in each of the topics. All but the document begin in this turn. */
function say(label, topics) {
  return Promise.all(topics.map((topic) => {
    const text = `${topic}-${label}`;
    if (topic === LOG) return cluster.log(LOG).append(text);
    if (topic === ACTOR) return tables.get("table", "1").request(text);
    if (topic !== DOCUMENT) return cluster.channel(topic).publish(text);
    return inDocument((direct) => direct.transact((doc) => doc.getMap("said").set(text, true)));
  }));
}

const closeUser = ({ user }) => cluster.user(user).close(4001);
const orders = {
  ban: closeUser,
  erase: closeUser,
  closeEach: ({ ids }) => Promise.all(ids.map((id) => cluster.closeConnection(id, 4001))),
  remove: ({ ids }) =>
    Promise.all(ids.flatMap((id) => ROOMS.map((room) => cluster.channel(room).remove(id)))),
  reauthorize: ({ user }) => cluster.user(user).reauthorize(),
};
/** What the application's own code does on this node. */
const backend = {
  say: ({ label }) => say(label, TOPICS).then(() => ({})),
  has: ({ text }) => inDocument(({ document }) => ({ has: document.getMap("said").has(text) })),
  /** Publishes right before and right after an order. An actor's host is another publisher, so it waits for the order. */
  async amid({ action, label, awaits, ...whom }) {
    await say(`before-${label}`, ROOMS);
    const startedAt = performance.now(), done = orders[action](whom);
    if (awaits) await done;
    await say(`after-${label}`, TOPICS.filter((topic) => awaits || topic !== ACTOR));
    const tookMs = performance.now() - startedAt;
    await done;
    return { tookMs };
  },
};
createServer(async (request, response) => {
  const answer = await backend[request.url.slice(1)](await json(request)).catch((thrown) => {
    response.statusCode = 500;
    return { error: thrown.message };
  });
  response.end(JSON.stringify(answer));
}).listen(backendPort, "127.0.0.1");
process.on("SIGTERM", () => cluster.shutdown({ deadlineMs: 2_000 }).then(() => process.exit(0)));
console.log(`listening on ${new URL(listener.url).port}`);
