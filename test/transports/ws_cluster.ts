/**
 * WsTransports on a fake network in virtual time. `WsNode` is a link-layer stub that confirms
 * sockets without authenticating the peer.
 */
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import { type LogFields, silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";
import type { Path, TransportSink } from "../../src/peers/transport.ts";
import type { NodeAddress } from "../../transports/node_list.ts";
import { WsTransport, type WsTransportOptions } from "../../transports/ws.ts";
import { SimClock } from "../support/sim_clock.ts";
import { SocketNetwork } from "../support/socket_network.ts";

export const origin = (nodeId: string): string => `ws://${nodeId}:1`;
const OUTSIDER = { address: "192.0.2.1:1", private: false, sameHost: false };

/** A fake network in which each node listens on `origin(nodeId)`. */
export class WsCluster {
  readonly clock: SimClock = new SimClock();
  readonly network: SocketNetwork = new SocketNetwork(this.clock);
  readonly #random = seededRandom(9);

  /** The warnings that nodes logged, each with the address concerned. */
  readonly warnings: string[] = [];

  transport(nodeId: string, options: Partial<WsTransportOptions> = {}): WsTransport {
    const { clock, network } = this;
    const warn = (message: string, fields?: LogFields): void =>
      void this.warnings.push(`${nodeId}: ${message} (${fields?.["url"]})`);
    const context = { nodeId, clock, random: this.#random, logger: { ...silentLogger, warn } };
    const transport = new WsTransport(
      { nodes: [], advertise: origin(nodeId), dialer: network.dialer, ...options },
      context,
    );
    network.listen(origin(nodeId), (socket) => transport.accept(socket, OUTSIDER));
    return transport;
  }

  async node(
    nodeId: string,
    nodes: readonly NodeAddress[] = [],
    options: Partial<WsTransportOptions> = {},
  ): Promise<WsNode> {
    const node = new WsNode(nodeId, this.transport(nodeId, { nodes, ...options }));
    await node.transport.start(node);
    return node;
  }

  /** Simulates a round-robin load balancer for `nodes` at the address `origin(name)`. */
  share(name: string, nodes: readonly WsTransport[]): void {
    let next = 0;
    this.network.listen(origin(name), (socket) => {
      const node = nodes[next++ % nodes.length];
      if (node === undefined) throw new Error(`no node is behind ${name}`);
      return node.accept(socket, OUTSIDER);
    });
  }

  /** Connects to a node as an outsider who replays a recorded subprotocol but does not know the secret. */
  async dial(nodeId: string, events: Partial<SocketEvents> = {}): Promise<Socket> {
    let socket: Socket | undefined;
    this.network.dialer(origin(nodeId), {
      opened(opened) {
        socket = opened;
        return { message() {}, drain() {}, close() {}, ...events };
      },
      failed() {},
    }, { clock: this.clock, timeoutMs: 1_000 });
    await this.clock.runUntil(() => socket !== undefined);
    return socket as Socket;
  }
}

/**
 * A test node with a `WsTransport` and a minimal stand-in for the link layer. As in the real link layer, the
 * node with the lower nodeId chooses which path two nodes use.
 */
export class WsNode implements TransportSink {
  readonly nodeId: string;
  readonly transport: WsTransport;
  readonly paths: Map<string, Set<Path>> = new Map<string, Set<Path>>();
  readonly proven: Set<string> = new Set<string>();
  readonly lines: string[] = [];
  /** If false, the node ignores "prove" and "proven" packets and never calls `transport.confirm()`. */
  confirming = true;

  constructor(nodeId: string, transport: WsTransport) {
    this.nodeId = nodeId;
    this.transport = transport;
  }

  packet(from: string, packet: Bytes, path?: Path): void {
    const text = new TextDecoder().decode(packet);
    this.lines.push(`${from}: ${text}`);
    if (path === undefined || !this.confirming) return;
    if (text === "prove") this.transport.send(from, utf8("proven"), path);
    if (text === "prove" || text === "proven") {
      this.proven.add(from);
      this.transport.confirm(from, path);
    }
  }

  peerSeen(nodeId: string, path?: Path): void {
    if (path === undefined) return;
    this.paths.set(nodeId, (this.paths.get(nodeId) ?? new Set()).add(path));
    if (this.nodeId < nodeId && !this.proven.has(nodeId)) this.transport.send(nodeId, utf8("prove"), path);
  }

  peerGone(nodeId: string, path?: Path): void {
    if (path === undefined) return;
    this.paths.get(nodeId)?.delete(path);
    if (this.paths.get(nodeId)?.size === 0) this.proven.delete(nodeId);
  }

  /**
   * Whether this node has exactly one connection to each of `nodeIds`, and has verified each peer's identity.
   */
  joined(...nodeIds: string[]): boolean {
    return nodeIds.every((nodeId) => this.proven.has(nodeId) && this.paths.get(nodeId)?.size === 1);
  }
}
