/**
 * A chat with rooms, earlier messages, private messages, and a list of who is there. It runs on one server or on several:
 *
 *     node examples/chat.ts            (or deno run -A, or bun)    then open http://127.0.0.1:8080
 *     node examples/chat.ts 8081       a second server, at http://127.0.0.1:8081
 *     node examples/chat.ts 8082       a third one
 *
 * To chat as a second user, open the page (`chat.html`) in a private window. A server warns about each port in
 * `PORTS` on which no server runs, and works without it.
 *
 * Each server keeps all messages in the folder `DATA_DIR` (default `.data`). When a server stops, its
 * users reconnect to another one. Ctrl-C loses nothing, and neither does `kill -9` of one of three servers.
 * One of two servers is no majority: if the other is killed, the chat stands still for several seconds. Then
 * the survivor goes on with its own copy, which may lack the last messages, and the pages say so.
 */
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import process from "node:process";
import { attach, createCluster } from "../mod.ts";
import { clientBundle } from "./client_bundle.ts";

/** The ports that the servers use. Behind a load balancer, all servers would have the same address. */
const PORTS = (process.env["PORTS"] ?? "8080 8081 8082").split(" ");
/** This server's port. If the port is not in `PORTS`, visitors cannot fail over to the other servers. */
const port = process.argv[2] ?? PORTS[0];
/** The servers use this secret to authenticate each other and to sign the users' cookies. */
const SECRET = process.env["SECRET"] ?? "replace this text before others can reach your servers";
/** Opens this server's console. */
const apiToken = crypto.randomUUID();

const cluster = createCluster({
  nodeId: `server-${port}`,
  nodes: PORTS.map((each) => `ws://127.0.0.1:${each}`), // here the servers find each other
  bootstrapExpect: 1, // the first server does not wait for the others; they join it later
  // Without a majority, a server goes on alone. Omit this if a network can separate your servers: both sides
  // would go on, and the messages of one side would be lost.
  recoverAfterMs: 6_000,
  secret: SECRET,
  dataDir: process.env["DATA_DIR"] ?? ".data",
  // The pages learn who joins and leaves a room, and get the messages that they have missed.
  channels: {
    "room:*": { presence: true, history: { entries: 1_000, bytes: 1_000_000, ageMs: 86_400_000 } },
  },
  users: { history: { entries: 100, bytes: 100_000, ageMs: 600_000 } }, // private messages wait ten minutes for their user
});

// --- Signing in: a cookie contains the name of the user and a signature, which only the servers can create ---

const bytes = (text: string) => new TextEncoder().encode(text);
const key = await crypto.subtle.importKey(
  "raw",
  bytes(SECRET),
  { name: "HMAC", hash: "SHA-256" },
  false,
  ["sign", "verify"],
);

async function cookieFor(user: string): Promise<string> {
  const signature = await crypto.subtle.sign("HMAC", key, bytes(user));
  return `user=${user}.${Buffer.from(signature).toString("hex")}; Path=/; HttpOnly; SameSite=Strict`;
}

/** Returns the user who has signed in, or null if there is no cookie or its signature is wrong. */
async function userOf(cookies: string | null | undefined): Promise<string | null> {
  const [, user = "", signature = ""] = /(?:^|; *)user=(\w+)\.(\w+)/.exec(cookies ?? "") ?? [];
  const isGenuine = await crypto.subtle.verify("HMAC", key, Buffer.from(signature, "hex"), bytes(user));
  return isGenuine ? user : null;
}

// --- The page ---

const page = readFileSync(new URL("chat.html", import.meta.url));
const sdk = clientBundle();
/** The page tries these URLs in order and uses the first that works. The URL of this server comes first. */
const urls = [...new Set([port, ...PORTS])].map((each) => `ws://127.0.0.1:${each}/ws`);

const server = createServer(async ({ method, url, headers }, response) => {
  const [, name] = /^POST \/sign-in\/(\w{1,20})$/.exec(`${method} ${url}`) ?? [];
  if (name !== undefined) {
    // A real application would check a password. This one only refuses a name that somebody in the chat is
    // using. Whoever takes the name of an absent user gets that user's private messages.
    const connections = await cluster.user(name).connections().catch(() => null);
    if (connections === null) response.writeHead(503); // the server is about to exit
    else if (connections.length > 0) response.writeHead(409);
    else response.setHeader("set-cookie", await cookieFor(name));
    response.end();
  } else if (headers.host === `localhost:${port}`) {
    // The sockets connect to 127.0.0.1, where a cookie for localhost would not be sent.
    response.writeHead(302, { location: `http://127.0.0.1:${port}` }).end();
  } else if (url === "/me") {
    response.end(JSON.stringify({ me: await userOf(headers.cookie), urls }));
  } else if (url === "/client.js") {
    response.setHeader("content-type", "text/javascript").end(sdk);
  } else response.setHeader("content-type", "text/html").end(page);
});

// --- The chat ---

attach(cluster, server, {
  apiPath: "/flotilla",
  apiToken,
  origins: [port, ...PORTS].map((each) => `http://127.0.0.1:${each}`),
  // With the defaults, one long message or a flood of messages could freeze all pages in a room.
  limits: { messageBytes: 4_096, bytesPerSecond: 16_384 },

  async authenticate({ headers, url }) {
    const userId = await userOf(headers.get("cookie"));
    // All tabs share the cookie. If another tab has replaced it, this page still shows the old name.
    const shownName = new URL(url).searchParams.get("me") ?? userId;
    return userId === null || userId !== shownName ? null : { userId };
  },

  // Users may read, write and list the members in these channels. All other channels are denied.
  authorize: ({ name }) => /^(room|typing):/.test(name),

  // Handles a request to send a private message. It goes to the inboxes of the recipient and the sender.
  async onRequest(_connectionId, data, _cluster, { userId: from = "" }) {
    // The request is "NAME TEXT". It is not JSON, because crafted JSON can block a server: see SECURITY.md.
    const [, to, text] = /^(\w{1,20}) (.*)$/s.exec(String(data)) ?? [];
    if (to === undefined || to === from) return "refused";
    const message = JSON.stringify({ from, to, text, time: Date.now() });
    // With the sender's userId, erasing her also removes the copy in the other inbox.
    await cluster.user(to).publish(message, { userId: from });
    await cluster.user(from).publish(message, { userId: from });
    return "sent";
  },
});

server.listen(Number(port), "127.0.0.1");
const joined = Promise.withResolvers<void>();
cluster.on("leaderchange", ({ leaderId }) => {
  if (leaderId === null) return;
  console.log(`The leader is ${leaderId}`);
  joined.resolve();
});
await cluster.start();
await joined.promise;
console.log(`Open http://127.0.0.1:${port}`);
console.log(`The console is at http://127.0.0.1:${port}/flotilla/console and its token is ${apiToken}`);

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.once(signal, async () => {
    await cluster.shutdown(); // moves the users to the other servers
    process.exit();
  });
}
