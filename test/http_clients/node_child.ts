/** One node of `sequences.mixed.test.ts`. Its arguments are its id and the URLs of other nodes. */
import process from "node:process";
import { createCluster, serve } from "../../mod.ts";
import { CLUSTER, ROUTES } from "./app.ts";

const [nodeId, ...nodes] = process.argv.slice(2);
// Clients only know the balancer, so no node has a public URL.
const cluster = createCluster({ ...CLUSTER, nodeId, nodes, publicUrl: null, peerTimeoutMs: 1_500 });
const listener = await serve(cluster, { port: 0, ...ROUTES });
process.on("SIGTERM", async () => {
  await cluster.shutdown();
  await listener.close();
  process.exit(0);
});
await cluster.start();
console.log(`listening at ${listener.port}.`);
const look = setInterval(() => {
  const { nodes } = cluster.view();
  if (cluster.ready) {
    console.log(`voters: ${nodes.filter(({ voter }) => voter).map(({ nodeId }) => nodeId).sort()}.`);
  }
}, 100);
process.on("SIGTERM", () => clearInterval(look));
