/** A cluster of complete nodes in one process, in virtual time, with fake client sockets. */
import { createNode, type ServableCluster } from "../../src/create.ts";
import type { ClusterOptions } from "../../src/node/options.ts";
import type { ConnectionDetails } from "../../src/delivery/connection/sink.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { CLOSE } from "../../src/lib/net/close_codes.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { decodeCommand } from "../../src/protocol/sdk/to_commands.ts";
import { FakeSdk } from "./fake_sdk.ts";
import { FakeSink } from "./fake_sink.ts";
import { SimBase } from "./sim_base.ts";
import type { SimView } from "./sim_clock.ts";

export class SimClusterNode {
  readonly cluster: ServableCluster;
  readonly clock: SimView;
  /** The node's `nodeup` and `nodedown` events in order, for example `up b` and `down b timeout`. */
  readonly events: string[] = [];

  constructor(sim: SimCluster, nodeId: string, options: Partial<ClusterOptions>) {
    this.clock = sim.clock.view();
    this.cluster = createNode(
      {
        nodeId,
        transportType: sim.hub.transport(nodeId, this.clock),
        clock: this.clock,
        random: seededRandom(sim.nextSeed()),
        secret: "only the nodes know",
        // Raft is off, except in tests of Raft, because simulating its ticks takes time.
        raft: false,
        // Encryption is off, because it is slow. The link tests cover it.
        dev: true,
        seal: "never",
        logger: silentLogger,
        ...options,
      },
      sim.index?.of(nodeId, this.clock),
    );
    this.cluster.on("nodeup", (event) => void this.events.push(`up ${event.nodeId}`));
    this.cluster.on("nodedown", (event) => void this.events.push(`down ${event.nodeId} ${event.reason}`));
  }

  /** Connects a client to this node. By default the client reads everything immediately. */
  connect(connectionId: string, bytesPerMs?: number, details: Partial<ConnectionDetails> = {}): FakeSink {
    const sink = new FakeSink(this.clock, bytesPerMs);
    this.cluster.registerConnection(connectionId, { endpoint: "/ws", ...details }, sink);
    return sink;
  }

  /**
   * Connects a fake SDK client. As on a real socket, an invalid frame from the client closes the connection.
   */
  connectSdk(connectionId: string, bytesPerMs?: number): FakeSdk {
    const sdk = new FakeSdk(this.clock, bytesPerMs);
    sdk.say = (frame) => {
      try {
        this.cluster.node.connections.of(connectionId, sdk).reported(decodeCommand(frame));
      } catch {
        sdk.close(CLOSE.protocolError, "");
        this.cluster.unregisterConnection(connectionId, sdk);
      }
    };
    this.cluster.registerConnection(connectionId, { endpoint: "/ws" }, sdk);
    return sdk;
  }
}

export class SimCluster extends SimBase {
  readonly nodes: SimClusterNode[] = [];
  async node(nodeId: string, options: Partial<ClusterOptions> = {}): Promise<SimClusterNode> {
    const node = new SimClusterNode(this, nodeId, options);
    this.nodes.push(node);
    await this.settle(node.cluster.start());
    return node;
  }

  /** Advances the time until every running node sees all others as up. */
  async whole(limitMs = 30_000): Promise<void> {
    await this.clock.runUntil(() => this.isWhole(), limitMs);
  }

  isWhole(): boolean {
    const running = this.nodes.filter(({ cluster }) => cluster.running);
    return running.every(({ cluster }) =>
      cluster.view().nodes.filter(({ status }) => status === "up").length === running.length
    );
  }

  async stop(): Promise<void> {
    for (const { cluster } of this.nodes) await this.settle(cluster.shutdown());
    // Ends the last turn.
    await this.clock.advance(0);
  }
}
