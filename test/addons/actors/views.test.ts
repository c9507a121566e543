/** What pages see of an actor's views, on real sockets. patches.test.ts has the size of patches. */
import { afterAll, describe, expect, test } from "bun:test";
import net from "node:net";
import { join } from "node:path";
import { z } from "zod";
import { silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, typed } from "../../../src/addons/events/mod.ts";
import { ViewReader } from "../../../src/addons/events/views.ts";
import { actorStore } from "../../../src/addons/stores/mod.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { releaseFolder } from "../../support/release.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

afterAll(removeFolders);

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Shows a field. `boards` gets the instances. */
function boardOf(Base, boards = []) {
  return class extends Base {
    static events = defineEvents({ calls: { show: { input: z.unknown() }, ping: {} } });
    calls = { show: (shown) => void (this.shown = shown), ping: () => {} };
    shown = null;
    onStart() {
      boards.push(this);
    }
    view() {
      return this.shown;
    }
    show(shown) {
      this.shown = shown;
      this.refresh();
    }
  };
}

/** `ends` has the errors that the page has shown. */
async function open(url, makeStore = actorStore) {
  const store = makeStore({ url: `${url}/ws?user=ann`, options: { logger: silentLogger } }, "board", "1");
  const page = { views: [], ends: [], get: store.get, call: (...call) => store.get().call(...call) };
  page[Symbol.dispose] = store.subscribe(({ view, error }) => {
    if (view !== undefined && view !== page.views.at(-1)) page.views.push(view);
    if (error !== null) page.ends.push(error.message);
  });
  await until("the first view", () => page.views.length > 0);
  return page;
}

/** A way to a node. Towards the client, it carries only `allowed` more bytes. */
async function linkTo({ url }) {
  const sockets = [], link = { allowed: Infinity, bytes: 0, connections: 0 };
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ port: Number(new URL(url).port), host: "127.0.0.1", noDelay: true });
    let waiting = Buffer.alloc(0);
    const timer = setInterval(() => {
      const part = waiting.subarray(0, Math.min(link.allowed, waiting.length));
      waiting = waiting.subarray(part.length);
      link.allowed -= part.length;
      link.bytes += part.length;
      if (part.length > 0) near.write(part);
    }, 2);
    link.connections++;
    sockets.push(near, far);
    near.on("data", (data) => far.write(data)).on("close", () => (clearInterval(timer), far.destroy()));
    far.on("data", (data) => waiting = Buffer.concat([waiting, data]));
    for (const socket of [near, far]) socket.on("error", () => {});
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  link.url = `ws://127.0.0.1:${server.address().port}`;
  link[Symbol.dispose] = () => (sockets.forEach((socket) => socket.destroy()), server.close());
  return link;
}

async function start(count = 1, settings = {}) {
  const boards = [], site = await Site.start(count, { board: boardOf(Actor, boards) }, settings);
  await site.nodes[0].all.get("board", "1").request("").catch(() => {});
  return Object.assign(site, { board: boards[0] });
}

const nested = (depth) => Array.from({ length: depth }).reduce((inner) => [inner], 0);

describe("refresh()", () => {
  test("shows each state of a timer, also while the store takes no write", async () => {
    await using site = await start();
    const { heard, hears } = site.plain(site.nodes[0], "board/1");
    await hears(1);
    const { store } = site.nodes[0].cluster.node.logs, { write } = store, stalled = Promise.withResolvers();
    store.write = (...given) => stalled.promise.then(() => write.apply(store, given));
    for (const tick of [1, 2, 3]) await pause(1).then(() => site.board.show(tick));
    await hears(4);

    site.board.storage.set("score", 4);
    site.board.show(4);
    await pause(50);
    const beforeKept = heard.map((text) => JSON.parse(text).view);
    stalled.resolve();
    await hears(5);
    expect(beforeKept).toEqual([null, 1, 2, 3]);
  });

  test("in view() does not have it computed for ever", async () => {
    let count = 0;
    class Restless extends boardOf(Actor) {
      view() {
        if (++count < 1_000) this.refresh();
        return null;
      }
    }
    await using site = await Site.start(1, { board: Restless });
    using page = await open(site.nodes[0].url);
    await page.call("ping");
    expect(count).toBeLessThan(10);
  });
});

describe("what JSON would change", () => {
  test.each([
    ["view.players is a Map", { players: new Map([["ann", 1]]) }],
    ["view[0].since is a Date, which JSON does not keep; use getTime()", [{ since: new Date(0) }]],
    ["view.x is NaN", { x: NaN }],
    ["view is a Uint8Array", new Uint8Array(1)],
    ["is nested more than 256 levels deep", nested(100_000)],
  ])("closes the clients of a view, and the log says: %s", async (problem, shown) => {
    await using site = await start();
    const { closed, hears } = site.plain(site.nodes[0], "board/1");
    await hears(1);
    site.board.show(shown);
    expect([(await closed)[0], site.complaints]).toEqual([1011, [expect.stringContaining(problem)]]);
  });

  test("does not include 256 levels, but set() refuses more", async () => {
    await using site = await start();
    using page = await open(site.nodes[0].url);
    site.board.storage.set("deep", nested(256));
    for (const depth of [255, 256]) {
      site.board.show(nested(depth));
      await until("the view", () => JSON.stringify(page.get().view) === JSON.stringify(nested(depth)));
    }
    for (const depth of [257, 100_000]) {
      let refusal;
      site.board.onRequest = () => {
        try {
          site.board.storage.set("deep", nested(depth));
        } catch (thrown) {
          refusal = thrown;
        }
      };
      await site.nodes[0].all.get("board", "1").request("");
      const { code, message } = refusal;
      expect([code, message.includes("256 levels"), message.length < 300]).toEqual([
        "invalid-option",
        true,
        true,
      ]);
    }
  });
});

