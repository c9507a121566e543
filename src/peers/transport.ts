/**
 * The contract of transports. A transport carries packets between nodes and reports which nodes are
 * reachable. It may lose, duplicate, delay and reorder packets, but must not change, merge or split them. On
 * top of any transport, the link layer (`src/peers/link`) adds authentication, ordering, exactly-once delivery,
 * encryption and detection of dead nodes.
 */
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import type { Socket, SocketEvents } from "../lib/net/socket.ts";

/** An optional guarantee or property that a transport has beyond the basic contract. */
export type TransportFeature =
  /** No packet is lost, duplicated or reordered while a path is open. */
  | "lossless"
  /**
   * The transport may have several connections (see `Path`) to the same peer. It does not verify the peer's
   * identity; the link layer does.
   */
  | "paths"
  /**
   * The transport protects all its paths from eavesdropping and tampering, for example with TLS. By default,
   * the link layer does not encrypt packets on a transport with this feature.
   */
  | "private"
  /** Each packet costs money. Nodes then send fewer heartbeats, and take longer to replace a crashed leader. */
  | "metered";

/**
 * One connection to a peer, for example a WebSocket. The link layer verifies that the peer is the node it
 * claims to be. Compare paths with `===`.
 */
export interface Path {
  /**
   * Whether the path is safe from eavesdropping and tampering, for example because it stays on one machine or
   * uses TLS.
   */
  readonly private: boolean;
  /** Whether both ends seem to be on the same machine, judged by their loopback addresses. */
  readonly sameHost: boolean;
  /**
   * Whether this node opened the path. If it did so with TLS, it has verified the other end's certificate.
   * Exactly one end of a path must be outbound. If both are or neither is, a third party is relaying the
   * traffic, and the link layer refuses the path.
   */
  readonly outbound: boolean;
  /**
   * Whether the socket delays a small write until the previous write is acknowledged (Nagle's algorithm, RFC
   * 1122, 4.2.3.4). If so, the link layer adds a ping to every packet. The peer answers the ping at once, and
   * the answer carries the TCP ACK that releases the next write.
   */
  readonly holdsSmallWrites: boolean;
  /** Whether the path leads through another node or a broker. The link layer prefers a direct one. Default false. */
  readonly isDetour?: boolean;
  /**
   * Provides the memory for one outgoing packet, so that the transport can reuse buffers. The caller must
   * overwrite every byte, send the packet only once and only on this path, and not use the bytes afterwards.
   */
  allocate?(length: number): Uint8Array<ArrayBuffer>;
  /** Called when the link no longer needs a packet that has arrived on this path. Need not be called. */
  release?(packet: Uint8Array<ArrayBuffer>): void;
  /** Closes the path. `reason` is for the log of the other end. */
  close(reason: string): void;
}

/**
 * Receives the events of a transport. The transport must wait until `Transport.start()` has resolved, and
 * then until the next turn of the event loop, before it calls these methods. It must not call them after
 * `Transport.stop()`.
 */
export interface TransportSink {
  /**
   * Called for each incoming packet. `from` is the sender's nodeId, which the transport need not verify. This
   * method may keep and modify `packet`.
   */
  packet(from: string, packet: Uint8Array<ArrayBuffer>, path?: Path): void;
  /**
   * Called when a path to `nodeId` opens. A call without `path` is a hint that the node may be reachable. May
   * be called repeatedly for the same node.
   */
  peerSeen(nodeId: string, path?: Path): void;
  /**
   * Called once for each path to `nodeId` that closes, even if `path.close()` was the cause. A call without
   * `path` is a hint that the node may be unreachable.
   */
  peerGone(nodeId: string, path?: Path): void;
  /** Whether a connected peer has named the capability for packets that begin with `DETOUR_PACKET`. */
  knowsDetours?(nodeId: string): boolean;
}

/** No packet of the link layer begins with this byte. A transport may use it for packets that it passes on. */
export const DETOUR_PACKET = 8;

/** The transports that can be selected by name in the options. */
export const TRANSPORT_NAMES = ["ws", "redis", "rabbitmq", "hybrid"] as const;
export type TransportName = typeof TRANSPORT_NAMES[number];

