import { describe, expect, test } from "bun:test";
import { Hocuspocus } from "@hocuspocus/server";
import { createServer } from "node:http";
import * as Y from "yjs";
import { attach, createCluster, silentLogger } from "../../../mod.ts";
import { frameOf } from "../../../src/addons/hocuspocus/frames.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

const MIB = 1_048_576;
const updateFrame = (name, update) => concatBytes(frameOf(name, 0, 2, update.length), update);

describe("the pages of a document", () => {
  test("share edits, cursors and stateless messages across nodes, with either provider", async () => {
    const onStateless = async ({ document, payload }) => document.broadcastStateless(`${payload}!`);
    await using site = await Site.start(2, { template: "Hi", hooks: { onStateless } });
    const [a, b] = site.nodes, name = "notes/Über uns";
    const ann = site.page(a, name);
    ann.provider.awareness.setLocalState({ name: "ann" });
    await ann.saved();
    const bob = site.plainPage(b, name), cy = site.page(b, name);
    bob.provider.awareness.setLocalState({ name: "bob" });
    await bob.shows("Hi");
    bob.type(" there");
    await Promise.all([ann.shows("Hi there"), cy.saved(), site.stored(name, "Hi there")]);
    await until("all cursors", () => [ann, bob, cy].every(({ cursors }) => cursors().join() === "ann,bob"));
    ann.provider.sendStateless("ping");
    await until("the message", () => cy.stateless.length > 0 && ann.stateless.length > 0);
    bob.leave();
    await until("the cursor to go", () => ann.cursors().join() === "ann");
    expect([ann.stateless, cy.stateless, ann.ends, cy.ends]).toEqual([["ping!"], ["ping!"], [], []]);
  });

  test("show an edit as saved only when the store has it", async () => {
    await using site = await Site.start(1);
    const [a] = site.nodes, ann = site.page(a, "plan"), bob = site.page(a, "plan");
    await Promise.all([ann.saved(), bob.saved()]);
    const release = site.holdAppends(a);
    ann.type("one");
    ann.type(" two");
    await bob.shows("one two");
    // This passes the same socket after any confirmation that was sent with the edits.
    bob.provider.awareness.setLocalState({ name: "bob" });
    await until("the cursor", () => ann.cursors().length > 0);
    expect(ann.provider.unsyncedChanges).toBe(2);
    expect(a.cluster.stats().memory.unhandled).toBeGreaterThan(0);
    release();
    await ann.saved();
  });

  test("get a paste of 8 MiB, although other messages may have only 1 MiB", async () => {
    await using site = await Site.start(2);
    const [a, b] = site.nodes,
      ann = site.page(a, "book"),
      bob = site.page(b, "book"),
      paste = "0123456789abcdef".repeat(MIB / 2);
    await Promise.all([ann.saved(), bob.saved()]);
    ann.type(paste);
    await ann.saved();
    await until("the paste", () => bob.text.length === paste.length);
    const late = site.plainPage(a, "book");
    await late.synced();
    expect([late.text.toString() === paste, ann.ends, bob.ends]).toEqual([true, [], []]);
  }, 60_000);

  test("may fill a document to just below its limit with one message, under the longest name", async () => {
    const documentBytesMax = 2 * MIB, name = "n".repeat(480), draft = new Y.Doc();
    await using site = await Site.start(1, { documentBytesMax });
    const ann = site.page(site.nodes[0], name);
    await ann.saved();
    draft.clientID = ann.doc.clientID;
    draft.getText("text").insert(0, "x".repeat(MIB));
    const paste = "x".repeat(documentBytesMax - (Y.encodeStateAsUpdate(draft).length - MIB) - 8);
    ann.type(paste);
    await until("the answer", () => ann.isSaved() || ann.ends.length > 0);
    expect([ann.ends, ann.socket.closes]).toEqual([[], []]);
    await site.stored(name, paste);
  }, 30_000);

  test("get no broadcast, and their documents are in no list and reach no consumer", async () => {
    await using site = await Site.start(1, { cluster: { channels: { "*": { history: { entries: 10 } } } } });
    const [{ cluster }] = site.nodes, events = [];
    const all = ["message", "occupied", "vacated", "join", "leave"];
    await cluster.consume("all", { events: all }, (batch) => events.push(...batch)).ready;
    const ann = site.page(site.nodes[0], "plan");
    ann.provider.awareness.setLocalState({ name: "ann" });
    ann.type("one");
    await ann.saved();
    expect(await cluster.broadcast("hello")).toEqual({ connections: 0, unknown: 0 });
    expect([
      await cluster.logs(),
      await cluster.histories(),
      await cluster.node.channels.channelList.page({ prefix: "", after: "", limit: 9 }),
    ])
      .toEqual([[], [], []]);
    ann.leave();
    await site.unloaded();
    await cluster.channel("room").publish("end");
    await until("the last event", () => events.length > 0);
    expect(events.map(({ type, channel }) => [type, channel])).toEqual([["message", "room"]]);
  });
});

