/**
 * Each route that a node can serve, against a stranger, a user without the right, and a user who loses it while she is
 * connected. A route or a protocol that is missing from the table fails the first test.
 */
import { Hocuspocus } from "@hocuspocus/server";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster, flotillaRoutes, listen, serve, silentLogger } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { centrifuge } from "../../src/addons/centrifuge/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { until } from "../support/until.ts";
import { CLIENTS } from "./table_clients.ts";
import { EVERYBODY } from "../support/identity.ts";

const TOKEN = "t0ken-t0ken-t0ken-42", WAIT_MS = 20_000;
const PROTOCOLS = ["actors", "centrifuge", "hocuspocus"];

/** These show nothing of users or their data. */
const PUBLIC = ["GET /healthz", "GET /readyz", "GET /console"];
const PREFLIGHTS = ["/ws", "/events", "/connection/http_stream", "/connection/sse", "/emulation"]
  .map((path) => `OPTIONS ${path}`);
/** These need an API token. Each route below `/api` is tried. */
const isOfBackend = (route) => /^\w+ (\/api\/|\/metrics$|\/centrifuge\/api)/.test(route);
/** These show or change what actors and documents keep, each with the rights that allow it. */
const OF_OPERATORS = {
  "GET /api/actors": ["read", "all"],
  "GET /api/actors/:flotillaName": ["read", "all"],
  "POST /api/actors/:flotillaName/repair": ["all"],
  "DELETE /api/actors/:flotillaName": ["all"],
  "GET /api/documents": ["read", "all"],
  "GET /api/documents/:flotillaName": ["read", "all"],
  "GET /api/documents/:flotillaName/connections": ["read", "all"],
  "DELETE /api/documents/:flotillaName": ["all"],
};
const RIGHTS = ["monitor", "read", "send", "all"];
const OF_NODES = ["GET /cluster"];

let site, users = 0;

async function start() {
  const known = new Set(), allowed = new Set(), refused = new Set(), heard = new Set();
  const cluster = createCluster({
    secret: "s".repeat(32),
    allowInMemory: true,
    channels: { room: { history: { entries: 1_000 } } },
    logs: { clients: true },
    logger: silentLogger,
  });
  class Table extends Actor {
    onMessage(_connection, text) {
      heard.add(text);
    }
    onRequest(text) {
      this.broadcast(text);
      return "";
    }
  }
  const hocuspocus = new Hocuspocus(), tables = actors(cluster, { table: Table });
  const answer = (userId, isAllowed) => (isAllowed || refused.add(userId), isAllowed);
  const app = flotillaRoutes(cluster, {
    apiToken: TOKEN,
    apiTokens: Object.fromEntries(RIGHTS.map((right) => [`${TOKEN}-${right}`, right])),
    logsPath: "/logs",
    metrics: true,
    console: true,
    httpClients: true,
    protocols: [centrifuge(), tables, documents(cluster, hocuspocus)],
    authenticate({ url }) {
      const userId = new URL(url).searchParams.get("token");
      return answer(userId, known.has(userId)) ? { userId } : null;
    },
    authorize: ({ identity: { userId } }) => answer(userId, allowed.has(userId)),
    onMessage: (_id, text, _cluster, { userId }) => allowed.has(userId) && heard.add(text),
  });
  const listener = await listen({ port: 0, fetch: app.fetch });
  await cluster.start();
  await cluster.log("log").append("first");
  const direct = await hocuspocus.openDirectConnection("plan"), said = direct.document.getMap("said");
  cluster.channel("room").on("message", (text) => heard.add(text));
  said.observe(({ keysChanged }) => keysChanged.forEach((key) => heard.add(key)));
  const readLog = async () => {
    for await (const { data } of cluster.log("log").read()) heard.add(data);
  };
  readLog().catch(() => {});
  return {
    cluster,
    app,
    address: `127.0.0.1:${listener.port}`,
    known,
    allowed,
    refused,
    heard,
    say: (text) =>
      Promise.all([
        cluster.channel("room").publish(text),
        cluster.log("log").append(text),
        tables.get("table", "1").request(text),
        direct.transact(() => said.set(text, true)),
      ]),
    async stop() {
      await direct.disconnect();
      await cluster.shutdown({ force: true });
      await listener.close();
    },
  };
}

const { error } = console, listeners = process.getMaxListeners();
beforeAll(async () => {
  // Hocuspocus prints each message that it drops, and each y-websocket listens for the end of the process.
  console.error = () => {};
  process.setMaxListeners(0);
  site = await start();
});
afterAll(async () => {
  await site.stop();
  console.error = error;
  process.setMaxListeners(listeners);
});

/** Middleware is registered for all methods, and answers nothing by itself. */
function servedRoutes() {
  const routes = site.app.routes.filter(({ method, path }) => method !== "ALL" || path.startsWith("/logs/"));
  return [...new Set(routes.map(({ method, path }) => `${method} ${path}`))];
}

function ask(route, headers = {}, query = "") {
  const [method, path] = route.split(" ");
  return fetch(`http://${site.address}${path.replaceAll(/:\w+/g, "room")}${query}`, { method, headers });
}

