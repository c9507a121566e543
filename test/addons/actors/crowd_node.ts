/** A node for crowd.verify.ts. `GET /count?from=&to=&add=` asks those actors, and answers how often each count occurs. */
import process from "node:process";
import { Hono } from "hono";
import { createCluster, flotillaRoutes, listen } from "../../../mod.ts";
import { Actor, actors } from "../../../src/addons/actors/mod.ts";
import { EVERYBODY } from "../../support/identity.ts";

class Counter extends Actor {
  onRequest(add) {
    const count = (this.storage.get("count") ?? 0) + Number(add);
    if (add !== "0") this.storage.set("count", count);
    return String(count);
  }
}

const { port, ...options } = JSON.parse(process.argv[2]);
const cluster = createCluster({ secret: "0123456789abcdef0123456789abcdef", ...options });
const all = actors(cluster, { counter: Counter }, { idleMs: 600_000 }), app = new Hono();
app.get("/count", async (c) => {
  const { from, to, add } = c.req.query(), counts = {};
  const names = Array.from({ length: to - from }, (_, at) => String(Number(from) + at)).values();
  await Promise.all(Array.from({ length: 500 }, async () => {
    for (const name of names) {
      const count = await all.get("counter", name).request(add).catch(({ code }) => code);
      counts[count] = (counts[count] ?? 0) + 1;
    }
  }));
  return c.json(counts);
});
app.get("/view", (c) =>
  c.json({
    isReady: cluster.ready && cluster.node.leases.own !== undefined,
    up: cluster.view().nodes.filter(({ status }) => status === "up").length,
    running: cluster.node.tally.actors.running,
  }));
app.get("/offsets", async (c) => {
  const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
  const read = (_, at) =>
    cluster.node.logs.store.read(`./actors/counter/${at}`, query).then(({ info }) => info.lastOffset);
  return c.json(await Promise.all(Array.from({ length: 200 }, read)));
});
await listen({ port, fetch: app.route("/", flotillaRoutes(cluster, EVERYBODY)).fetch });
await cluster.start();
process.once("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
console.log("started");
