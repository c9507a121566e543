/** What a service with tenants asks of `origins` and `authenticate`. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { WebSocket as WsSocket, WebSocketServer } from "ws";
import { acceptor, connect, createClient, silentLogger } from "../../mod.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";
import { Actor } from "../../src/addons/actors/mod.ts";
import { Site } from "../addons/actors/site.ts";

const ORIGINS = ["https://acme.example", "https://evil.example", "https://broken.example"];

async function origins(origin) {
  await new Promise((resolve) => setTimeout(resolve, 20));
  if (origin === "https://broken.example") throw new Error("the database is down");
  return origin === "https://acme.example";
}

test("a function decides about origins, for WebSockets and over HTTP", async () => {
  await using all = await LogNodes.start(1, {}, { origins, httpClients: true });
  const url = all.nodes[0].url.replace(/^ws/, "http");
  const ask = (path, method) =>
    Promise.all(ORIGINS.map((origin) => fetch(url + path, { method, headers: { origin } })));
  expect((await ask("/ws", "GET")).map(({ status }) => status)).toEqual([426, 403, 502]);
  expect((await ask("/events", "OPTIONS")).map(({ headers }) => headers.get("access-control-allow-origin")))
    .toEqual([ORIGINS[0], null, null]);
});

test("acceptor() keeps the first messages of a page while origins decides, and drops those of a refused one", async () => {
  await using all = await LogNodes.start(1);
  const heard = [],
    accept = acceptor(all.clusters[0], { origins, onMessage: (_id, data) => heard.push(data) });
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  server.on("connection", (socket, request) => accept(socket, request, {}));
  await once(server, "listening");
  const pages = ORIGINS.map((origin) => {
    const page = new WsSocket(`ws://127.0.0.1:${server.address().port}`, { headers: { origin } });
    page.on("open", () => ["1", "2"].forEach((text) => page.send(`${text} ${origin}`)));
    return page;
  });
  const closes = await Promise.all(pages.slice(1).map((page) => once(page, "close")));
  await until("the messages", () => heard.length >= 2);
  expect([closes.map(([code]) => code), heard]).toEqual([[4001, 1011], [
    `1 ${ORIGINS[0]}`,
    `2 ${ORIGINS[0]}`,
  ]]);
  pages[0].terminate();
  server.close();
});

test("a refusal ends the SDK at once with its text, although it could ask for another token", async () => {
  let asked = 0;
  await using all = await LogNodes.start(1, {}, {
    authenticate: () => (asked++, { refuse: "Your plan is full." }),
  });
  const options = { token: () => "token", logger: silentLogger };
  expect(await failureOf(all.client(all.nodes[0], options)))
    .toMatchObject({ code: "unauthorized", message: expect.stringContaining("Your plan is full.") });
  const close = await createClient(`${all.nodes[0].url}/ws`, options).closed;
  expect([close, asked]).toEqual([{ code: 4001, reason: "Your plan is full." }, 2]);
});

test("authenticate is told of a move and a renewal, and a refused renewal ends the client", async () => {
  const reasons = [];
  function authenticate(_request, { reason, address }) {
    reasons.push(`${reason} ${address}`);
    return { userId: "ann", claims: {}, refuse: reason === "renew" && "Your trial has ended." };
  }
  await using all = await LogNodes.start(2, {}, { authenticate });
  const client = await all.client(all.nodes[0], { token: () => "token" });
  expect(await all.clusters[0].drain()).toMatchObject({ moved: 1, timedOut: 0 });
  await all.clusters[1].user("ann").reauthorize();
  expect(await client.closed).toMatchObject({ code: 4001, reason: "Your trial has ended." });
  expect(reasons).toEqual(["connect", "move", "renew"].map((reason) => `${reason} 127.0.0.1`));
});

test("a client whose move is refused, and which then reconnects, is not reported as moved", async () => {
  const authenticate = (_request, { reason }) => reason === "move" ? null : {};
  await using all = await LogNodes.start(2, {}, { authenticate });
  const client = await all.client(all.nodes[0]);
  expect(await all.clusters[0].drain({ deadlineMs: 1_500 })).toMatchObject({ moved: 0, timedOut: 1 });
  await until("the client to come back", () => client.nodeId === "b");
});

test("authenticate can tell a socket to an actor from a connection", async () => {
  const reasons = [], authenticate = (_request, { reason }) => (reasons.push(reason), {});
  await using site = await Site.start(1, { room: class extends Actor {} }, { serve: { authenticate } });
  for (const path of ["/ws", "/parties/room/1"]) (await connect(site.nodes[0].url + path)).close();
  expect(reasons).toEqual(["connect", "actor"]);
});
