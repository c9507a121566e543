/**
 * A node that serves a web page. The page receives streams and shows their progress.
 *
 *     node examples/page.ts --port 8080        (or deno run -A, or bun run)    then open http://127.0.0.1:8080
 *
 * Any node of the cluster can stream to the page. Try `examples/send_file.ts FILE CONNECTION --delivery
 * framed`.
 */
import { readFileSync } from "node:fs";
import process from "node:process";
import { parseArgs } from "node:util";
import { Hono } from "hono";
import { createCluster, flotillaRoutes, listen, type ServerBindings } from "../mod.ts";
import { clientBundle } from "./client_bundle.ts";

const BYTES = 64 * 1_048_576;
const PIECE_BYTES = 65_536;

const { values } = parseArgs({
  args: process.argv.slice(2),
  options: { port: { type: "string", default: "8080" }, nodes: { type: "string", default: "" } },
});

const cluster = createCluster({
  nodeId: "page",
  dev: true,
  nodePort: Number(values.port),
  nodes: values.nodes.split(",").filter((node) => node !== ""),
});

const bundle = clientBundle();
const app = new Hono<ServerBindings>()
  .get("/", (c) => c.html(readFileSync(new URL("page.html", import.meta.url), "utf8")))
  .get("/client.js", (c) => c.body(bundle, 200, { "content-type": "text/javascript" }))
  .post("/send/:id", async (c) => {
    const metadata = { name: "64 MiB of random bytes" };
    const result = await cluster.deliverStream(c.req.param("id"), randomBytes(BYTES), {
      totalBytes: BYTES,
      metadata,
    });
    return c.json(result);
  })
  .route("/", flotillaRoutes(cluster, { console: true }));
const listener = await listen({ port: Number(values.port), fetch: app.fetch });
cluster.node.endpoint.listening(listener.port);
await cluster.start();
console.log(`open ${listener.url}`);
console.log(`the console is at ${listener.url}/console; with dev, it needs no token`);
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => void cluster.shutdown({ force: true }).then(() => process.exit(0)));
}

function randomBytes(bytes: number): ReadableStream<Uint8Array> {
  let left = bytes;
  return new ReadableStream({
    pull(controller) {
      if (left === 0) return controller.close();
      const piece = crypto.getRandomValues(new Uint8Array(Math.min(left, PIECE_BYTES)));
      left -= piece.byteLength;
      controller.enqueue(piece);
    },
  });
}