describe("a client", () => {
  test("opens 300 documents at once on one socket, with long tokens and a slow hook", async () => {
    const onAuthenticate = () => new Promise((resolve) => setTimeout(resolve, 20));
    await using site = await Site.start(1, { hooks: { onAuthenticate, onLoadDocument: undefined } });
    const [a] = site.nodes, socket = site.socket(a), token = "t".repeat(900);
    const pages = Array.from({ length: 300 }, (_, at) => site.page(a, `page ${at}`, { socket, token }));
    await until("all pages", () => pages.every(({ isSaved, ends }) => isSaved() || ends.length > 0));
    expect([socket.closes, pages.flatMap(({ ends }) => ends)]).toEqual([[], []]);
  }, 30_000);

  test("stays connected while it sends nothing", async () => {
    await using site = await Site.start(1, { hooks: { timeout: 300 } });
    const ann = site.plainPage(site.nodes[0], "plan");
    await ann.synced();
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    expect(ann.ends).toEqual([]);
  });

  test("has a cursor that comes and goes with its socket, also after a change of nodes", async () => {
    await using site = await Site.start(3);
    const [a, b, c] = site.nodes, ann = site.page(a, "plan"), bob = site.page(b, "plan");
    ann.provider.setAwarenessField("name", "ann");
    await until("her cursor", () => bob.cursors().includes("ann"));
    // Her old socket is dead, and its node has not noticed.
    const socket = site.socket(b), { awareness } = ann.provider;
    const again = site.page(b, "plan", { socket, doc: ann.doc, awareness });
    await again.synced();
    ann.provider.detach();
    again.provider.setAwarenessField("at", 1);
    const cy = site.page(c, "plan");
    await until("a newcomer to see her", () => cy.cursors().includes("ann"));
    socket.disconnect();
    await until("her cursor to go", () => ![...bob.cursors(), ...cy.cursors()].includes("ann"));
    expect(bob.ends).toEqual([]);
  });
});

