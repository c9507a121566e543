/** Holds the OpenAPI document against the routes, and against their real answers. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:http";
import { validate } from "@readme/openapi-parser";
import { attach, createCluster, listen, silentLogger } from "../../mod.ts";
import { Hocuspocus } from "@hocuspocus/server";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { backend, webhook } from "../../src/addons/backend/mod.ts";
import { apiRoutes } from "../../src/server/api/routes.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { DOCUMENT, problemsOf } from "../support/openapi.ts";
import { until } from "../support/until.ts";

const RIGHTS = ["monitor", "read", "send", "all"];
const apiTokens = Object.fromEntries(RIGHTS.map((right) => [right, right]));
const history = { entries: 100 };
const OPTIONS = { channels: { "room:*": { history, presence: true } }, users: { history } };
/** The errors that any route may have. Every other status must be listed for its route. */
const COMMON_STATUSES = [400, 401, 403, 413];

const OPERATIONS = Object.entries(DOCUMENT.paths).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, operation]) => ({ ...operation, method: method.toUpperCase(), path }))
);

/** Returns a function that makes a request with the weakest right that the document lists, and checks both sides. */
function checkerOf(url, seen) {
  return async (line, status, body, headers = {}) => {
    const [method, rest] = line.split(" "), target = new URL(`${url}/api/${rest}`);
    const operation = OPERATIONS.find((each) =>
      each.method === method &&
      new RegExp(`^${each.path.replace(/\{\w+\}/g, "[^/]+")}$`).test(target.pathname)
    );
    const isJson = body?.constructor === Object;
    const type = isJson
      ? "application/json"
      : typeof body === "string"
      ? "text/plain"
      : "application/octet-stream";
    const response = await fetch(target, {
      method,
      body: isJson ? JSON.stringify(body) : body,
      headers: { authorization: `Bearer ${operation["x-rights"][0]}`, "content-type": type, ...headers },
    });
    const answerType = response.headers.get("content-type")?.split(";")[0];
    const answer = response.ok && answerType === "application/x-ndjson"
      ? await response.body.cancel()
      : await (answerType === "application/json" ? response.json() : response.bytes());
    const described = operation.responses[status] ??
      (COMMON_STATUSES.includes(status) && DOCUMENT.components.responses.Error);
    const known = (operation.parameters ?? []).map(({ name }) => name.toLowerCase()), problems = [];
    for (const name of [...target.searchParams.keys(), ...Object.keys(headers)]) {
      if (![...known, "accept", "authorization"].includes(name.toLowerCase())) {
        problems.push(`no parameter ${name}`);
      }
    }
    if (status < 300 && body !== undefined) problems.push(...problemsOf(operation.requestBody, type, body));
    if (status !== 304) problems.push(...problemsOf(described, answerType, answer));
    problems.push(...Object.keys(described.headers ?? {}).filter((name) => !response.headers.has(name)));
    expect([line, response.status, Boolean(described), problems]).toEqual([line, status, true, []]);
    if (status < 300) seen.add(operation.operationId);
    return { answer, headers: response.headers };
  };
}

async function checkAddons({ cluster, listener }, seen) {
  class Game extends Actor {
    onRequest() {
      this.storage.set("round", 1);
      this.setAlarm(Date.UTC(2100, 0), { name: "end", data: [1] });
    }
  }
  await actors(cluster, { game: Game }).get("game", "1").request("");
  await documents(cluster, new Hocuspocus()).edit("plan", (doc) => doc.getText("text").insert(0, "hi"));
  const repair = {
    set: { round: 2 },
    setBase64: { map: "AQ==" },
    delete: ["old"],
    cancelAlarms: [null],
    version: 1,
  };
  // deno-fmt-ignore
  const steps = [
    ["GET actors?sleeping=true", 200], ["POST actors/game%2F1/repair", 200, repair], ["GET actors?sleeping=true", 200], ["GET actors/game%2F1", 200],
    ["DELETE actors/game%2F1", 200], ["DELETE actors/game%2F2", 404], ["GET actors/game%2F1", 404], ["POST actors/game%2F2/repair", 404, repair],
    ["GET documents?prefix=p", 200], ["GET documents/-?literal=plan", 200], ["GET documents/plan/connections", 200], ["DELETE documents/plan", 200], ["GET documents/plan", 404],
  ];
  for (const step of steps) await checkerOf(listener.url, seen)(...step);
}

test("docs/openapi.json is a valid OpenAPI 3.1 document", async () => {
  expect(await validate(structuredClone(DOCUMENT))).toMatchObject({ valid: true, warnings: [] });
  expect(new Set(OPERATIONS.map(({ operationId }) => operationId)).size).toBe(OPERATIONS.length);
});

