/**
 * A server of the floor, which `site.ts` starts as `floor_server.ts ORDER`. It does one of a few raw jobs for a WebSocket,
 * for an HTTP request or by itself, and handles no rights, repeats, failures or slow clients.
 */
import { Hocuspocus } from "@hocuspocus/server";
import { once } from "node:events";
import { createServer } from "node:http";
import process from "node:process";
import { createClient } from "redis";
import { WebSocketServer } from "ws";
import { applyUpdate, encodeStateAsUpdate } from "yjs";
import { serveCommands } from "../support/worker.ts";
import { Arrivals } from "./arrivals.ts";
import { type Call, HOST, type Repeat, repeat, type ServerOrder, textOf } from "./contract.ts";
import { documentCalls, EDITING } from "./editing.ts";

const { port, redisUrl = "" } = JSON.parse(process.argv[2] ?? "{}") as ServerOrder;
// Without a timeout, node-redis makes no timer for each command.
const redis = await createClient({ url: redisUrl, commandOptions: { timeout: 0 } }).connect();
const subscriber = await redis.duplicate().connect();
const ask = (...words: string[]): Promise<unknown> => redis.sendCommand(words);

const QUEUE = `queue:${port}`;
const consumed = new Arrivals();
await ask("XGROUP", "CREATE", QUEUE, "group", "$", "MKSTREAM");
void consume();

/** Reads and acknowledges the queue in batches, as a consumer does. */
async function consume(): Promise<void> {
  const reader = await redis.duplicate().connect();
  for (;;) {
    const read = await reader.xReadGroup("group", "only", { key: QUEUE, id: ">" }, { BLOCK: 0, COUNT: 100 });
    const ids = (read as [{ messages: { id: string }[] }])[0].messages.map(({ id }) => id);
    consumed.add(ids.length);
    await ask("XACK", QUEUE, "group", ...ids);
  }
}

/** A job that resolves with undefined sends no reply. */
const jobs = {
  echo: async (_name: string, data: string) => data,
  PUBLISH: async (name: string, data: string) => void await ask("PUBLISH", name, data),
  async "XADD+PUBLISH"(name: string, data: string) {
    await ask("XADD", name, "MAXLEN", "~", "100", "*", "data", data);
    await ask("PUBLISH", name, data);
  },
  async "XADD+XREADGROUP"(name: string, data: string) {
    const added = [name, QUEUE].map((key) => ask("XADD", key, "MAXLEN", "~", "100", "*", "data", data));
    await consumed.after(Promise.all(added));
    return "";
  },
  async SUBSCRIBE(name: string) {
    await subscriber.subscribe(name, () => {});
    await subscriber.unsubscribe(name);
    return "";
  },
  XADD: (name: string, data: string) => ask("XADD", name, "*", "data", data),
  XRANGE: (name: string) => ask("XRANGE", name, "-", "+"),
  SET: (name: string, data: string) => ask("SET", name, data),
  GET: (name: string) => ask("GET", name),
};
export type Job = keyof typeof jobs;

/** `order` is `JOB NAME DATA`. */
async function answer(order: string): Promise<string | undefined> {
  const [job = "", name = ""] = order.split(" ", 2);
  const result = await jobs[job as Job](name, order.slice(job.length + name.length + 2));
  return typeof result === "object" ? JSON.stringify(result) : result as string | undefined;
}

const database = new Map<string, Uint8Array>();
const editing = new Hocuspocus({
  ...EDITING,
  async onLoadDocument({ document, documentName }) {
    const stored = database.get(documentName);
    if (stored !== undefined) applyUpdate(document, stored);
  },
  onStoreDocument: async ({ document, documentName }) =>
    database.set(documentName, encodeStateAsUpdate(document)),
});

const server = createServer((request, response) => {
  let order = "";
  request.setEncoding("utf8").on("data", (text) => order += text);
  request.on("end", async () => response.end(await answer(order)));
});
new WebSocketServer({ server }).on("connection", async (socket, { url = "" }) => {
  if (url === "/collab") {
    const editor = editing.handleConnection(socket, new Request(`http://${HOST}${url}`));
    socket.on("message", (data: Buffer) => editor.handleMessage(data));
    socket.on("close", () => editor.handleClose());
    return;
  }
  socket.on("message", async (order) => {
    const reply = await answer(String(order));
    if (reply !== undefined) socket.send(reply);
  });
  const room = url.split("room=")[1];
  if (room === undefined) return;
  const deliver = (data: string): void => socket.send(data);
  socket.on("close", () => subscriber.unsubscribe(room, deliver));
  await subscriber.subscribe(room, deliver);
  socket.send("subscribed");
});
await once(server.listen(port, HOST), "listening");

const calls: Record<string, Call> = documentCalls(editing);
for (const [job, run] of Object.entries(jobs)) {
  calls[job] = async (name, bytes) => await run(name, textOf(bytes)) !== null;
}
await serveCommands({ main: port, documents: port }, {
  isReady: () => true,
  repeat: (order: Repeat) => repeat(calls, order),
}, () => Promise.resolve());
