/** A server for run_on.mixed.test.ts. It answers a request only after SIGTERM, and publishes first. */
import { once } from "node:events";
import { createServer } from "node:http";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { createCluster, runOn } from "../../mod.ts";

const [nodeId, dataDir] = process.argv.slice(3);
const cluster = createCluster({ secret: "a secret that is long enough for a test", nodeId, dataDir });
const server = createServer(async (_request, response) => {
  const signal = once(process, "SIGTERM");
  console.log("requested");
  await signal;
  // The application's work. A node that did not wait for it would stop meanwhile.
  await setTimeout(200);
  await cluster.user("ann").publish("late");
  response.end("published");
});
await runOn(server.listen(Number(process.argv[2]), "127.0.0.1"), {
  cluster,
  authenticate: () => ({ userId: "ann" }),
});
await (server.listening || once(server, "listening"));
console.log("started");
