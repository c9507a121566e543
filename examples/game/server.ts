/** One node of the game. `start.ts` starts three of them. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster, serve } from "flotilla";
import { actors } from "flotilla/actors";
import { Coach } from "./coach.ts";
import { Game } from "./game.ts";
import { Lobby } from "./lobby.ts";
import { model } from "./model.ts";
import { NAME } from "./rules.ts";

const { PORT = "", PORTS = "", PAGE = "", SECRET = "", DATA_DIR = "", API_TOKEN } = process.env;

const cluster = createCluster({
  nodeId: `node-${PORT}`,
  nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
  dataDir: DATA_DIR,
  secret: SECRET,
  logs: { clients: true },
});

await serve(cluster, {
  port: Number(PORT),
  hostname: "127.0.0.1",
  origins: [PAGE],
  apiToken: API_TOKEN,
  protocols: [actors(cluster, { game: Game, lobby: Lobby, coach: () => new Coach(model) })],
  // Check the user's token here. In this example, each tab makes up a userId, and anybody may take any name.
  authenticate(request) {
    const { user = "", name = "" } = Object.fromEntries(new URL(request.url).searchParams);
    return /^[\w-]{36}$/.test(user) && NAME.test(name) ? { userId: user, tags: { name } } : null;
  },
  authorize({ kind, name, action, identity: { userId, tags } }) {
    if (kind === "log") return action === "read" && name.startsWith(`answers/${userId}/`);
    if (kind !== "actor") return false;
    if (name.startsWith("game/")) return NAME.test(name.slice("game/".length)) && { info: tags?.["name"] };
    return name === "lobby/main" || name === `coach/${userId}`;
  },
});

process.on("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
await cluster.start();
while (!cluster.ready) await sleep(50); // a platform would ask /readyz
console.log("ready");
