/** One server, which `trial.ts` starts as `node.ts ORDER`. ORDER is a `NodeOrder` as JSON. */
import { Hocuspocus, type onStoreDocumentPayload, Server } from "@hocuspocus/server";
import process from "node:process";
import { encodeStateAsUpdate } from "yjs";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { type NodeOrder, PATH } from "./contract.ts";

const { contender, port, ports, redisUrl, dataDir } = JSON.parse(process.argv[2] ?? "{}") as NodeOrder;
const database = new Map<string, Uint8Array>();
const hooks = {
  quiet: true,
  async onStoreDocument({ documentName, document }: onStoreDocumentPayload): Promise<void> {
    database.set(documentName, encodeStateAsUpdate(document));
  },
};

if (contender === "extension") {
  const { Redis } = await import("@hocuspocus/extension-redis");
  const extensions = [new Redis({ host: "127.0.0.1", port: Number(new URL(redisUrl as string).port) })];
  const server = new Server({ ...hooks, extensions, port, address: "127.0.0.1", stopOnSignals: false });
  await server.listen();
  await serveCommands({}, { cpuMs, isReady: () => true }, () => Promise.resolve());
} else {
  const { createCluster, serve } = await import("../../mod.ts");
  const { documents } = await import("../../src/addons/hocuspocus/mod.ts");
  const cluster = createCluster({
    nodeId: `node-${port}`,
    nodeAddress: "127.0.0.1",
    secret: "the secret of the nodes in the benchmark of documents",
    ...contender === "engine"
      ? { engine: redisUrl }
      : { dataDir, nodes: ports.map((each) => `ws://127.0.0.1:${each}`) },
  });
  const protocols = [documents(cluster, new Hocuspocus(hooks), { path: PATH })];
  await serve(cluster, { port, hostname: "127.0.0.1", protocols });
  await cluster.start();
  const isReady = (): boolean => cluster.ready && cluster.view().nodes.length === ports.length;
  await serveCommands({}, { cpuMs, isReady }, () => cluster.shutdown({ force: true }));
}
