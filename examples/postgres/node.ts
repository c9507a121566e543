/** One node of a chat with PostgreSQL. All nodes run this file. README.md lists the environment variables. */
import process from "node:process";
import { createCluster, type ServableCluster, serve } from "../../mod.ts";
import { jwt } from "../../src/addons/jwt/mod.ts";
import { outbox } from "../../src/addons/postgres/mod.ts";
import { archive } from "./archive.ts";
import { openPool } from "./database.ts";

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

// Without waiting for `ready`, the chat also starts while PostgreSQL is down.
outbox(cluster, pool);

await serve(cluster, {
  port: Number(PORT),
  ...API_TOKEN && { apiToken: API_TOKEN },
  ...jwt({ secret: JWT_SECRET }),
});
await cluster.start();
await consumer.ready; // from here on, the store records the events

process.on("SIGTERM", async () => {
  await cluster.shutdown(); // hands the clients, the consumer and the outbox to the other nodes
  process.exit();
});
console.log("ready");
