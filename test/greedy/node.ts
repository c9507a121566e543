/** An application with default limits, in a container of 512 MB. A token is a user's name. */
import process from "node:process";

process.constrainedMemory = () => 512_000_000;
const { Hocuspocus } = await import("@hocuspocus/server");
const Y = await import("yjs");
const { tableOf } = await import("../support/thin_page.ts");
const { createCluster, serve, silentLogger } = await import("../../mod.ts");
const { Actor, actors } = await import("../../src/addons/actors/mod.ts");
const { documents } = await import("../../src/addons/hocuspocus/mod.ts");

class Board extends Actor {
  onMessage(_connection, note) {
    const count = (this.storage.get("count") ?? 0) + 1;
    this.storage.set(`note ${count}`, note);
    this.storage.set("count", count);
  }

  onRequest(request) {
    const count = this.storage.get("count") ?? 0;
    if (request === "clear") this.storage.keys().forEach((key) => this.storage.delete(key));
    return `${count}`;
  }
}

// Hocuspocus prints each refusal.
console.error = () => {};
const banned = new Set();
const cluster = createCluster({
  secret: "s".repeat(32),
  logger: silentLogger,
  channels: { "room:*": { history: { entries: 1_000, ageMs: 86_400_000 } } },
  ...JSON.parse(process.argv[2]),
});
const boards = actors(cluster, { board: Board });
/** The rows of the application's database are all this one table. */
let row;
const hocuspocus = new Hocuspocus({
  async onLoadDocument({ document, documentName }) {
    if (documentName.startsWith("row")) Y.applyUpdate(document, row);
  },
});
const texts = documents(cluster, hocuspocus);
const chores = {
  async ban(userId) {
    banned.add(userId);
    await cluster.user(userId).close(4001);
  },
  async erase({ userId, documents, boards: names }) {
    await cluster.user(userId).erase();
    for (const name of documents) await texts.erase(name);
    for (const name of names) await boards.get("board", name).request("clear");
  },
  import: (cells) => void (row = tableOf(cells)),
  count: (name) => boards.get("board", name).request(""),
  look() {
    (globalThis.Bun?.gc ?? globalThis.gc)(true);
    const { memory } = cluster.stats();
    return { heapBytes: process.memoryUsage().heapUsed, memory, fullness: cluster.node.logs.fullness };
  },
};
const { port } = await serve(cluster, {
  port: 0,
  protocols: [boards, texts],
  authenticate({ url }) {
    const userId = new URL(url).searchParams.get("token");
    return banned.has(userId) ? null : { userId };
  },
  authorize: () => true,
  async onRequest(_id, request) {
    const [chore, argument] = JSON.parse(request);
    return JSON.stringify(
      await Promise.resolve(chores[chore](argument)).catch(({ message }) => ({ error: message })) ?? null,
    );
  },
});
await cluster.start();
while (!cluster.ready) await new Promise((resolve) => setTimeout(resolve, 20));
console.log(`listening on ${port}`);