/** The identity and dependencies that a node gives to its transport and its link layer. */
export interface TransportContext {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Carries packets between this node and the other nodes. */
export interface ClusterTransport extends AsyncDisposable {
  /** The name of the transport, for example `ws` or `redis`. Used only in logs and statistics. */
  readonly name: string;
  readonly features: ReadonlySet<TransportFeature>;
  /**
   * Whether the transport may still find nodes that were running when it started. Becomes false when the
   * first attempt at each address has ended, or when the other nodes have had time to answer. Then stays
   * false. Default false.
   */
  readonly isDiscovering?: boolean;
  /**
   * Why the broker, or every listed node that answers, refuses this node: for example a wrong password or
   * certificate. A sentence for operators that names the remedy and contains no secret. Undefined if nobody
   * refuses the node, also if nobody answers at all. A starting node is not ready while this is set.
   */
  readonly refusal?: string | undefined;
  /** A sentence for operators while the broker is out of reach. Other nodes then seem gone, although they may run. */
  readonly outage?: string | undefined;
  /** A sentence for operators while packets to a peer take a detour. */
  readonly detour?: string | undefined;
  /** Whether the network is simulated, for tests. Nodes then need no store: see the option `allowInMemory`. */
  readonly isSimulated?: boolean;
  /** Length of the longest packet that `send()` accepts, in bytes. At least 1,200. */
  readonly packetBytesMax: number;
  /**
   * Starts to listen and to connect. Rejects only if the configuration is wrong. An unreachable broker or
   * peer is tried again until `stop()`.
   */
  start(sink: TransportSink): Promise<void>;
  /**
   * Called shortly before `stop()`, while the links send their last packets. From now on, the transport should
   * not make this node known to further nodes, because they would wait for its handshake in vain.
   */
  prepareStop?(): void;
  /** Resolves when all sockets, timers and listeners are closed. May be called repeatedly. */
  stop(): Promise<void>;
  /**
   * Sends a packet over `path`. Without `path`, uses the confirmed path to `nodeId`, or else the newest one.
   * Drops the packet if that path has closed or there is no path to the node. Does not wait for delivery. Do
   * not change the bytes afterwards.
   *
   * @throws FlotillaError `too-large` if the packet is longer than `packetBytesMax`.
   */
  send(nodeId: string, packet: Uint8Array<ArrayBuffer>, path?: Path): void;
  /** Sends a packet to all other nodes that are reachable now. */
  broadcast(packet: Uint8Array<ArrayBuffer>): void;
  /** Returns how many bytes for `nodeId` are still queued in this process. */
  queuedBytes(nodeId: string): number;
  /**
   * Returns metrics: counts of dropped packets and closed sockets by reason, and gauges for the current
   * state.
   */
  counters(): Readonly<Record<string, number>>;
  /**
   * Called when the link layer has verified that `path` leads to `nodeId`. The transport must prefer this
   * path and close all others to that node.
   */
  confirm(nodeId: string, path: Path): void;
  /** Called repeatedly while a connected peer is suspect. The transport may open other paths to it. */
  suspect?(nodeId: string): void;
}

/** An entry in a transport's configured node list. */
export interface ListedNode {
  readonly entry: string;
  /** The node that was found at this address. Undefined if none has proven its identity yet. */
  readonly nodeId: string | undefined;
}

/** A transport that discovers which node is at each of its configured addresses. */
export interface NodeLister {
  /** Returns the configured list of nodes, without this node's own address. */
  listed(): readonly ListedNode[];
}

/** The default maximum packet size between nodes connected over WebSockets, in bytes. */
export const PACKET_BYTES_MAX = 262_144;

/** The other end of a WebSocket that the HTTP server has accepted. */
export interface RemoteEnd {
  /** The remote address as `ip:port`, for logs. */
  readonly address: string;
  /**
   * Whether the traffic is safe from eavesdropping and tampering. True for loopback connections, and if this
   * process terminates TLS.
   */
  readonly private: boolean;
  /** Whether the remote address is a loopback address. */
  readonly sameHost: boolean;
}

/** A transport that takes over incoming peer WebSockets from the HTTP server. */
export interface SocketAcceptor {
  /** The URL path that other nodes connect to, for example `/cluster`. */
  readonly channelName: string;
  /** Length of the longest packet that a peer sends, in bytes. */
  readonly packetBytesMax: number;
  /**
   * Whether a peer knows the cluster's secret. The proof is the `subprotocol` of the peer's WebSocket
   * handshake. Call this before the socket opens, and refuse the socket if the result is false. Always true
   * while the transport is not running.
   */
  admits(subprotocol: string | undefined): boolean;
  /** Takes over a socket that has just opened. Closes it if the transport is not running. */
  accept(socket: Socket, remote: RemoteEnd): SocketEvents;
  /** Called when the server has started to listen, because this node's address may have been unknown until then. */
  listening?(): void;
}