describe("a client that is refused", () => {
  test("creates no log, even a thousand times", async () => {
    await using site = await Site.start(1, { template: "Hi" });
    const [a] = site.nodes, doc = new Y.Doc(), refusals = [];
    doc.getText("text").insert(0, "mine");
    await Promise.all(Array.from({ length: 20 }, async (_, at) => {
      const socket = new WebSocket(`${a.url}/collab`);
      socket.onmessage = ({ data }) => refusals.push(data);
      await new Promise((done) => socket.onopen = done);
      for (let each = 0; each < 50; each++) {
        socket.send(frameOf(`${at}/${each}`, 2, 0, "wrong"));
        socket.send(updateFrame(`${at}/${each}`, Y.encodeStateAsUpdate(doc)));
      }
    }));
    await until("the refusals", () => refusals.length === 1_000);
    const plain = site.plainPage(a, "plan", "wrong"), page = site.page(a, "plan", { token: "wrong" });
    await until("two more", () => plain.ends.length > 0 && page.ends.length > 0);
    expect([await site.logs(), plain.ends, page.ends, site.saves]).toEqual([
      [],
      [4403],
      ["permission-denied"],
      [],
    ]);
  }, 30_000);

  test.each([
    ["malformed-update", (page) => {
      const doc = new Y.Doc();
      doc.getText("text").insert(0, "half");
      page.socket.send(updateFrame("plan", Y.encodeStateAsUpdate(doc).slice(0, -1)));
    }],
    ["document-too-large", (page) => page.type("x".repeat(10_001))],
  ])("for a %s loses only that document, and writes nothing", async (reason, misbehave) => {
    await using site = await Site.start(1, { documentBytesMax: 10_000, template: "Hi" });
    const [a] = site.nodes, ann = site.page(a, "plan"), other = site.page(a, "other", { socket: ann.socket });
    const bob = site.page(a, "plan");
    await Promise.all([ann, other, bob].map(({ saved }) => saved()));
    await until("the log to rest", async () => (await site.log("plan")).entries.length === 3);
    misbehave(ann);
    await until("the end", () => ann.ends.length > 0);
    // Hocuspocus would close the socket after a thousand of these.
    for (let count = 0; count < 1_100; count++) ann.type(".");
    other.type("!");
    await other.saved();
    expect([ann.ends, other.ends, bob.ends, bob.text.toString()]).toEqual([[reason], [], [], "Hi"]);
    expect([(await site.log("plan")).entries.length, site.database.has("plan"), ann.isSaved()]).toEqual([
      3,
      false,
      false,
    ]);
  });

  test("can still open and shorten a full document, and y-websocket does not send too much again", async () => {
    await using site = await Site.start(1, { documentBytesMax: 10_000, template: "x".repeat(20_000) });
    const [a] = site.nodes, plain = site.plainPage(a, "plan"), ann = site.page(a, "plan");
    await Promise.all([plain.synced(), ann.saved()]);
    plain.type("more");
    await until("the end", () => plain.ends.length > 0);
    ann.text.delete(0, 19_999);
    await site.stored("plan", "x");
    await until("room", async () => (await site.log("plan")).entries.length > 2);
    const late = site.page(a, "plan");
    await late.saved();
    ann.type("y");
    await late.shows("xy");
    expect([plain.ends, plain.provider.shouldConnect, ann.ends]).toEqual([[4413], false, []]);
  });

  test("for one message above the limit makes y-websocket give up", async () => {
    await using site = await Site.start(1, { documentBytesMax: 2 * MIB });
    const plain = site.plainPage(site.nodes[0], "plan");
    await plain.synced();
    plain.type("x".repeat(3 * MIB));
    await until("the end", () => !plain.provider.shouldConnect);
    // Bun itself closes the first socket.
    expect(plain.ends).toEqual(globalThis.Bun === undefined ? [4413] : [1009, 4413]);
  });

  test("is told why, for a wrong name", async () => {
    await using site = await Site.start(1);
    const long = site.page(site.nodes[0], "x".repeat(481));
    await until("the answer", () => long.ends.length > 0);
    expect(long.ends).toEqual(["invalid-name"]);
  });

  test("is closed after a hundred wrong tokens", async () => {
    await using site = await Site.start(1);
    const socket = new WebSocket(`${site.nodes[0].url}/collab`);
    let guesses = 0;
    socket.onopen = socket.onmessage = () => guesses++ < 200 && socket.send(frameOf("plan", 2, 0, "wrong"));
    const { code } = await new Promise((done) => socket.onclose = done);
    expect([code, guesses]).toEqual([4205, 101]);
  });

  test("may send little before its token, and a page that has sent more loses nothing", async () => {
    await using site = await Site.start(1);
    const [a] = site.nodes, token = Promise.withResolvers(), paste = "x".repeat(100_000);
    const ann = site.page(a, "plan", { token: () => token.promise });
    await until("the socket to open", () => ann.socket.webSocket?.readyState === 1);
    ann.type(paste);
    await until("the close", () => ann.socket.closes.length > 0);
    token.resolve("write");
    await site.stored("plan", paste);
    expect(ann.socket.closes[0]).toBe(4205);
  });

  test("is closed instead of missing a frame, whatever slowConsumer says", async () => {
    await using site = await Site.start(1, { cluster: { slowConsumer: "drop", clientBytesMax: 2 * MIB } });
    const [a] = site.nodes,
      ann = site.page(a, "plan"),
      direct = await a.hocuspocus.openDirectConnection("plan");
    await ann.saved();
    const paste = () => direct.transact((doc) => doc.getText("text").insert(0, "x".repeat(8 * MIB)));
    await Promise.all([paste(), paste()]);
    await until("the close", () => ann.socket.closes.length > 0);
    expect(ann.socket.closes[0]).toBe(4008);
  });
});

describe("documents()", () => {
  test("names a wrong option, a Server and a second call", async () => {
    const cluster = createCluster({ dev: true, logger: silentLogger }), hocuspocus = new Hocuspocus();
    expect(() => documents(cluster, hocuspocus, { path: "collab/" })).toThrow(/path.*"collab\/"/);
    expect(() => documents(cluster, hocuspocus, { keepMS: 5 })).toThrow(/keepMs/);
    expect(() => documents(cluster, { hocuspocus })).toThrow(/not a Server/);
    documents(cluster, hocuspocus);
    expect(() => documents(cluster, new Hocuspocus())).toThrow(/once for each node/);
    await cluster.shutdown({ force: true });
  });

  test("serves the root, as Hocuspocus's own server does, beside the other sockets of a node", async () => {
    await using site = await Site.start(2, { path: "/" });
    const [ann, bob] = site.nodes.map((node) => site.page(node, "plan"));
    ann.type("one");
    await bob.shows("one");
    expect(ann.ends).toEqual([]);
  });

  test("works with attach(), and leaves the application its pages below the path", async () => {
    await using site = await Site.start(1);
    const [{ cluster, all }] = site.nodes, server = createServer((_, response) => response.end("a page"));
    await new Promise((done) => server.listen(0, "127.0.0.1", done));
    const attached = attach(cluster, server, { protocols: [all] }),
      host = `127.0.0.1:${server.address().port}`;
    try {
      const ann = site.plainPage({ url: `ws://${host}` }, "plan"), paste = "x".repeat(2 * MIB);
      await ann.synced();
      ann.type(paste);
      await site.page(site.nodes[0], "plan").shows(paste);
      expect(await (await fetch(`http://${host}/collab/plan`)).text()).toBe("a page");
    } finally {
      await attached.close();
      server.closeAllConnections();
      server.close();
    }
  });
});
