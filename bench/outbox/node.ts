/** A node that reads the outbox, which main.ts starts as `node.ts ORDER`. ORDER is a `NodeOrder` as JSON. */
import process from "node:process";
import pg from "pg";
import { type ClusterOptions, createCluster, serve } from "../../mod.ts";
import { outbox } from "../../src/addons/postgres/mod.ts";
import { serveCommands } from "../support/worker.ts";

export interface NodeOrder {
  readonly port: number;
  readonly databaseUrl: string;
  readonly store: Pick<ClusterOptions, "engine" | "nodes" | "dataDir">;
}

const { port, databaseUrl, store } = JSON.parse(process.argv[2] ?? "{}") as NodeOrder;
const cluster = createCluster({
  nodeId: `node-${port}`,
  nodeAddress: "127.0.0.1",
  secret: "the secret of the nodes in the benchmark of the outbox",
  channels: { "kept:*": { history: { entries: 100_000, bytes: 100_000_000 } } },
  ...store,
});
await serve(cluster, { port, hostname: "127.0.0.1", authenticate: () => ({}), authorize: () => true });
await cluster.start();

let queries = 0;
const pool = new pg.Pool({ connectionString: databaseUrl }).on("connect", (client) => {
  client.query = new Proxy(client.query, {
    apply(query, self, args) {
      queries++;
      return Reflect.apply(query, self, args);
    },
  });
});
await outbox(cluster, pool).ready;

await serveCommands({}, {
  isReady: () => cluster.ready && cluster.view().nodes.length === 2,
  queries: () => queries,
}, () => cluster.shutdown({ force: true }));
