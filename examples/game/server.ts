/** One node of the game. `start.ts` starts three of them. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster, serve } from "flotilla";
import { actors } from "flotilla/actors";
import { Game } from "./game.ts";

const { PORT = "", PORTS = "", PAGE = "", SECRET = "", DATA_DIR = "" } = process.env;

const cluster = createCluster({
  nodeId: `node-${PORT}`,
  nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
  dataDir: DATA_DIR,
  secret: SECRET,
});

await serve(cluster, {
  port: Number(PORT),
  hostname: "127.0.0.1",
  origins: [PAGE],
  protocols: [actors(cluster, { game: Game })],
  // Check the user's token here. In this example, anybody may play under any name.
  authenticate(request) {
    const name = new URL(request.url).searchParams.get("name");
    return name && name.length <= 24 ? { userId: name } : null;
  },
  authorize: ({ kind, name }) => kind === "actor" && name === "game/harbour",
});

process.on("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
await cluster.start();
while (!cluster.ready) await sleep(50); // a platform would ask /readyz
console.log("ready");
