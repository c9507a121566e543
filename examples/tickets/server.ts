/** One node, with the API on the same port. `start.ts` starts three of them. */
import { createServer } from "node:http";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { getRequestListener } from "@hono/node-server";
import { createCluster, runOn } from "flotilla";
import { outbox } from "flotilla/postgres";
import pg from "pg";
import { ticketsApi } from "./api.ts";

const { PORT = "", PORTS = "", PAGE = "", SECRET = "", DATA_DIR, DATABASE_URL, API_TOKEN = "" } = process.env;

const pool = new pg.Pool({ connectionString: DATABASE_URL });
const cluster = createCluster({
  nodeId: `node-${PORT}`,
  nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
  dataDir: DATA_DIR,
  secret: SECRET,
});

const server = createServer(getRequestListener(ticketsApi(pool, PAGE).fetch));
await runOn(server.listen(Number(PORT), "127.0.0.1"), {
  cluster,
  origins: [PAGE],
  authenticate: () => ({}), // check the user's cookie here
  authorize: ({ name, action }) => name === "tickets" && action === "subscribe",
  apiPath: "/flotilla", // the console is at /flotilla/console
  apiToken: API_TOKEN,
});

// Publishes what the trigger in schema.sql announces.
await outbox(cluster, pool).ready;

while (!cluster.ready) await sleep(50); // a platform would ask /flotilla/readyz
console.log("ready");
