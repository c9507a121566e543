/** An application's process: an outbox, a REST route for tickets, and the guide's recipes for tRPC and GraphQL. */
import { createServer } from "node:http";
import process from "node:process";
import { createHTTPHandler } from "@trpc/server/adapters/standalone";
import { applyWSSHandler } from "@trpc/server/adapters/ws";
import { useServer } from "graphql-ws/use/ws";
import pg from "pg";
import { WebSocketServer } from "ws";
import { createCluster, runOn } from "../../../mod.ts";
import { outbox } from "../../../src/addons/postgres/mod.ts";
import { recipe } from "./recipes.ts";

const { port, database, options } = JSON.parse(process.argv[2]);
const cluster = createCluster({
  secret: "a secret that is long enough for a test",
  channels: {
    "room:short": { history: { entries: 3 } },
    "room:*": { history: { entries: 10_000 } },
    "ticket:*": { history: { entries: 3 } },
  },
  ...options,
});
const pool = new pg.Pool({ connectionString: database });
const router = (await recipe("routerOf"))(cluster), yoga = (await recipe("yogaOf"))(cluster);
const trpc = createHTTPHandler({ router, basePath: "/trpc/" });

async function tickets(request, response) {
  const id = new URL(request.url, "http://app").searchParams.get("id");
  const sql = "SELECT id, version FROM tickets WHERE $1::int IS NULL OR id = $1 ORDER BY id";
  await pool.query(sql, [id]).then(
    ({ rows }) => response.end(JSON.stringify(rows)),
    () => response.writeHead(503).end(),
  );
}

const server = createServer((request, response) => {
  if (request.url.startsWith("/trpc/")) trpc(request, response);
  else if (request.url.startsWith("/graphql")) yoga(request, response);
  else tickets(request, response);
});
const [forTrpc, forGraphql] = [0, 1].map(() => new WebSocketServer({ noServer: true }));
applyWSSHandler({ router, wss: forTrpc });
useServer({ schema: yoga.getEnveloped({}).schema }, forGraphql);
server.on("upgrade", (request, socket, head) => {
  const sockets = request.url.startsWith("/graphql") ? forGraphql : forTrpc;
  sockets.handleUpgrade(request, socket, head, (each) => sockets.emit("connection", each, request));
});

await runOn(server.listen(port, "127.0.0.1"), {
  cluster,
  apiPath: "/flotilla",
  authenticate: () => ({ userId: "ann" }),
  authorize: ({ action }) => action === "subscribe",
});
await outbox(cluster, pool).ready;
console.log("started");
