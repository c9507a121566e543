/** A Socket.IO server with connection state recovery, as a process: `recovery_server.ts PORT PORT,PORT,PORT`. */
import { createServer } from "node:http";
import process from "node:process";
import { Server } from "socket.io";
import { attach, createCluster } from "../../../mod.ts";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";

const [port, ports] = process.argv.slice(2);
const cluster = createCluster({
  nodeId: port,
  nodes: ports.split(",").map((each) => `ws://127.0.0.1:${each}`),
  publicUrl: null,
  dev: true,
});
const server = createServer();
attach(cluster, server, { authenticate: () => null });
const io = new Server(server, { adapter: createAdapter(cluster), connectionStateRecovery: {} });
io.on("connection", (socket) => {
  socket.on("enter", (name, done) => (socket.data.name = name, socket.join("room"), done()));
  socket.on("who", (done) => done({ ...socket.data, port }));
  socket.on("say", (text, done) => (io.to("room").emit("said", text), done()));
});
server.listen(Number(port), "127.0.0.1");
process.on("SIGTERM", () => (io.close(), cluster.shutdown().then(() => process.exit())));
await cluster.start();
await cluster.logs().catch(() => cluster.logs());
console.log("ready");