describe.each([["its host", 0], ["another node", 1]])("a slow client of %s", (_where, at) => {
  const DELIVERY_MS = 300;
  const settings = { cluster: { deliveryTimeoutMs: DELIVERY_MS } };
  const picture = (number) => ({ number, dots: `${number % 10}😀`.repeat(100_000) });

  test("gets the view that it has begun, and then the newest, whatever it calls meanwhile", async () => {
    await using site = await start(2, settings);
    using link = await linkTo(site.nodes[at]);
    const { client, ends } = await site.sdk(link, "board/1"), reader = new ViewReader(), numbers = [];
    client.on("message", (data) => (reader.read(data), numbers.push(reader.view?.number)));
    await typed(client).call("ping");
    link.allowed = 0;
    const calls = [];
    for (let number = 1; number <= 8; number++) {
      site.board.show(picture(number));
      calls.push(typed(client).call("ping"));
      await pause(DELIVERY_MS / 4);
    }
    link.allowed = Infinity;
    await until("the newest view", () => numbers.includes(8));
    await Promise.all(calls);
    expect([numbers.filter(Boolean), ends, link.connections]).toEqual([[1, 8], [], 1]);
  });

  test("in a page gets replies between the parts of a long view", async () => {
    await using site = await start(2, settings);
    using link = await linkTo(site.nodes[at]);
    let replies = 0;
    using page = await open(link.url, (props, ...rest) => {
      class Counting extends WebSocket {
        constructor(...given) {
          super(...given);
          this.addEventListener("message", ({ data }) => replies += Number(new Uint8Array(data)[0] === 33));
        }
      }
      return actorStore({ ...props, options: { ...props.options, WebSocket: Counting } }, ...rest);
    });
    link.allowed = 0;
    site.board.show(picture(1));
    await pause(2 * DELIVERY_MS);
    const call = page.call("show", "newest").then(() => page.get().view);
    await until("the call has run", () => site.board.shown === "newest");
    await pause(DELIVERY_MS);
    link.allowed = 250_000;
    await until("the reply", () => replies > 0);
    link.allowed = Infinity;
    expect([await call, page.views, page.ends]).toEqual(["newest", [null, picture(1), "newest"], []]);
  });

  test("that the actor closes does not stay because it reads nothing", async () => {
    await using site = await start(2, settings);
    using link = await linkTo(site.nodes[at]);
    const { client } = await site.sdk(link, "board/1");
    await typed(client).call("ping");
    link.allowed = 0;
    site.board.show(picture(1));
    await pause(10);
    const [connection] = site.board.getConnections();
    connection.close(4001, "go");
    await until("the close", () =>
      site.nodes[at].cluster.node.directory.outbox(
        site.nodes[at].cluster.node.directory.lookup(connection.id)?.handle,
      )?.open !== true);
  });
});

describe("beside release 0.6", () => {
  const older = async () => {
    const folder = releaseFolder("9d44aa3a");
    const files = ["mod.ts", "src/addons/actors/mod.ts", "src/addons/stores/mod.ts"];
    return Object.assign({}, ...await Promise.all(files.map((file) => import(join(folder, file)))));
  };
  const rows = Array.from({ length: 50 }, (_, id) => ({ id, title: `Task number ${id}` }));
  const text = "A long answer. ".repeat(10_000);
  const VIEWS = [
    { rows, text },
    { rows: rows.slice(1), text: `${text}More.` },
    { text, rows: rows.toReversed() },
  ];

  test.each(["new", "old"])("all pages and clients follow a %s host, through either node", async (host) => {
    const release = await older();
    await using site = await Site.start(1, { board: boardOf(Actor) });
    const nodes = { new: site.nodes[0], old: await site.add({}, { board: boardOf(release.Actor) }, release) };
    await site.restart(0);
    using first = await open(nodes[host].url);
    const pages = [], clients = [];
    for (const node of site.nodes) {
      pages.push(await open(node.url), await open(node.url, release.actorStore));
      clients.push(await site.sdk(node, "board/1"), site.plain(node, "board/1"));
    }
    await until("all have a view", () => clients.every(({ heard }) => heard.length > 0));
    try {
      for (const view of VIEWS) {
        await first.call("show", view);
        await until(
          "all have it",
          () => pages.every(({ get }) => JSON.stringify(get().view) === JSON.stringify(view)),
        );
      }
    } finally {
      for (const page of pages) page[Symbol.dispose]();
    }
    const isPlain = ({ view, patch }) => view !== undefined || Array.isArray(patch);
    expect(clients.every(({ heard }) => heard.map((each) => JSON.parse(each)).every(isPlain))).toBe(true);
    expect([pages.flatMap(({ ends }) => ends), site.complaints]).toEqual([[], []]);
  }, 60_000);
});

test("a page gets only what is added to a text, and keeps the rows that have moved", async () => {
  await using site = await start();
  using link = await linkTo(site.nodes[0]);
  using page = await open(link.url);
  const rows = Array.from({ length: 200 }, (_, id) => ({ id })), text = "word ".repeat(2_000);
  await page.call("show", { rows, text });
  const [before, bytes] = [page.get().view, link.bytes];
  await page.call("show", { rows: [rows.at(-1), ...rows.slice(1, -1)], text: `${text}more` });
  const after = page.get().view;
  expect([after.text, after.rows.every((row) => row === before.rows[row.id])]).toEqual([`${text}more`, true]);
  expect(link.bytes - bytes).toBeLessThan(300);
});
