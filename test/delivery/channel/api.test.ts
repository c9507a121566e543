/** Channels and users over the HTTP API. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { flotillaRoutes, listen, silentLogger } from "../../../mod.ts";
import { Hono } from "../../../src/lib/runtime/packages/hono.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";

let node: ServedNode;
const sinks: Record<string, FakeSink> = {};

beforeAll(async () => {
  node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger }, {
    apiTokens: { all: "all", sender: "send", reader: "read" },
  });
  for (const id of ["ann", "bob"]) {
    const sink = sinks[id] = new FakeSink(systemClock);
    node.cluster.registerConnection(id, { userId: `user ${id}` }, sink);
  }
});
afterAll(async () => await node[Symbol.asyncDispose]());

async function ask(line: string, body?: string, token = "all"): Promise<{ status: number; body: unknown }> {
  const [method = "", path = ""] = line.split(" ");
  const headers = { authorization: `Bearer ${token}`, "content-type": "text/plain" };
  const response = await fetch(`${node.listener.url}/api/${path}`, { method, headers, body: body ?? null });
  return { status: response.status, body: await response.json() };
}

describe("the HTTP API", () => {
  test("the HTTP API subscribes connections to a channel, publishes there, and lists the members", async () => {
    expect(await ask("PUT channels/room%2F1/members/ann", '{"name":"Ann"}')).toMatchObject({ status: 200 });
    // A PUT without a body leaves ann's member info unchanged.
    for (const id of ["ann", "bob"]) {
      expect(await ask(`PUT channels/room%2F1/members/${id}`)).toMatchObject({ status: 200 });
    }
    expect((await ask("POST channels/room%2F1", "hi")).body).toEqual({ connections: 2, unknown: 0 });
    expect([sinks["ann"]?.received, sinks["bob"]?.received]).toEqual([["hi"], ["hi"]]);
    expect((await ask("GET channels/room%2F1")).body).toMatchObject({
      members: [
        { connectionId: "ann", userId: "user ann", info: { name: "Ann" }, nodeId: "a" },
        { connectionId: "bob", userId: "user bob", info: null, nodeId: "a" },
      ],
      history: null,
    });
    expect(await ask("DELETE channels/room%2F1/members/bob")).toMatchObject({ status: 200 });
    expect(await ask("DELETE channels/room%2F1/members/bob")).toMatchObject({ status: 404 });
    expect(await ask("PUT channels/room%2F1/members/nobody")).toMatchObject({ status: 404 });
  });

  test("the HTTP API lists channels in pages", async () => {
    for (const name of ["list:c", "list:a", "list:b", "other"]) await ask(`PUT channels/${name}/members/ann`);
    await ask("PUT channels/list:a/members/bob");
    const first = await ask("GET channels?prefix=list:&limit=2");
    expect(first.body).toEqual({
      channels: [{ name: "list:a", members: 2 }, { name: "list:b", members: 1 }],
      next: "list:b",
    });
    const second = await ask("GET channels?prefix=list:&limit=2&after=list:b");
    expect(second.body).toEqual({ channels: [{ name: "list:c", members: 1 }], next: null });
  });

  test("the HTTP API sends a message to all connections of a user", async () => {
    expect((await ask("POST users/user%20bob", "for bob")).body).toEqual({ connections: 1, unknown: 0 });
    expect(sinks["bob"]?.received.at(-1)).toBe("for bob");
  });

  test("the HTTP API refuses invalid channel names, user ids and member info", async () => {
    expect(await ask(`POST channels/${"x".repeat(256)}`, "x")).toMatchObject({ status: 400 });
    expect(await ask(`POST users/${"x".repeat(300)}`, "x")).toMatchObject({ status: 400 });
    expect(await ask("PUT channels/x/members/ann", "[1]")).toMatchObject({ status: 400 });
    expect(await ask("PUT channels/x/members/ann", JSON.stringify({ x: "x".repeat(1_100) }))).toMatchObject({
      status: 413,
    });
  });

  test("a backend whose token only allows sending may publish, but may neither subscribe clients nor list members", async () => {
    expect(await ask("POST channels/x", "x", "sender")).toMatchObject({ status: 200 });
    expect(await ask("POST users/ann", "x", "sender")).toMatchObject({ status: 200 });
    expect(await ask("PUT channels/x/members/ann", "", "sender")).toMatchObject({ status: 403 });
    expect(await ask("GET channels/x", undefined, "sender")).toMatchObject({ status: 403 });
    expect(await ask("POST channels/x", "x", "reader")).toMatchObject({ status: 403 });
  });
});

test("the HTTP API ignores the parameters of the path at which an application has mounted it", async () => {
  const app = new Hono().route("/teams/:id/:name", flotillaRoutes(node.cluster, { apiToken: "all" }));
  const listener = await listen({ port: 0, fetch: app.fetch });
  const sink = new FakeSink(systemClock);
  node.cluster.registerConnection("cat", { userId: "cat" }, sink);
  await node.cluster.channel("cats").add("cat");
  const paths = ["channels/cats", "users/cat", "messages/cat"];
  const headers = { authorization: "Bearer all", "content-type": "text/plain" };
  for (const path of paths) {
    const url = `${listener.url}/teams/7/red/api/${path}`;
    await (await fetch(url, { method: "POST", headers, body: path })).text();
  }
  await listener.close();
  expect(sink.received).toEqual(paths);
});

test("the HTTP API sends nothing if middleware has consumed the body of the request", async () => {
  const app = new Hono();
  app.use(async (c, next) => {
    await c.req.raw.body?.pipeTo(new WritableStream());
    await next();
  });
  app.route("/", flotillaRoutes(node.cluster, { apiToken: "all" }));
  const listener = await listen({ port: 0, fetch: app.fetch });
  const sink = new FakeSink(systemClock);
  node.cluster.registerConnection("dog", { userId: "dog" }, sink);
  const headers = { authorization: "Bearer all" };
  const answers = [];
  for (const [method, path] of [["POST", "users/dog"], ["PUT", "streams/dog"]] as const) {
    const response = await fetch(`${listener.url}/api/${path}`, { method, headers, body: "hello" });
    answers.push([response.status, (await response.text()).includes("middleware")]);
  }
  await listener.close();
  expect(answers).toEqual([[501, true], [501, true]]);
  expect(sink.received).toEqual([]);
});
