/** With default options, messages, the moves of an actor and the edits of a document outlive twenty masters. */
import { HocuspocusProvider } from "@hocuspocus/provider";
import { Hocuspocus } from "@hocuspocus/server";
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as Y from "yjs";
import { connect, createCluster, serve, silentLogger } from "../../../mod.ts";
import { Actor, actors } from "../../../src/addons/actors/mod.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { SECRET } from "./engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { report } from "../../support/measure.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { FAILOVER_MS_MAX } from "./failover.ts";
import { startMortalMaster } from "./kills.ts";

const KILLS = scale(2, 20);
const PAUSE_MS = 20;
const FROZEN_MS = 6_000;

class Game extends Actor {
  onMessage(_connection, move) {
    this.storage.set(move, true);
  }
  onRequest() {
    return JSON.stringify(this.storage.keys());
  }
}

async function startNode(held, engine) {
  const channels = { "room:*": { history: { entries: 10_000 } } };
  const cluster = createCluster({ engine, secret: SECRET, channels, logger: silentLogger });
  const games = actors(cluster, { game: Game });
  const texts = documents(cluster, new Hocuspocus({ onAuthenticate: async () => ({ userId: "ann" }) }));
  const authenticate = () => ({ userId: "ann" });
  const listener = await serve(cluster, {
    port: 0,
    protocols: [games, texts],
    authenticate,
    authorize: () => true,
  });
  held.defer(async () => {
    await cluster.shutdown({ force: true });
    await listener.close();
  });
  await cluster.start();
  return { cluster, games, url: listener.url.replace("http", "ws") };
}

function openPage(held, { url }) {
  const document = new Y.Doc();
  const provider = new HocuspocusProvider({ url: `${url}/collab`, name: "notes", token: "ann", document });
  held.defer(() => provider.destroy());
  return {
    provider,
    text: document.getText("text"),
    isSaved: () => provider.synced && !provider.hasUnsyncedChanges,
  };
}

/** Calls `write` with one new word after the other, and notes those for which it resolves with true. */
function keepWriting(signal, write) {
  const writer = { acknowledged: [], slowestMs: 0, ended: undefined };
  writer.ended = (async () => {
    for (let count = 0; !signal.aborted; count++) {
      const since = performance.now();
      if (await write(`<${count}>`)) writer.acknowledged.push(`<${count}>`);
      writer.slowestMs = Math.max(writer.slowestMs, performance.now() - since);
      await sleep(PAUSE_MS);
    }
  })();
  return writer;
}

async function startTraffic(held, url) {
  const [a, b] = [await startNode(held, url), await startNode(held, url)];
  await until("ready nodes", () => a.cluster.ready && b.cluster.ready, FAILOVER_MS_MAX);
  const player = await connect(`${b.url}/parties/game/1`, { logger: silentLogger });
  held.defer(() => player.close());
  const page = openPage(held, b);
  await until("the page to sync", page.isSaved, FAILOVER_MS_MAX);
  const end = new AbortController();
  held.defer(() => end.abort());
  const writers = {
    messages: keepWriting(
      end.signal,
      async (word) => await codeOf(a.cluster.channel("room:1").publish(word)) === "resolved",
    ),
    moves: keepWriting(
      end.signal,
      (word) =>
        player.send(word, { acknowledge: true }).then((outcome) => outcome === "acknowledged", () => false),
    ),
    edits: keepWriting(end.signal, async (word) => {
      page.text.insert(page.text.length, word);
      await until("the edit to be saved", page.isSaved, FAILOVER_MS_MAX);
      return true;
    }),
  };
  const counts = () => Object.values(writers).map(({ acknowledged }) => acknowledged.length);
  const untilAllWrite = (before = counts()) =>
    until(
      "all writers to go on",
      () => counts().every((count, at) => count > before[at] + 3),
      FAILOVER_MS_MAX,
    );
  const stop = async () => {
    end.abort();
    await Promise.all(Object.values(writers).map(({ ended }) => ended));
    page.provider.destroy();
    await Promise.all([a, b].map(({ cluster }) => cluster.shutdown({ force: true })));
  };
  await untilAllWrite();
  return { nodes: [a, b], writers, counts, untilAllWrite, stop };
}

test.skipIf(withoutBrokers)("kills of the master lose no acknowledged message, move or edit", async () => {
  await using held = new AsyncDisposableStack();
  const master = await startMortalMaster(held);
  const { writers, counts, untilAllWrite, stop } = await startTraffic(held, master.url);
  for (let kill = 0; kill < KILLS; kill++) {
    await master.kill({ waitingNodes: 2, acknowledged: () => counts().reduce((sum, count) => sum + count) });
    await untilAllWrite();
  }
  await stop();

  // A new node has nothing but what Redis has kept.
  const node = await startNode(held, master.url);
  await until("a ready node", () => node.cluster.ready, FAILOVER_MS_MAX);
  const page = openPage(held, node);
  await until("the page to sync", page.isSaved, FAILOVER_MS_MAX);
  const kept = {
    messages: (await node.cluster.channel("room:1").history({ last: 10_000 })).map(({ data }) => data),
    moves: JSON.parse(await node.games.get("game", "1").request("")),
    edits: page.text.toString(),
  };
  const lost = [];
  for (const [kind, { acknowledged }] of Object.entries(writers)) {
    const missing = acknowledged.filter((word) => !kept[kind].includes(word));
    report(`${kind} through kills of the master`, {
      kills: KILLS,
      acknowledged: acknowledged.length,
      lost: missing.length,
    });
    lost.push(...missing.map((word) => `${kind} ${word}`));
  }
  expect(lost).toEqual([]);
}, (KILLS + 2) * FAILOVER_MS_MAX);

test.skipIf(withoutBrokers)("with a frozen replica, all writes go on within two seconds", async () => {
  await using held = new AsyncDisposableStack();
  const master = await startMortalMaster(held);
  const { nodes, writers, untilAllWrite, stop } = await startTraffic(held, master.url);
  for (const writer of Object.values(writers)) writer.slowestMs = 0;
  master.replica().server.pause();
  await sleep(FROZEN_MS);
  await untilAllWrite();
  const slowestMs = Object.fromEntries(
    Object.entries(writers).map(([kind, { slowestMs }]) => [kind, Math.round(slowestMs)]),
  );
  const warnings = () => nodes.map(({ cluster }) => cluster.warnings.join());
  expect(warnings()[0]).toMatch(/no replica acknowledges/);
  master.replica().server.resume();
  await until("the warnings to end", () => warnings().join("") === "", FAILOVER_MS_MAX);
  await stop();
  report("the slowest write with a frozen replica, in ms", slowestMs);
  expect(Math.max(...Object.values(slowestMs))).toBeLessThan(2_000);
}, 4 * FAILOVER_MS_MAX);
