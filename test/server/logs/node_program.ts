/** A node that serves logs, for the tests in processes. Arguments: `logs.store`, and `own` to use `Bun.serve`. */
import process from "node:process";
import { bunSockets, createCluster, flotillaRoutes, serve } from "../../../mod.ts";

const [store = "embedded", server] = process.argv.slice(2);
const cluster = createCluster({ nodeId: "a", clusterName: crypto.randomUUID(), dev: true, logs: { store } });
const { port } = server === "own"
  ? Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: flotillaRoutes(cluster, { logsPath: "/logs" }).fetch,
    websocket: bunSockets(),
  })
  : await serve(cluster, { port: 0 });
await cluster.start();
await cluster.log("ready").create();
console.log(`serves http://127.0.0.1:${port}/logs\n`);
