/**
 * One node of the test of sequences. Its application has a token, a database (a folder), and a template for new
 * documents. Its hooks find a row by the tenant in their context. While the file `.fault` exists in the database, its
 * text says how the database misbehaves.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Hocuspocus } from "@hocuspocus/server";
import * as Y from "yjs";
import { createCluster, serve } from "../../../mod.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { Reader } from "../../../src/addons/hocuspocus/reader.ts";
import { PREFIX, updatesIn } from "../../../src/addons/hocuspocus/records.ts";

const { port, controlPort, database, token, template, refusal, hookTimeoutMs, ...options } = JSON.parse(
  process.argv[2],
);

function databaseFault() {
  try {
    return readFileSync(join(database, ".fault"), "utf8");
  } catch {
    return undefined;
  }
}

async function reachDatabase() {
  await sleep(Math.random() * 30);
  const fault = databaseFault();
  // Hocuspocus gives the `reason` to the page.
  if (fault === "fails") throw { reason: refusal };
  if (fault === "hangs") await new Promise(() => {});
  while (databaseFault() === "stalls") await sleep(Math.random() * 100);
}

const CONTEXT = { tenant: "acme" };

/** The fleet reads only the rows of the right tenant. */
const rowOf = ({ tenant }, name) => join(database, tenant === CONTEXT.tenant ? name : `${tenant}.${name}`);

const hocuspocus = new Hocuspocus({
  debounce: 300,
  maxDebounce: 1_000,
  async onAuthenticate(payload) {
    if (payload.token !== token) throw new Error("wrong token");
    return CONTEXT;
  },
  async onLoadDocument({ context, document, documentName }) {
    await reachDatabase();
    const row = rowOf(context, documentName);
    if (existsSync(row)) Y.applyUpdate(document, readFileSync(row));
    if (document.isEmpty("text")) document.getText("text").insert(0, template);
  },
  async onStoreDocument({ lastContext, document, documentName }) {
    const row = rowOf(lastContext, documentName), state = Y.encodeStateAsUpdate(document);
    await reachDatabase();
    writeFileSync(`${row}.${port}`, state);
    renameSync(`${row}.${port}`, row);
  },
});

const cluster = createCluster({ secret: "s".repeat(32), ...options });
const all = documents(cluster, hocuspocus, { hookTimeoutMs });
await serve(cluster, {
  authenticate: () => null,
  port,
  hostname: "127.0.0.1",
  protocols: [all],
});

const commands = {
  view: () => ({
    isReady: cluster.ready,
    up: cluster.view().nodes.filter(({ status }) => status === "up").length,
  }),
  async edit({ name, text }) {
    const connection = await hocuspocus.openDirectConnection(name, CONTEXT);
    await connection.transact((document) => document.getText("text").insert(0, text));
    await connection.disconnect();
    return {};
  },
  erase: ({ name }) => all.erase(name).then(() => ({})),
  read: async ({ name }) => ({ text: (await all.read(name))?.getText("text").toString() }),
  async log({ name }) {
    const query = { direction: "forward", limit: 10_000, bytesMax: 8_000_000, isFresh: true };
    const { store } = cluster.node.logs, document = new Y.Doc();
    const { info, entries } = await store.read(PREFIX + name, query);
    await new Reader(store, PREFIX + name).read(true, (records) => {
      for (const update of records.flatMap(updatesIn)) Y.applyUpdate(document, update);
    });
    const entryBytesMax = Math.max(0, ...entries.map(({ bytes }) => bytes.length));
    return { ...info, entryBytesMax, text: document.getText("text").toString() };
  },
};
createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, "http://127.0.0.1");
  try {
    response.end(JSON.stringify(await commands[pathname.slice(1)](Object.fromEntries(searchParams))));
  } catch (error) {
    response.end(JSON.stringify({ error: error?.reason ?? `${error}` }));
  }
}).listen(controlPort, "127.0.0.1");

await cluster.start();
process.on("SIGTERM", () => cluster.shutdown({ deadlineMs: 5_000 }).then(() => process.exit(0)));
console.log("started");