test("the document has all routes of the API, and no others", () => {
  const { routes } = apiRoutes(createCluster({ dev: true, logger: silentLogger }), {});
  const real = routes.filter(({ method }) => method !== "ALL")
    .map(({ method, path }) => `${method} /api${path.replace(/:\w+/g, "*")}`);
  expect(OPERATIONS.map(({ method, path }) => `${method} ${path.replace(/\{\w+\}/g, "*")}`).sort())
    .toEqual([...new Set(real)].sort());
});

test("each route refuses the tokens that the document does not list for it", async () => {
  await using all = await LogNodes.start(1, {}, { apiTokens });
  const check = checkerOf(all.nodes[0].listener.url, new Set());
  for (const { method, path, "x-rights": rights } of OPERATIONS) {
    for (const token of ["wrong", ...RIGHTS.filter((right) => !rights.includes(right))]) {
      const line = `${method} ${path.slice("/api/".length).replace(/\{\w+\}/g, "x")}`;
      await check(line, token === "wrong" ? 401 : 403, undefined, { authorization: `Bearer ${token}` });
    }
  }
});

test("each route answers as the document says, also with errors", async () => {
  await using all = await LogNodes.start(1, OPTIONS, { apiTokens, shutdown() {} });
  await using empty = await LogNodes.start(1, OPTIONS, { apiTokens });
  const [{ cluster, listener }] = all.nodes, seen = new Set(), check = checkerOf(listener.url, seen);
  const client = await all.client(all.nodes[0]), id = client.connectionId, bytes = new Uint8Array([1]);
  client.on("stream", (stream) => stream.bytes());
  await cluster.log("job").append("line");
  const consumer = cluster.consume(
    "archive",
    { events: ["message"], channels: ["room:*"] },
    () => Promise.reject(new Error("no")),
  );
  await consumer.ready;
  await check("GET trace?watch=w&user=ann", 200);
  const { answer: kept } = await check("POST channels/room:1", 200, "hi", { "idempotency-key": "k" });
  let failing;
  await until("the failure", async () => failing = (await cluster.consumers())[0].failingEvent);
  await consumer.stop();
  const { answer: inInbox } = await check("POST users/ann", 200, bytes);
  const { headers } = await check("PUT state/key", 200, bytes, { "if-none-match": "*" });
  const { answer: backup } = await check("GET backup", 200);
  await checkerOf(empty.nodes[0].listener.url, seen)("PUT backup", 200, backup);
  // deno-fmt-ignore
  const steps = [
    ["PUT backup?only=state", 409, backup], ["POST channels/room:1", 409, "other", { "idempotency-key": "k" }],
    ["POST channels/live?ephemeral=true", 200, { any: "JSON" }], ["POST broadcast?node=a", 200, "hi"],
    ["POST batch", 200, { publications: [{ channel: "room:1", data: [1], messageId: "m" }, { userId: "" }] }],
    ["POST batch", 400, {}], ["POST batch", 413, { publications: Array(1_001).fill({}) }],
    [`POST messages/${id}`, 200, "hi"], ["POST messages/nobody", 404, "hi"],
    ["POST messages", 200, { connectionIds: [id, "nobody"], text: "hi" }],
    [`PUT streams/${id}?delivery=message`, 200, "hi"], ["PUT streams/nobody", 404, bytes],
    [`PUT streams?ids=${id}&ids=nobody&chunkSize=1024&delivery=chunks`, 200, bytes], ["PUT users/ann?delivery=framed", 200, bytes],
    [`PUT channels/room:1/members/${id}`, 200, { name: "Ann" }], ["PUT channels/room:1/members/nobody", 404],
    ["GET connections?limit=1&node=a", 200], ["GET connections?limit=0", 400], [`GET connections/${id}`, 200], ["GET connections/nobody", 404],
    [`GET connections/${id}/channels`, 200], ["GET connections/nobody/channels", 404], ["GET users/ann", 200],
    ["POST users/nobody/reauthorize", 200],
    ["GET channels?prefix=room", 200], ["GET channels/room:1", 200], ["GET channels/live", 200], ["GET channels/room:1/live", 200],
    ["GET channels/room:1/history?last=5", 200], [`GET channels/room:1/history?after=${kept.offset}&limit=1`, 200],
    ["GET channels/live/history", 501], ["GET users/ann/history", 200], ["GET histories?kind=channel&order=bytes", 200],
    ["GET trace?watch=w&user=ann", 200], ["GET consumers", 200], ["POST consumers/archive/retry", 200], ["POST consumers/none/retry", 404],
    [`POST consumers/archive/events/${failing.id}/skip`, 200], ["POST consumers/archive/events/none/skip", 404],
    ["DELETE consumers/archive", 200], ["DELETE consumers/archive", 404],
    [`DELETE channels/room:1/history/${kept.offset}`, 200], [`DELETE users/ann/history/${inInbox.offset}`, 200],
    ["DELETE channels/room:1/history", 200], ["DELETE channels/live/history", 501], ["DELETE users/ann/history", 200],
    ["POST users/ann/erase", 200], ["POST users/ann/erase", 200, undefined, { accept: "application/x-ndjson" }],
    [`DELETE channels/room:1/members/${id}`, 200], [`DELETE channels/room:1/members/${id}`, 404],
    ["GET actors?prefix=game/", 200], ["GET logs", 200], ["GET logs/job?last=1", 200], ["GET logs/none", 404], ["GET state", 200], ["GET state/key?stale=true", 200],
    ["GET state/key", 304, undefined, { "if-none-match": headers.get("etag") }], ["PUT state/key", 412, bytes, { "if-none-match": "*" }],
    ["DELETE state/key", 412, undefined, { "if-match": '"0"' }], ["DELETE state/key", 200], ["DELETE state/key", 404], ["GET state/key", 404],
    ["GET cluster", 200], ["GET overview", 200], ["GET stats", 200], ["GET openapi.json", 200], ["POST recover", 200],
    [`DELETE connections/${id}?code=4001&reason=bye`, 200], ["DELETE connections/nobody", 404], ["DELETE users/ann?code=4001", 200],
    ["POST drain", 202, { deadlineMs: 100 }], ["DELETE drain", 200], ["POST nodes/a/drain", 202], ["DELETE nodes/a/drain", 200],
    ["POST nodes/none/drain", 404], ["DELETE nodes/none/drain", 404], ["DELETE nodes/none", 404], ["POST shutdown", 202],
  ];
  for (const line of ["GET actors?sleeping=true", "GET actors/game%2F1", "DELETE documents/plan"]) {
    await check(line, 501);
  }
  await checkAddons(empty.nodes[0], seen);
  for (const step of steps) await check(...step);
  // A real removal needs three nodes with disks: see test/cli/data.mixed.test.ts.
  cluster.removeNode = () => Promise.resolve();
  await check("DELETE nodes/gone", 200);
  expect(OPERATIONS.map(({ operationId }) => operationId).filter((each) => !seen.has(each))).toEqual([]);
}, 30_000);

