/** One node of the chat. `start.ts` starts three of them. */
import { createServer } from "node:http";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { convertToModelMessages, streamText, toUIMessageStream } from "ai";
import { attach, createCluster } from "flotilla";
import { chatServer } from "flotilla/ai";
import { jwt } from "flotilla/jwt";
import { accounts } from "./accounts.ts";
import { reportNodes } from "./fleet.ts";
import { model } from "./model.ts";
import { KEPT, rooms } from "./rooms.ts";

const { PORT = "", PORTS = "", PAGE = "", ENGINE, DATA_DIR } = process.env;
const { SECRET = "", JWT_SECRET = "", API_TOKEN } = process.env;

const cluster = createCluster({
  // With Redis as their engine, nodes need no name, no list and no disk.
  ...ENGINE ? { engine: ENGINE } : {
    nodeId: `node-${PORT}`,
    nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
    dataDir: DATA_DIR,
  },
  secret: SECRET,
  // A node that leaves sends its clients back to the load balancer.
  publicUrl: PAGE.replace("http", "ws"),
  channels: {
    "room:*": {
      presence: true,
      state: true,
      ephemeral: true,
      history: { entries: KEPT.messages, bytes: 1_000_000, ageMs: 86_400_000 },
    },
    nodes: { latest: true },
  },
  users: { history: { entries: KEPT.mentions, ageMs: 86_400_000 } },
});

await attach(cluster, createServer(accounts).listen(Number(PORT), "127.0.0.1"), {
  origins: [PAGE],
  ...API_TOKEN && { apiPath: "/flotilla", apiToken: API_TOKEN }, // the console is at /flotilla/console
  ...jwt({ secret: JWT_SECRET }),
  ...rooms(cluster),
  ...chatServer({
    async respond({ messages, signal }) {
      console.log("answering");
      const result = streamText({
        model,
        messages: await convertToModelMessages(messages),
        abortSignal: signal,
      });
      return toUIMessageStream({ stream: result.stream });
    },
  }),
});

// Hands the clients to the other nodes, and finishes the answers that this node is writing.
process.on("SIGTERM", () => cluster.shutdown().then(() => process.exit()));
await cluster.start();
reportNodes(cluster);
while (!cluster.ready) await sleep(50); // a platform would ask /readyz
console.log("ready");
