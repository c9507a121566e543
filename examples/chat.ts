/**
 * A chat with rooms, private messages, and a list of who is there. It runs on one server or on several:
 *
 *     node examples/chat.ts            (or deno run -A, or bun)    then open http://127.0.0.1:8080
 *     node examples/chat.ts 8081       a second server, at http://127.0.0.1:8081
 *
 * All servers share the same rooms. When a server stops, its users reconnect to another one. To chat as a
 * second user, open the page in a private window. The page is `chat.html`. A server warns about each port in
 * `PORTS` on which no server runs, and works without it.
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

const cluster = createCluster({
  nodeId: `server-${port}`,
  nodes: PORTS.map((each) => `ws://127.0.0.1:${each}`), // here the servers find each other
  raft: false, // a chat needs no leader and no shared state
  secret: SECRET,
  channels: { "room:*": { presence: true } }, // the pages learn who joins and leaves a room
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
    // using.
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
  origins: [port, ...PORTS].map((each) => `http://127.0.0.1:${each}`),
  // With the defaults, one long message or a flood of messages could freeze all pages in a room.
  limits: { messageBytes: 4_096, bytesPerSecond: 16_384 },

  async authenticate({ headers, url }) {
    const userId = await userOf(headers.get("cookie"));
    // All tabs share the cookie. If another tab has replaced it, this page still shows the old name.
    const shownName = new URL(url).searchParams.get("me") ?? userId;
    return userId === null || userId !== shownName ? null : { userId };
  },

  // Users may read, write and list the members in any `room:` channel. All other channels are denied.
  authorize: ({ name }) => name.startsWith("room:"),

  // Handles a request to send a private message. Every open tab of the sender and the recipient receives it.
  async onRequest(_connectionId, data, _cluster, { userId: from = "" }) {
    // The request is "NAME TEXT". It is not JSON, because crafted JSON can block a server: see SECURITY.md.
    const [, to, text] = /^(\w{1,20}) (.*)$/s.exec(String(data)) ?? [];
    if (to === undefined || to === from) return "refused";
    const message = JSON.stringify({ from, to, text });
    const { connections, unknown } = await cluster.user(to).publish(message);
    if (connections === 0) return unknown === 0 ? `${to} is not here` : `the server of ${to} does not answer`;
    await cluster.user(from).publish(message);
    return "sent";
  },
});

server.listen(Number(port), "127.0.0.1");
await cluster.start();
console.log(`Open http://127.0.0.1:${port}`);

for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.once(signal, async () => {
    await cluster.shutdown(); // moves the users to the other servers
    process.exit();
  });
}
