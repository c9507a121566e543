/** One node in a process of its own. Its arguments are its id, its public URL and the URLs of other nodes. */
import process from "node:process";
import { createCluster, serve } from "../../../mod.ts";
import { CLUSTER, ROUTES } from "./app.ts";

const [nodeId, publicUrl, ...nodes] = process.argv.slice(2);
const cluster = createCluster({ ...CLUSTER, allowInMemory: true, nodeId, nodes, publicUrl });
const { PAGE_ORIGIN } = process.env;
const listener = await serve(cluster, { port: 0, ...ROUTES, ...PAGE_ORIGIN && { origins: [PAGE_ORIGIN] } });
process.on("SIGTERM", async () => {
  await cluster.shutdown();
  await listener.close();
  process.exit(0);
});
await cluster.start();
console.log(`listening at ${listener.port}.`);
let told = "";
setInterval(() => {
  if (!cluster.running || !cluster.ready) return;
  const voters = cluster.view().raft.members.filter(({ votes }) => votes);
  const line = `voters: ${voters.map(({ nodeId }) => nodeId).sort()}.`;
  if (line !== told) console.log(told = line);
}, 50);
