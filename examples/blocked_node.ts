/**
 * A node that drops all packets to and from one other node. Shows how to wrap a transport, and how a cluster
 * behaves when two of its nodes cannot reach each other.
 *
 *     BLOCKED_NODE=b deno run -A examples/blocked_node.ts --dev --id a --port 8080 --nodes ws://127.0.0.1:8081
 */
import process from "node:process";
import { createCluster, serve, silentLogger, type Socket, type SocketEvents } from "../mod.ts";
import { systemClock, systemRandom } from "../src/parts.ts";
import {
  type ClusterTransport,
  createTransport,
  type Path,
  type SocketAcceptor,
  type TransportSink,
} from "../transports/mod.ts";
import { parseFlags } from "../cli/node_flags.ts";

type Wrapped = ClusterTransport & SocketAcceptor;

/** Returns a transport that works like `inner`, but drops all packets to and from the node `blocked`. */
function without(blocked: string, inner: Wrapped): Wrapped {
  return {
    name: inner.name,
    features: inner.features,
    packetBytesMax: inner.packetBytesMax,
    channelName: inner.channelName,
    start: (sink: TransportSink) =>
      inner.start({
        packet: (from, packet, path) => from === blocked ? undefined : sink.packet(from, packet, path),
        peerSeen: (nodeId, path) => nodeId === blocked ? undefined : sink.peerSeen(nodeId, path),
        peerGone: (nodeId, path) => nodeId === blocked ? undefined : sink.peerGone(nodeId, path),
      }),
    stop: () => inner.stop(),
    send: (nodeId, packet, path?: Path) => nodeId === blocked ? undefined : inner.send(nodeId, packet, path),
    broadcast: (packet) => inner.broadcast(packet),
    queuedBytes: (nodeId) => inner.queuedBytes(nodeId),
    counters: () => inner.counters(),
    confirm: (nodeId, path) => inner.confirm(nodeId, path),
    admits: (subprotocol) => inner.admits(subprotocol),
    accept: (socket: Socket, remote): SocketEvents => inner.accept(socket, remote),
    [Symbol.asyncDispose]: () => inner.stop(),
  };
}

const parsed = parseFlags(process.argv.slice(2), (name) => process.env[name]);
if (parsed.kind !== "run") throw new Error(parsed.kind === "wrong" ? parsed.message : parsed.text);
const { id: nodeId = "blocked", port = 8080, nodes = [], dev } = parsed.settings;
const context = { nodeId, clock: systemClock, random: systemRandom, logger: silentLogger };
const advertise = (): string => `ws://127.0.0.1:${port}`;
const inner = createTransport(
  { transportType: "ws", nodes, channelName: "/cluster", advertise },
  context,
) as Wrapped;
const transportType = without(process.env["BLOCKED_NODE"] ?? "", inner);
const cluster = createCluster({ nodeId, nodePort: port, transportType, dev });
const listener = await serve(cluster, { port });
await cluster.start();
console.log(
  `listening on ${listener.url} as ${nodeId}, without a connection to ${process.env["BLOCKED_NODE"]}`,
);
process.on("SIGTERM", () => void cluster.shutdown().then(() => listener.close()).then(() => process.exit(0)));
