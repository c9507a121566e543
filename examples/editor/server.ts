/** One node of the editor. `start.ts` starts three of them. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Hocuspocus } from "@hocuspocus/server";
import { createCluster, serve } from "flotilla";
import { documents } from "flotilla/hocuspocus";
import { template } from "./template.ts";

const { PORT = "", PORTS = "", PAGE = "", SECRET = "", DATA_DIR = "", API_TOKEN, ENGINE } = process.env;

const cluster = createCluster({
  // With Redis as their engine, nodes need no name, no list and no disk.
  ...ENGINE ? { engine: ENGINE } : {
    nodeId: `node-${PORT}`,
    nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
    dataDir: DATA_DIR,
  },
  secret: SECRET,
});

// The cluster keeps the documents, so `onStoreDocument` is only needed for a copy in your own database.
const hocuspocus = new Hocuspocus({
  // Check the user's `token` here, and return her id. In this example, any guest may edit one document.
  async onAuthenticate({ documentName, socketId }) {
    if (documentName !== "logbook") throw new Error("there is no such document");
    return { userId: `guest-${socketId}` };
  },
  // A new document is filled once, even if it is opened on all nodes at the same time.
  async onLoadDocument({ document }) {
    if (document.isEmpty("default")) document.getXmlFragment("default").push(template());
  },
  // Lets the page show which node it is connected to.
  async connected({ connection }) {
    connection.sendStateless(PORT);
  },
});

await serve(cluster, {
  authenticate: () => null, // editors sign in with Hocuspocus, and there are no other clients
  port: Number(PORT),
  hostname: "127.0.0.1",
  origins: [PAGE],
  ...API_TOKEN && { apiToken: API_TOKEN }, // opens the console
  protocols: [documents(cluster, hocuspocus, { path: "/collab" })],
});

process.on("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
await cluster.start();
while (!cluster.ready) await sleep(50); // a platform would ask /readyz
console.log("ready");
