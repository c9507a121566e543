/** A node of the release in the folder RELEASE. It counts requests in the shared state, and relays messages. */
import process from "node:process";

const { createCluster, serve } = await import(`${process.env.RELEASE}/mod.ts`);
const { port, ...options } = JSON.parse(process.env.OPTIONS);
const cluster = createCluster({
  secret: "only the nodes know",
  channels: { room: { presence: true } },
  ...options,
});

async function count() {
  for (;;) {
    const stored = await cluster.state.get("count");
    const next = Number(new TextDecoder().decode(stored?.value)) + 1;
    if ((await cluster.state.compareAndSet("count", stored?.revision ?? 0, `${next}`)).done) return `${next}`;
  }
}

await serve(cluster, {
  port,
  authenticate: ({ url }) => ({ connectionId: new URL(url).searchParams.get("id") }),
  authorize: () => true,
  async onRequest(_id, request) {
    const [action, to] = request.split(" ");
    if (action === "count") return await count();
    if (action === "text") return String(await cluster.routeText(to, "text"));
    return String(await cluster.routeStream(to, new Blob([new Uint8Array(300_000)]).stream()));
  },
});
cluster.on("nodedown", ({ nodeId, reason }) => console.log(`down ${nodeId} ${reason}`));
await cluster.start();
process.once("SIGTERM", async () => {
  await cluster.shutdown({ deadlineMs: 10_000 });
  process.exit(0);
});
while (
  !cluster.ready ||
  !cluster.view().raft.members.some(({ nodeId, votes }) => nodeId === cluster.nodeId && votes)
) {
  await new Promise((resolve) => setTimeout(resolve, 20));
}
await cluster.state.get("count", { timeoutMs: 20_000 });
console.log("ready");
