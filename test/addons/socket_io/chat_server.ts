/**
 * A Socket.IO chat server that shares a port with its node. Arguments: nodeId, port, and the port of the
 * first node.
 */
import { createServer } from "node:http";
import process from "node:process";
import { Server } from "socket.io";
import { attach, createCluster } from "../../../mod.ts";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";

const [nodeId = "", port, firstPort] = process.argv.slice(2);
const cluster = createCluster({ nodeId, nodes: [`ws://127.0.0.1:${firstPort}`], dev: true });
const server = createServer();
attach(cluster, server);
const io = new Server(server, { adapter: createAdapter(cluster) });
io.on("connection", (socket) => {
  socket.on("chat", (text: string) => io.emit("chat", text));
  socket.on("disconnect", () => io.emit("left", nodeId));
});
cluster.on("nodeup", () => console.log("nodes", cluster.view().nodes.length));
process.once("SIGTERM", async () => {
  void io.close();
  await cluster.shutdown();
  process.exit();
});
server.listen(Number(port), "127.0.0.1", () => console.log("listening"));
await cluster.start();
