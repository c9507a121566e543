import { expect, test } from "bun:test";
import { VERSION } from "../../../mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

async function start() {
  const nodes = await LogNodes.start(2, {}, { apiTokens: { reader: "read", sender: "send", boss: "all" } });
  const ask = async (path, token = "boss", method = "GET") =>
    await (await fetch(`${nodes.nodes[0].listener.url}/api/${path}`, {
      method,
      headers: { authorization: `Bearer ${token}` },
    })).json();
  const client = await nodes.client(nodes.nodes[1]);
  await client.channel("room").subscribe();
  return Object.assign(nodes, { ask, ann: client });
}

test("any node reports on all nodes, and on the channels of any connection", async () => {
  await using all = await start();
  expect(await all.ask("overview", "reader")).toMatchObject({
    right: "read",
    nodes: [{ nodeId: "a", report: { subscriptions: 0 } }, {
      nodeId: "b",
      connections: 1,
      report: { subscriptions: 1, links: [{ nodeId: "a" }] },
    }],
  });
  expect(await all.ask(`connections/${all.ann.connectionId}/channels`)).toEqual({ channels: ["room"] });
  expect((await all.ask("connections/nobody/channels")).error.code).toBe("not-found");
});

test("a trace has what all nodes do for a user, and nothing else, and shows texts only to the right all", async () => {
  await using all = await start();
  const [a, b] = all.clusters,
    { connectionId } = all.ann,
    traceOf = (token) => all.ask("trace?user=ann&watch=w", token);
  await a.routeText(connectionId, "before");
  await Promise.all([traceOf("boss"), traceOf("reader")]);
  await a.routeText(connectionId, "direct");
  await b.user("ann").publish("personal");
  await a.channel("room").publish("x".repeat(1_000));
  await all.ann.send("from her", { acknowledge: true });
  await Promise.all([
    a.channel("other").publish("no"),
    a.user("bob").publish("no"),
    a.routeText("nobody", "no"),
  ]);
  const { events } = await traceOf("boss");
  expect(events.map(({ kind, nodeId, text, outcome }) => [kind, nodeId, text, outcome]).sort()).toEqual([
    ["message", "a", "direct", "delivered"],
    ["publication", "a", "x".repeat(200), "1 reached"],
    ["publication", "b", "personal", "1 reached"],
    ["received", "b", "from her", undefined],
  ]);
  expect((await traceOf("reader")).events.map(({ text, bytes }) => text ?? bytes).sort()).toEqual([
    1_000,
    6,
    8,
    8,
  ]);
  await Promise.all(Array.from({ length: 300 }, () => a.channel("room").publish("flood")));
  expect(await traceOf("boss")).toMatchObject({ skipped: 100, silent: [] });
  expect((await all.ask("trace?user=ann")).error.code).toBe("malformed");
});

test("only the right all drains another node, or follows a channel", async () => {
  await using all = await start();
  for (const token of ["reader", "sender"]) {
    expect((await all.ask("nodes/b/drain", token, "POST")).error.code).toBe("unauthorized");
    expect((await all.ask("channels/room/live", token)).error.code).toBe("unauthorized");
  }
  expect((await all.ask("nodes/z/drain", "boss", "POST")).error.code).toBe("not-found");
  await all.ask("nodes/b/drain", "boss", "POST");
  await until("the client to move", () => all.ann.nodeId === "a");
  await all.ask("nodes/b/drain", "boss", "DELETE");
  expect(all.clusters.map(({ ready }) => ready)).toEqual([true, true]);
});

test("the keys of the state come in pages, and a log with its newest entries", async () => {
  await using all = await start();
  for (const key of ["a/1", "a/2", "b"]) await all.clusters[0].state.set(key, "");
  expect(await all.ask("state?prefix=a/&limit=1")).toEqual({ keys: ["a/1"], next: "a/1" });
  expect(await all.ask("state?prefix=a/&after=a/1")).toEqual({ keys: ["a/2"], next: null });
  for (const entry of ["old", "new", Uint8Array.of(1)]) await all.clusters[0].log("x/y").append(entry);
  expect(await all.ask("logs/x%2Fy?last=2")).toMatchObject({
    info: { entries: 3 },
    entries: [{ text: "new" }, { base64: "AQ==" }],
  });
});

test("the right monitor shows metrics and nodes, but no content and no names, and changes nothing", async () => {
  await using all = await LogNodes.start(1, { users: { history: { entries: 9 } } }, {
    apiTokens: { m: "monitor" },
  });
  const [{ cluster, listener }] = all.nodes;
  await (await all.client(all.nodes[0], {}, "private")).channel("private").subscribe();
  await Promise.all([
    cluster.user("ann").publish("private"),
    cluster.state.set("metrics", "private"),
    cluster.log("api/stats").append("private"),
  ]);
  const ask = async (path, method = "GET") => {
    const response = await fetch(listener.url + path, { method, headers: { authorization: "Bearer m" } });
    return { path, status: response.status, text: await response.text() };
  };
  for (const path of ["/metrics", "/api/cluster", "/api/overview", "/api/stats"]) {
    expect(await ask(path)).toEqual({ path, status: 200, text: expect.not.stringContaining("private") });
  }
  expect((await ask("/metrics")).text).toContain(`flotilla_build_info{version="${VERSION}"} 1`);
  const closed =
    "users/ann/history state/metrics logs/api%2Fstats channels connections trace?user=ann&watch=w";
  for (const path of [...closed.split(" ").map((each) => `/api/${each}`), "/logs/api/stats"]) {
    expect(await ask(path)).toMatchObject({ path, status: 403 });
  }
  for (const path of ["/logs/api/stats", "/api/broadcast", "/api/drain"]) {
    expect(await ask(path, "POST")).toMatchObject({ path, status: 403 });
  }
});