test("a node serves the document with the path at which its API is mounted", async () => {
  await using all = await LogNodes.start(1);
  const server = createServer().listen(0, "127.0.0.1"), [{ cluster, listener }] = all.nodes;
  await once(server, "listening");
  attach(cluster, server, { apiPath: "/my/chat" });
  const mounted = `http://127.0.0.1:${server.address().port}/my/chat`;
  try {
    for (const [url, path] of [[listener.url, "/"], [mounted, "/my/chat"]]) {
      expect(await (await fetch(`${url}/api/openapi.json`)).json()).toEqual({
        ...DOCUMENT,
        servers: [{ url: path }],
      });
    }
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

test(
  "webhooks and calls to a backend are as the document says, and so are the answers that nodes accept",
  async () => {
    const answers = {
      authenticate: {
        allow: true,
        userId: 7,
        expiresAt: Date.now() + 3_600_000,
        claims: { role: "guest" },
        connectionId: "tab",
        channels: { lobby: { info: 1 } },
        tags: { plan: "free" },
      },
      authorize: { allow: true, info: { name: "Ann" } },
      publish: { allow: true, base64: "AQI=" },
      request: { text: "pong" },
    };
    const seen = new Set(), problems = [];
    const server = await listen({
      port: 0,
      async fetch(request) {
        const body = await request.json(), name = body.call ?? "events", answer = answers[name];
        const { parameters, requestBody, responses } = DOCUMENT.webhooks[name].post;
        problems.push(
          ...parameters.filter((header) => !request.headers.has(header.name)),
          ...problemsOf(requestBody, "application/json", body),
          ...answer ? problemsOf(responses[200], "application/json", answer) : [],
        );
        for (const each of [name, ...body.events?.map(({ type }) => `event ${type}`) ?? []]) seen.add(each);
        return answer ? Response.json(answer) : new Response(null, { status: 204 });
      },
    });
    await using _server = { [Symbol.asyncDispose]: () => server.close() };
    const target = { url: server.url, secret: btoa("sixteen bytes or more") };
    const calls = Object.keys(DOCUMENT.webhooks).filter((name) => name !== "events");
    await using all = await LogNodes.start(1, OPTIONS, backend({ ...target, calls }));
    const [cluster] = all.clusters, events = ["message", "deleted", "online", "join", "occupied"];
    await cluster.consume("hooks", { events }, webhook(target)).ready;
    const client = await all.client(all.nodes[0]), room = client.channel("room:1");
    await room.subscribe();
    await cluster.channel("room:1").deleteMessage((await room.publish("hi")).offset);
    await cluster.channel("room:1").publish("of the server");
    client.send(new Uint8Array([1]));
    expect(await client.request("ping")).toBe("pong");
    const expected = [...Object.keys(DOCUMENT.webhooks), ...events.map((type) => `event ${type}`)];
    await until("each call and event", () => expected.every((each) => seen.has(each)));
    expect(problems).toEqual([]);
  },
  30_000,
);