function visit(open, held, ...lists) {
  const userId = `user${++users}`, got = [];
  for (const list of lists) list.add(userId);
  const client = open(site.address, userId, (data) => got.push(String(data)));
  held.defer(client.close);
  return { ...client, userId, reads: (text) => got.some((data) => data.includes(text)) };
}

/** Resolves when `member` has read and written one more text. Says whether `other` has, too. */
async function probe(member, other) {
  const text = `said ${++users};`, writes = ({ userId }) => site.heard.has(`"${text} by ${userId}"`);
  await until("the member to read and write", async () => {
    await site.say(`"${text}"`);
    for (const { userId, write } of [other, member]) write?.(`"${text} by ${userId}"`);
    await sleep(20);
    return member.reads(`"${text}"`) && (member.write === undefined || writes(member));
  }, WAIT_MS);
  await sleep(30);
  return { reads: other.reads(text), writes: writes(other) };
}

test("the table has each route and each protocol", () => {
  const listed = [...PUBLIC, ...PREFLIGHTS, ...OF_NODES, ...CLIENTS.flatMap(([, routes]) => routes)];
  expect(servedRoutes().filter((route) => !isOfBackend(route)).sort()).toEqual([...new Set(listed)].sort());
  const source = new URL("../../src/", import.meta.url);
  const protocols = readdirSync(source, { recursive: true }).filter((file) =>
    file.endsWith("mod.ts") && readFileSync(new URL(file, source), "utf8").includes("ServedProtocol")
  );
  expect(protocols.map((file) => file.split("/")[1]).sort()).toEqual(PROTOCOLS);
});

describe.each(CLIENTS)("%s", (_, _routes, open) => {
  const NOTHING = { reads: false, writes: false };

  test("lets neither a stranger nor a user without the right read or write", async () => {
    using held = new DisposableStack();
    const member = visit(open, held, site.known, site.allowed);
    for (const other of [visit(open, held, site.allowed), visit(open, held, site.known)]) {
      await until("the refusal", () => site.refused.has(other.userId), WAIT_MS);
      site.allowed.delete(other.userId);
      expect(await probe(member, other)).toEqual(NOTHING);
    }
  }, 60_000);

  test.each([["close", 4001], ["reauthorize", undefined]])(
    "ends for a connected user with %s()",
    async (call, code) => {
      using held = new DisposableStack();
      const member = visit(open, held, site.known, site.allowed),
        eve = visit(open, held, site.known, site.allowed);
      await probe(eve, member);
      site.allowed.delete(eve.userId);
      await site.cluster.user(eve.userId)[call](code);
      expect(await probe(member, eve)).toEqual(NOTHING);
    },
    60_000,
  );
});

test("no route of the backend answers a stranger, or a user's own token", async () => {
  const routes = servedRoutes().filter(isOfBackend);
  site.known.add("ann");
  site.allowed.add("ann");
  expect(routes.length).toBeGreaterThan(50);
  for (const route of routes) {
    for (const headers of [{}, { authorization: "Bearer ann", "x-api-key": "ann" }]) {
      const response = await ask(route, headers, "?token=ann");
      await response.arrayBuffer();
      expect(`${route} ${response.status}`).toBe(`${route} 401`);
    }
  }
});

test("actors and documents need the right read or all, also with a name that looks like another route", async () => {
  expect(servedRoutes().filter((route) => /\/api\/(actors|documents)/.test(route)).sort())
    .toEqual(Object.keys(OF_OPERATORS).sort());
  for (const [route, rights] of Object.entries(OF_OPERATORS)) {
    for (const name of ["api%2Fstats", "api%2Fopenapi.json", "api%2Fmessages"]) {
      const allowed = [];
      for (const right of RIGHTS) {
        const response = await ask(route.replace(/:\w+/, name), {
          authorization: `Bearer ${TOKEN}-${right}`,
        });
        await response.arrayBuffer();
        if (response.status !== 403) allowed.push(right);
      }
      expect([route, name, allowed]).toEqual([route, name, rights]);
    }
  }
});

test("the public routes show no user and no data", async () => {
  await site.say('"confidential"');
  for (const route of [...PUBLIC, ...PREFLIGHTS]) {
    const response = await ask(route);
    expect(response.status).toBeLessThan(300);
    expect(await response.text()).not.toMatch(/confidential|user\d/);
  }
});

test("a node with another secret reaches nobody", async () => {
  const options = { secret: "x".repeat(32), nodes: [`ws://${site.address}`], raft: false };
  await using stranger = createCluster({ ...options, logger: silentLogger });
  const listener = await serve(stranger, { port: 0, ...EVERYBODY });
  await using held = new AsyncDisposableStack();
  held.defer(() => listener.close());
  await stranger.start();
  await until("the refusal", () => stranger.warnings.some((text) => text.includes("secret")), WAIT_MS);
  expect(site.cluster.view().nodes.filter(({ status }) => status === "up").length).toBe(1);
});
