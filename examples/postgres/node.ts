/** One node of a chat with PostgreSQL. All nodes run this file. README.md lists the environment variables. */
import process from "node:process";
import { createCluster, type ServableCluster, serve } from "../../mod.ts";
import { jwt } from "../../src/addons/jwt/mod.ts";
import { archive } from "./archive.ts";
import { openPool } from "./database.ts";
import { relay } from "./outbox.ts";

const { DATABASE_URL = "", PORT = "8080", SECRET = "", JWT_SECRET = "", API_TOKEN } = process.env;
const { ENGINE, NODES, DATA_DIR = `data-${PORT}` } = process.env;

const pool = openPool(DATABASE_URL);
export const cluster: ServableCluster = createCluster({
  ...ENGINE ? { engine: ENGINE } : { nodes: NODES?.split(",") ?? [], dataDir: DATA_DIR },
  secret: SECRET,
  channels: { "room:*": { history: { entries: 10_000 } } },
});

const consumer = cluster.consume(
  "postgres",
  { events: ["message", "deleted", "online", "offline"], channels: ["room:*"] },
  (events) => archive(pool, events),
);

await serve(cluster, {
  port: Number(PORT),
  ...API_TOKEN && { apiToken: API_TOKEN },
  ...jwt({ secret: JWT_SECRET }),
});
await cluster.start();
await consumer.ready; // from here on, the store records the events

const stopping = new AbortController();
const relaying = relay(pool, cluster, stopping.signal);
process.on("SIGTERM", async () => {
  stopping.abort();
  await cluster.shutdown(); // hands the clients and the consumer to the other nodes
  await relaying;
  process.exit();
});
console.log("ready");
