/** One node of the chat. `nodes.ts` starts three of them. */
import { createServer } from "node:http";
import process from "node:process";
import { convertToModelMessages, streamText, toUIMessageStream } from "ai";
import { attach, createCluster } from "flotilla";
import { chatServer } from "flotilla/ai";
import { typed } from "flotilla/events";
import { jwt } from "flotilla/jwt";
import { SignJWT } from "jose";
import { chat } from "./events.ts";
import { model } from "./model.ts";

const { PORT = "", PORTS = "", PAGE = "", SECRET = "", JWT_SECRET = "" } = process.env;

const cluster = createCluster({
  nodeId: `node-${PORT}`,
  nodes: PORTS.split(" ").map((port) => `ws://127.0.0.1:${port}`),
  secret: SECRET,
  channels: {
    "room:*": { presence: true, history: { entries: 1_000, bytes: 1_000_000, ageMs: 86_400_000 } },
  },
});

// Anybody may sign in with any name. In a product, your backend checks a password first.
const server = createServer(async ({ method, url = "" }, response) => {
  const name = new URLSearchParams(url.split("/sign-in?")[1]).get("name")?.trim() ?? "";
  if (method !== "POST" || !/^[\p{L}\p{N}][\p{L}\p{M}\p{N} '’._-]{0,29}$/u.test(name)) {
    return void response.writeHead(400).end("A name has up to 30 letters, digits and spaces.");
  }
  const claims = { sub: name, channels: { "room:*": ["subscribe", "publish", "presence", "history"] } };
  const token = new SignJWT(claims).setProtectedHeader({ alg: "HS256" }).setExpirationTime("1h");
  response.end(await token.sign(new TextEncoder().encode(JWT_SECRET)));
});

await attach(cluster, server.listen(Number(PORT), "127.0.0.1"), {
  origins: [PAGE],
  ...jwt({ secret: JWT_SECRET }),
  ...typed(cluster, chat).handlers(),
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
await cluster.logs(); // waits for a majority of the nodes
console.log("ready");
