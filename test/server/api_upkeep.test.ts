/** The routes that look after actors and documents, through nodes that have neither. */
import { Hocuspocus } from "@hocuspocus/server";
import { afterAll, beforeAll, expect, test } from "bun:test";
import * as Y from "yjs";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const ODD = "a/b?c#d%41 <é>";
const ALARM = Date.UTC(2100, 0);

class Game extends Actor {
  onRequest() {
    this.storage.set("round", { base64: "is JSON" });
    this.storage.set("map", Uint8Array.of(1, 2));
    this.setAlarm(ALARM, { name: "end", data: [1] });
  }
}

let nodes;
let guest;
let games;
let papers;
let editors;

beforeAll(async () => {
  nodes = await LogNodes.start(3);
  guest = await nodes.add("guest", { guest: true, bootstrapExpect: undefined });
  games = actors(nodes.clusters[1], { game: Game }, { idleMs: 50 });
  const onLoadDocument = async ({ documentName }) => {
    if (documentName === "broken") throw new Error("the password");
  };
  editors = [new Hocuspocus({ onLoadDocument }), new Hocuspocus({ onLoadDocument })];
  papers = documents(nodes.clusters[1], editors[0]);
  documents(nodes.clusters[2], editors[1]);
}, 30_000);
afterAll(() => nodes[Symbol.asyncDispose]());

async function ask({ listener }, line, body) {
  const [method, path] = line.split(" ");
  const response = await fetch(`${listener.url}/api/${path}`, { method, body });
  return { status: response.status, ...await response.json() };
}

test.each(["member", "guest"])("a %s lists, reads, repairs and erases a sleeping actor", async (role) => {
  const node = role === "guest" ? guest : nodes.nodes[0];
  const name = `game/${role}${ODD}`;
  const path = `actors/${encodeURIComponent(name)}`;
  const game = games.get("game", role + ODD);
  await game.request("");
  await until("it to sleep", async () => (await games.list()).actors[0].nodeId === null);
  expect((await ask(node, "GET actors")).actors).toEqual([]);
  expect(await ask(node, "GET actors?sleeping=true&prefix=game/"))
    .toMatchObject({ actors: [{ name, nodeId: null, version: 1 }], next: null, unknown: 0 });
  expect(await ask(node, `GET ${path}`)).toEqual({
    status: 200,
    name,
    version: 1,
    storage: { round: { base64: "is JSON" } },
    storageBase64: { map: "AQI=" },
    alarms: [{ name: "end", time: ALARM, data: [1] }],
  });

  const wrong = ["", "[]", '{"sett":{}}', '{"set":[]}', '{"set":{"a":1e999}}', '{"setBase64":{"a":"?"}}'];
  for (const body of wrong) {
    expect([body, (await ask(node, `POST ${path}/repair`, body)).status]).toEqual([body, 400]);
  }
  const repair = {
    set: { turn: "ann" },
    setBase64: { map: "Aw==" },
    delete: ["round"],
    cancelAlarms: ["end"],
  };
  expect((await ask(node, `POST ${path}/repair`, JSON.stringify(repair))).status).toBe(200);
  expect(await game.inspect()).toEqual({
    version: 1,
    storage: { map: Uint8Array.of(3), turn: "ann" },
    alarms: [],
  });

  expect(await ask(node, `DELETE ${path}`)).toEqual({ status: 200, erased: true });
  expect([await game.storage(), (await ask(node, "GET actors/game")).status]).toEqual([undefined, 400]);
});

test.each([ODD, "..", "-"])("a guest lists, reads and erases the document %s", async (name) => {
  const path = name === ".." ? "documents/-?literal=.." : `documents/${encodeURIComponent(name)}`;
  await papers.edit(name, (doc) => {
    doc.getText("text").insert(0, "deleted kept");
    doc.getText("text").delete(0, 8);
    doc.getMap("map").set("bytes", Uint8Array.of(1));
    doc.getArray("list").push([1, "two"]);
    doc.getXmlFragment("xml").push([new Y.XmlElement("p")]);
  });
  expect(await ask(guest, "GET documents")).toMatchObject({ documents: [{ name }], next: null });
  const { content, base64 } = await ask(guest, `GET ${path}`);
  expect(content).toEqual({
    text: "kept",
    map: { bytes: { base64: "AQ==" } },
    list: [1, "two"],
    xml: "<p></p>",
  });
  const copy = new Y.Doc();
  Y.applyUpdate(copy, Buffer.from(base64, "base64"));
  expect([copy.getText("text").toString(), atob(base64).includes("deleted")]).toEqual(["kept", false]);
  expect(await ask(guest, `DELETE ${path}`)).toEqual({ status: 200, erased: true });
  expect([(await ask(guest, `GET ${path}`)).status, await papers.read(name)]).toEqual([404, undefined]);
});

test("the error of a hook stays on its node", async () => {
  const { status, error } = await ask(guest, "GET documents/broken");
  expect([status, error.message.includes("password")]).toEqual([502, false]);
});

test("the overview counts a document once, however many nodes have it open", async () => {
  const opening = editors.flatMap((editor) =>
    ["one", "two"].map((name) => editor.openDirectConnection(name))
  );
  const connections = await Promise.all(opening);
  expect((await ask(nodes.nodes[0], "GET overview")).documents).toBe(2);
  for (const connection of connections) await connection.disconnect();
});
