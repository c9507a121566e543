/** The routes that list, erase, back up and restore, on real sockets. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Hono } from "hono";
import { FlotillaError, flotillaRoutes } from "../../mod.ts";
import { linesOf } from "../../src/lib/codec/json_lines.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const history = { entries: 100 };

async function start() {
  const apiTokens = { all: "all", read: "read", send: "send", monitor: "monitor" };
  const nodes = await LogNodes.start(1, { channels: { "*": { history } }, users: { history } }, {
    apiTokens,
  });
  const [{ cluster, listener }] = nodes.nodes;
  const ask = (line, { token = "all", body, headers } = {}) =>
    fetch(`${listener.url}/api/${line.split(" ")[1]}`, {
      method: line.split(" ")[0],
      body,
      headers: { authorization: `Bearer ${token}`, ...headers },
    });
  const json = async (...args) => await (await ask(...args)).json();
  const texts = async (path) => (await json(`GET ${path}/history`)).messages.map(({ text }) => text);
  return Object.assign(nodes, { cluster, ask, json, texts });
}

test("histories are listed in pages, and erased by message, by history and by user", async () => {
  await using node = await start();
  const { cluster, json, texts } = node, room = cluster.channel("a/ü");
  const { offset } = await room.publish("password");
  await room.publish("stays");
  await (await node.client(node.nodes[0])).channel("a/ü").publish("of ann");
  await cluster.user("ann").publish("x".repeat(500));
  await cluster.user("bob").publish("y");
  expect(await json("GET histories?order=bytes&limit=2&prefix=&after=")).toMatchObject({
    histories: [{ kind: "user", name: "ann" }, { name: "a/ü", entries: 3 }],
    next: null,
  });
  const first = await json("GET histories?limit=2");
  expect(await json(`GET histories?after=${encodeURIComponent(first.next)}`)).toMatchObject({
    histories: [{ name: "bob" }],
    next: null,
  });
  expect(await json(`DELETE channels/a%2F%C3%BC/history/${offset}`)).toMatchObject({ messages: 1 });
  expect(await json("DELETE users/bob/history")).toMatchObject({ messages: 1 });
  expect(await json("POST users/ann/erase")).toMatchObject({ messages: 2 });
  expect(await Promise.all(["channels/a%2F%C3%BC", "users/ann", "users/bob"].map(texts))).toEqual([
    ["stays"],
    [],
    [],
  ]);
  for (const line of ["GET histories?order=big", "DELETE users/bob/history/big", "PUT backup?only=big"]) {
    expect((await json(line)).error).toEqual({
      code: "invalid-option",
      message: expect.stringContaining("big"),
    });
  }
  // An empty variable in a script must not turn the deletion of one message into that of all.
  expect((await json("DELETE channels/a%2F%C3%BC/history/")).error.code).toBe("not-found");
});

test("erasing a user reports its progress and its failure to a caller that accepts lines", async () => {
  await using node = await start();
  const failure = Promise.withResolvers(), progress = { histories: 1, totalHistories: 2, messages: 3 };
  node.cluster.user = () => ({ erase: ({ onProgress }) => (onProgress(progress), failure.promise) });
  const lines = linesOf(
    await node.ask("POST users/ann/erase", { headers: { accept: "application/x-ndjson" } }),
  );
  expect((await lines.next()).value).toEqual({ progress });
  failure.reject(new FlotillaError("unavailable", "gone"));
  expect((await Array.fromAsync(lines)).at(-1)).toEqual({ error: { code: "unavailable", message: "gone" } });
});

test("only the right all may list, erase, back up, restore and remove nodes", async () => {
  await using node = await start();
  const lines = [
    "GET histories",
    "GET backup",
    "PUT backup",
    "POST users/users/erase",
    "DELETE users/a/history",
    "DELETE channels/a/history/1",
    "DELETE nodes/a",
  ];
  for (const token of ["read", "send", "monitor"]) {
    for (const line of lines) {
      expect([line, token, (await node.json(line, { token })).error.code]).toEqual([
        line,
        token,
        "unauthorized",
      ]);
    }
  }
});

test("an application keeps its own /api/backup", async () => {
  await using node = await start();
  const app = new Hono().get("/api/backup", (c) => c.text("ours")).route("/", flotillaRoutes(node.cluster));
  expect(await (await app.request("/api/backup")).text()).toBe("ours");
});

test("a backup restores into an empty cluster, but not if it is cut, or into a cluster with data", async () => {
  await using from = await start();
  await using to = await start();
  const text = "x".repeat(900_000);
  for (const name of "abc") await from.cluster.channel(name).publish(text);
  const body = await (await from.ask("GET backup")).bytes();
  expect((await to.json("PUT backup", { body: body.subarray(0, -1) })).error.code).toBe("malformed");
  expect(await to.json("PUT backup", { body })).toMatchObject({ logs: 3, bytes: body.length });
  expect((await to.texts("channels/c"))[0] === text).toBe(true);
  expect((await to.json("PUT backup", { body })).error.code).toBe("conflict");
});

test.each([[0, 0], [1, 0], [5, 0], [2, 20]])(
  "a backup that fails after %d chunks and %d ms is no complete response",
  async (chunks, ms) => {
    await using node = await start();
    node.cluster.backup = () =>
      ReadableStream.from(async function* () {
        for (let count = 0; count < chunks; count++) yield new Uint8Array(100);
        if (ms > 0) await sleep(ms);
        throw new FlotillaError("unavailable", "gone");
      }());
    const ending = await node.ask("GET backup").then(async (
      response,
    ) => (await response.bytes(), response.status)).catch(() => "broken");
    expect(chunks === 0 ? [503] : [500, "broken"]).toContain(ending);
  },
);

test("a backup ends when its reader leaves", async () => {
  await using node = await start();
  let isCancelled = false;
  node.cluster.backup = () =>
    new ReadableStream({
      pull: (controller) => sleep(5).then(() => isCancelled || controller.enqueue(new Uint8Array(65_536))),
      cancel: () => void (isCancelled = true),
    });
  await (await node.ask("GET backup")).body.cancel();
  await until("the backup is cancelled", () => isCancelled);
});
