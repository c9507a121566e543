/** A node with history for history.verify.ts. Its argument is JSON: its `port`, and options of `createCluster()`. */
import process from "node:process";
import { createCluster, serve } from "../../../mod.ts";

const { port, ...options } = JSON.parse(process.argv[2]);
const cluster = createCluster({
  secret: "only the nodes know",
  allowInMemory: true,
  channels: { "room:*": { presence: true, history: { entries: 10_000_000 } } },
  ...options,
});
await serve(cluster, {
  authenticate: () => ({}),
  port,
  authorize: () => true,
  apiToken: "token",
  limits: { newConnectionsPerSecond: 1_000 },
});
await cluster.start();
process.once("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
console.log("started");
