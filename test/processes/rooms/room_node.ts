/**
 * A node with channels. The environment variable FLOTILLA_ROOM_NODE contains its settings, a `RoomNodeJob` as
 * JSON. On SIGUSR2, the node drops all packets to and from other nodes for `cutMs`.
 */
import { appendFileSync } from "node:fs";
import process from "node:process";
import { createCluster, serve } from "../../../mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { consoleLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import type { ClusterTransport, TransportSink } from "../../../src/peers/transport.ts";
import { createTransport } from "../../../transports/create.ts";
import type { WaySettings } from "../../support/broker_ways.ts";

export interface RoomNodeJob {
  readonly nodeId: string;
  readonly port: number;
  readonly nodes: readonly string[];
  /** The path of the log file. It has lines such as `<time> up <nodeId>` and `<time> down <nodeId> <reason>`. */
  readonly log: string;
  readonly transport: WaySettings;
  readonly engine: string | undefined;
  readonly cutMs: number;
}

const job = JSON.parse(process.env["FLOTILLA_ROOM_NODE"] ?? "") as RoomNodeJob;
const note = (line: string): void => appendFileSync(job.log, `${Date.now()} ${line}\n`);

let isCut = false;

/** Wraps `transport` so that it drops all packets while `isCut` is true. */
function cuttable(transport: ClusterTransport): ClusterTransport {
  const filtered = (sink: TransportSink): TransportSink => ({
    packet(from, packet, path) {
      if (!isCut) sink.packet(from, packet, path);
    },
    peerSeen: (nodeId, path) => sink.peerSeen(nodeId, path),
    peerGone: (nodeId, path) => sink.peerGone(nodeId, path),
  });
  return new Proxy(transport, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name, target);
      if (name === "start") return (sink: TransportSink) => target.start(filtered(sink));
      if (typeof value !== "function") return value;
      return (...args: unknown[]) =>
        isCut && (name === "send" || name === "broadcast") ? undefined : Reflect.apply(value, target, args);
    },
  });
}

const { nodeId, nodes } = job;
const context = { nodeId, clock: systemClock, random: systemRandom, logger: consoleLogger };
const transport = createTransport({
  channelName: "/cluster",
  clusterName: "rooms",
  dev: true,
  nodes,
  ...job.transport,
  transportType: job.transport.transportType ?? "ws",
  advertise: () => `ws://127.0.0.1:${job.port}`,
}, context);
const cluster = createCluster({
  nodeId,
  nodes,
  dev: true,
  transportType: cuttable(transport),
  channels: { "room:*": { presence: true } },
  raft: false,
  engine: job.engine,
});
cluster.on("nodeup", (event) => note(`up ${event.nodeId}`));
cluster.on("nodedown", (event) => note(`down ${event.nodeId} ${event.reason}`));
const listener = await serve(cluster, { port: job.port });
await cluster.start();
process.stdout.write("ready\n");

process.on("SIGUSR2", () => {
  note(`cut ${job.cutMs}`);
  isCut = true;
  setTimeout(() => void (isCut = false), job.cutMs);
});
process.once("SIGTERM", () => {
  void (async () => {
    note("leaving");
    await cluster.shutdown();
    await listener.close();
    process.exit(0);
  })();
});
