import { expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { createCluster, silentLogger } from "../../../mod.ts";
import { ACTORS_TOPIC } from "../../../src/node/observe/actors.ts";
import { DOCUMENT, problemsOf } from "../../support/openapi.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

const ALARM = Date.UTC(2100, 0);

class Room extends Actor {
  onConnect(connection) {
    connection.send("hello");
  }
  onRequest(text) {
    this.storage.set("text", text);
    this.setAlarm(ALARM);
  }
}

const serve = { apiTokens: { read: "read", monitor: "monitor" } };

async function get({ listener }, path, token = "read") {
  const response = await fetch(`${listener.url}/api/${path}`, {
    headers: { authorization: `Bearer ${token}` },
  });
  return { status: response.status, ...await response.json() };
}

test("the API lists the running actors of all nodes in order and in pages, for the right read", async () => {
  await using site = await Site.start(2, { room: Room, hall: Room }, { serve });
  const [a, b] = site.nodes;
  await b.all.get("room", "<b>").request("x".repeat(1_000));
  await a.all.get("room", "c").request("");
  await b.all.get("room", "d").request("");
  for (const node of [a, b]) await site.plain(node, "hall/1").hears(1);

  const { status, ...page } = await get(a, "actors"), { actors } = page;
  expect(actors.map(({ name, nodeId, connections, alarm }) => [name, nodeId, connections, alarm])).toEqual([
    ["hall/1", a.cluster.nodeId, 2, null],
    ["room/<b>", b.cluster.nodeId, 0, ALARM],
    ["room/c", a.cluster.nodeId, 0, ALARM],
    ["room/d", b.cluster.nodeId, 0, ALARM],
  ]);
  expect([status, page.next, page.unknown, Math.round(actors[1].bytes / 100)]).toEqual([200, null, 0, 10]);
  expect(problemsOf(DOCUMENT.paths["/api/actors"].get.responses[200], "application/json", page)).toEqual([]);
  expect(await get(b, "actors?prefix=room/&limit=2")).toMatchObject({
    actors: actors.slice(1, 3),
    next: "room/c",
  });
  expect(await get(b, "actors?limit=1&after=room/c")).toMatchObject({ actors: actors.slice(3), next: null });
  expect([(await get(a, "actors", "monitor")).status, (await get(a, "actors?limit=0")).status]).toEqual([
    403,
    400,
  ]);
  expect((await get(a, "overview", "monitor")).nodes.map(({ report }) => report.actors.running)).toEqual([
    2,
    2,
  ]);
}, 30_000);

test("the list counts a node that does not answer, but not one without actors", async () => {
  const clusterName = "listing";
  await using site = await Site.start(2, { room: Room }, { serve, cluster: { clusterName } });
  const [a, b] = site.nodes;
  await using plain = createCluster({ dev: true, logger: silentLogger, clusterName, nodes: [a.url] });
  await plain.start();
  await until("the third node", () => a.cluster.view().nodes.length === 3);
  await a.all.get("room", "1").request("");
  await b.all.get("room", "2").request("");
  expect(await get(a, "actors")).toMatchObject({
    actors: [{ name: "room/1" }, { name: "room/2" }],
    unknown: 0,
  });
  plain.onNodeRequest(ACTORS_TOPIC, () => Promise.reject(new Error("a fault")));
  expect(await get(a, "actors")).toMatchObject({
    actors: [{ name: "room/1" }, { name: "room/2" }],
    unknown: 1,
  });
}, 30_000);
