/** A node with all features, which `site.ts` starts as `node.ts ORDER`. ORDER is a `ServerOrder` as JSON. */
import { Hocuspocus } from "@hocuspocus/server";
import process from "node:process";
import pg from "pg";
import { createCluster, serve, type ServeOptions } from "../../mod.ts";
import { actors } from "../../src/addons/actors/mod.ts";
import { backend, webhook } from "../../src/addons/backend/mod.ts";
import { centrifuge } from "../../src/addons/centrifuge/mod.ts";
import { typed } from "../../src/addons/events/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { jwt } from "../../src/addons/jwt/mod.ts";
import { outbox } from "../../src/addons/postgres/mod.ts";
import { serveCommands } from "../support/worker.ts";
import { Game, Relay, Sleeper, Table } from "./actors.ts";
import { callsOf, consumed } from "./calls.ts";
import { CHAT, DAY_MS, type Door, HOST, type Repeat, repeat, SECRET, type ServerOrder } from "./contract.ts";
import { documentCalls, EDITING } from "./editing.ts";

/** Slow timers keep the cost of idling out of the figures. */
const PATIENT = { heartbeatMs: 400, electionTimeoutMs: 1_500, pingIntervalMs: 5_000, peerTimeoutMs: 30_000 };
const ONE_ADDRESS = { connectionsPerAddress: false, newConnectionsPerSecond: false } as const;

const { port, ports, redisUrl, backendUrl } = JSON.parse(process.argv[2] ?? "{}") as ServerOrder;
const kept = { history: { entries: 100, ageMs: DAY_MS } };
const cluster = createCluster({
  nodeId: `node-${port}`,
  nodeAddress: HOST,
  secret: SECRET,
  ...PATIENT,
  ...redisUrl
    ? { engine: redisUrl }
    : { nodes: ports.map((each) => `ws://${HOST}:${each}`), allowInMemory: true },
  channels: {
    "kept:*": kept,
    "long:*": { history: { entries: 10_000, ageMs: DAY_MS } },
    "latest:*": { latest: true },
    "presence:*": { presence: true, state: true },
  },
  users: kept,
  logs: { clients: true },
});
const kinds = { game: Game, sleeper: Sleeper, relay: Relay, table: Table };
const all = actors(cluster, kinds, { idleMs: 50, rebalance: false, newActorsPerHour: false });
const hocuspocus = new Hocuspocus(EDITING);
const endpoint = { url: backendUrl, secret: SECRET };

async function open(options: Partial<ServeOptions>): Promise<number> {
  const listener = await serve(cluster, {
    port: 0,
    hostname: HOST,
    heartbeatTimeoutMs: 300_000,
    limits: { ...ONE_ADDRESS, messagesPerSecond: false, bytesPerSecond: false },
    authenticate({ url }) {
      const id = new URL(url).searchParams.get("id");
      return id === null ? {} : { connectionId: id, userId: id };
    },
    authorize: () => true,
    ...options,
  });
  return listener.port;
}

const { channel, user, routeMessage } = cluster;
const doors: Record<Door, number> = {
  jwt: await open(jwt({ secret: SECRET })),
  // With the cluster itself, typed() would refuse the other doors, which check nothing.
  typed: await open(typed({ channel, user, routeMessage }, CHAT).handlers()),
  backend: await open(backend({ ...endpoint, calls: ["publish"] })),
  compress: await open({ compress: true }),
  documents: await open({ protocols: [documents(cluster, hocuspocus)] }),
  // The node tells its peers the port that it has opened last.
  main: await open({
    port,
    apiToken: SECRET,
    httpClients: true,
    protocols: [all, centrifuge()],
    onRequest: (_id, data) => data,
    // The id of a plain client is `ROOM@NUMBER`.
    onMessage: (id, data) => cluster.channel(id.slice(0, id.indexOf("@"))).publish(data),
  }),
};
if (port === ports[0]) {
  const events = ["message"] as const;
  cluster.consume("count", { events, channels: ["kept:counted*"] }, ({ length }) => consumed.add(length));
  cluster.consume("post", { events, channels: ["kept:posted*"] }, webhook(endpoint));
}
await cluster.start();

const calls = { ...callsOf(cluster, all), ...documentCalls(hocuspocus) };
export type NodeCall = keyof typeof calls;

/** Only the rows of the outbox have one, so that no other row pays for its polls. */
let pool: pg.Pool | undefined;

await serveCommands(doors, {
  isReady: () => cluster.ready && cluster.view().nodes.length === ports.length,
  repeat: (order: Repeat) => repeat(calls, order),
  startOutbox(connectionString: string) {
    pool = new pg.Pool({ connectionString });
    return outbox(cluster, pool).ready;
  },
  stopOutbox: () => pool?.end(),
}, () => cluster.shutdown({ force: true }));
