/**
 * Connects each pair of nodes by one WebSocket. A node dials all addresses that it knows, and accepts sockets
 * from the HTTP server through `accept()`. A new node needs the address of only one running node, because
 * nodes send each other the addresses of their peers.
 *
 * In its first message, the hello (`ws_hello.ts`), each end of a socket claims a nodeId. When the link layer
 * has verified this claim, it calls `confirm()`. The transport then marks the socket (a "path") as proven and
 * closes other sockets to the same node. If two nodes have dialled each other at once, the link layer decides
 * which socket stays.
 */
import { type Bytes, equalBytes, hex, utf8 } from "../src/lib/bytes.ts";
import type { Timer } from "../src/lib/clock.ts";
import { CLOSE } from "../src/lib/net/close_codes.ts";
import { dial, type Dialer } from "../src/lib/net/dial.ts";
import { addressesOf } from "../src/lib/net/dns.ts";
import { FlotillaError, reasonOf, shown } from "../src/lib/errors.ts";
import type { Secret } from "../src/lib/secret.ts";
import type { Warning } from "../src/lib/warning.ts";
import type { Socket, SocketEvents } from "../src/lib/net/socket.ts";
import type { TlsFiles } from "../src/lib/net/tls_files.ts";
import {
  type ClusterTransport,
  DETOUR_PACKET,
  type ListedNode,
  type NodeLister,
  PACKET_BYTES_MAX,
  type Path,
  type RemoteEnd,
  type SocketAcceptor,
  type TransportContext,
  type TransportFeature,
  type TransportSink,
} from "../src/peers/transport.ts";
import { Detour } from "./detour.ts";
import { Detours } from "./detours.ts";
import { isLoopbackUrl, isPrivateUrl, type NodeAddress, socketOrigin } from "./node_list.ts";
import { checkPacketSize } from "./packet_size.ts";
import { AddressBook } from "./ws_addresses.ts";
import { type AddressesOf, type DialLoop, REDIALLED_MS } from "./ws_dial_loop.ts";
import { encodeHello, type Hello } from "./ws_hello.ts";
import { PacketPool } from "./ws_packet_pool.ts";
import { LEAVING, type Refusal, WsPath } from "./ws_path.ts";
import { PathTable } from "./ws_path_table.ts";
import { Refusals } from "./ws_refusals.ts";
import { subprotocolsOf } from "./ws_subprotocol.ts";

/** How long `stop()` waits for sockets to close before it terminates them. */
const STOP_TIMEOUT_MS = 1_000;
/** The maximum number of warnings about unusable peer addresses. */
const ADDRESS_WARNINGS_MAX = 256;

export interface WsTransportOptions {
  /** A node accepts sockets only from nodes with the same secret. Default: none. */
  readonly secret?: Secret | undefined;
  /**
   * The nodes to dial, each with a `url` (see `parseNodeList`). May be empty if other nodes dial this one.
   */
  readonly nodes: readonly NodeAddress[];
  /**
   * Whether the other nodes may have this node in their lists. If it has nobody to dial, its discovery then lasts
   * until those that are running have had time to dial it. Default: false.
   */
  readonly isListed?: boolean;
  /** The URL path on which nodes accept sockets of peers. Default: `/cluster`. */
  readonly channelName?: string;
  /**
   * The address (`ws://host:port`) at which peers can dial this node. Pass a function if the address is not
   * known yet. Peers pass the address on to other nodes. Default: none, so this node has to dial its peers.
   */
  readonly advertise?: string | (() => string | undefined);
  /**
   * Whether the network between all nodes is private, for example a VPN. Packets are then not encrypted.
   * Default: false; then only connections over TLS or loopback count as private.
   */
  readonly private?: boolean;
  /**
   * The maximum packet size, in bytes. Must be the same on all nodes, because an oversized packet closes the
   * connection on which it arrives. On Bun, the server's `messageBytes` limit also applies. Default: 262,144.
   */
  readonly packetBytesMax?: number;
  /** The TLS settings for dialling `wss://` addresses; see `DialOptions.tls`. */
  readonly tls?: TlsFiles | undefined;
  /**
   * A second transport between the same nodes, without paths. It carries the packets of two nodes that cannot reach
   * each other. Default: none, and only a third node does.
   */
  readonly broker?: ClusterTransport | undefined;
  /** Opens sockets. Default: the dialer of the runtime. */
  readonly dialer?: Dialer;
  /**
   * Resolves a host name to its IP addresses. Default: the system's resolver. With a custom `dialer`, there
   * is no default, and the dialer gets the unresolved host names.
   */
  readonly addressesOf?: AddressesOf;
}

/** Connects nodes by WebSockets; see the top of this file. */
export class WsTransport implements ClusterTransport, SocketAcceptor, NodeLister {
  readonly name = "ws";
  readonly features: ReadonlySet<TransportFeature>;
  readonly packetBytesMax: number;
  readonly channelName: string;
  readonly #refused: Record<Refusal, number> = {
    "malformed": 0,
    "too-large": 0,
    "unproven": 0,
    "crowded": 0,
    "own-id": 0,
    "stalled": 0,
  };
  readonly #context: TransportContext;
  readonly #nodes: readonly NodeAddress[];
  readonly #advertise: () => string | undefined;
  readonly #private: boolean;
  readonly #secret: Secret | undefined;
  /** The subprotocols of this node (see `subprotocolsOf`). Undefined until this node starts. */
  #subprotocols: readonly string[] | undefined;
  readonly #instance: string;
  readonly #table = new PathTable();
  readonly #pool = new PacketPool();
  readonly #book: AddressBook;
  readonly #refusals: Refusals;
  readonly #detours: Detours;
  /** For each path that this node has dialled, the loop that dialled it. */
  readonly #loops = new Map<WsPath, DialLoop>();
  /** Paths whose sockets are not completely closed. */
  readonly #sockets = new Set<WsPath>();
  /** The nodeIds and addresses that have already triggered a warning. */
  readonly #warnedOf = new Set<string>();
  readonly #isListed: boolean;
  /** Until when running nodes may not have dialled this one yet. */
  #awaitedUntil = -Infinity;
  #starting = false;
  #sink: TransportSink | undefined;
  /**
   * The latest hello for verified peers, and its version. The version increases with every change of the
   * hello. `WsPath.toldVersion` is the version that was last sent to the peer.
   */
  #hello = "";
  #helloVersion = 0;
  #tellTimer: Timer | undefined;
  #stopped: Promise<void> | undefined;
  #onEmpty: () => void = () => {};

  /** @throws FlotillaError `invalid-option` if an option has an invalid value. */
  constructor(options: WsTransportOptions, context: TransportContext) {
    for (const { nodeId, url } of options.nodes) {
      if (url !== undefined && socketOrigin(url) !== undefined) continue;
      const found = url === undefined ? "none" : shown(url);
      throw new FlotillaError(
        "invalid-option",
        `nodes: ${shown(nodeId)} needs an address like ws://host:port, not ${found}`,
      );
    }
    const { advertise, channelName = "/cluster" } = options;
    if (!channelName.startsWith("/")) {
      throw new FlotillaError(
        "invalid-option",
        `channelName must start with a slash: ${shown(channelName)} does not`,
      );
    }
    this.#context = context;
    this.#nodes = options.nodes;
    this.#isListed = options.isListed ?? false;
    this.channelName = channelName;
    this.#advertise = typeof advertise === "function" ? advertise : () => advertise;
    this.#private = options.private ?? false;
    this.#secret = options.secret;
    this.packetBytesMax = options.packetBytesMax ?? PACKET_BYTES_MAX;
    this.features = new Set(this.#private ? ["lossless", "paths", "private"] : ["lossless", "paths"]);
    this.#instance = hex(context.random.bytes(8));
    this.#refusals = new Refusals(context.clock);
    this.#detours = new Detours(
      {
        packetBytesMax: this.packetBytesMax,
        reaches: (nodeId) => this.#table.proven(nodeId) !== undefined,
        send: (nodeId, packet) => this.#table.proven(nodeId)?.send(packet),
        neighbours: () => this.#table.neighbours(),
      },
      options.broker,
      context,
    );
    this.#book = new AddressBook(channelName, {
      context,
      refusals: this.#refusals,
      dialer: options.dialer ?? dial,
      tls: options.tls,
      addressesOf: options.addressesOf ??
        (options.dialer === undefined ? addressesOf : () => Promise.resolve([])),
      isReached: (nodeId) => nodeId === context.nodeId || this.#table.proven(nodeId) !== undefined,
      isAlone: () => this.#table.provenPaths().length === 0,
      subprotocol: () => this.#subprotocols?.[0] ?? "",
      opened: (socket, loop, holdsSmallWrites) =>
        this.#open(socket, remoteEnd(loop.url), loop, holdsSmallWrites),
    });
  }

  async start(sink: TransportSink): Promise<void> {
    if (this.#starting || this.#stopped !== undefined) {
      throw new FlotillaError(
        "not-running",
        `cannot start the ws transport of ${this.#context.nodeId} again: create a new one`,
      );
    }
    this.#starting = true;
    const subprotocols = await subprotocolsOf(this.#secret);
    if (this.#stopped !== undefined) return;
    this.#subprotocols = subprotocols;
    this.#sink = sink;
    this.#book.start(this.#nodes, this.#ownUrl());
    this.#awaitPeers();
    await this.#detours.start(sink);
  }

  #awaitPeers(): void {
    if (this.#isListed) this.#awaitedUntil = this.#context.clock.now() + REDIALLED_MS;
  }

  stop(): Promise<void> {
    return this.#stopped ??= this.#stop();
  }

  async #stop(): Promise<void> {
    this.#sink = undefined;
    this.#book.stop();
    this.#tellTimer?.cancel();
    await Promise.all([this.#detours.stop(), this.#closeSockets()]);
  }

  async #closeSockets(): Promise<void> {
    for (const path of this.#table.openPaths()) path.askToClose();
    if (this.#sockets.size === 0) return;
    const allClosed = new Promise<void>((resolve) => this.#onEmpty = resolve);
    const late = this.#context.clock.timer(STOP_TIMEOUT_MS, () => {
      for (const path of this.#sockets) path.terminate();
    });
    await allClosed;
    late.cancel();
  }

  admits(subprotocol: string | undefined): boolean {
    const offered = utf8(subprotocol ?? "");
    return this.#subprotocols?.some((accepted) => equalBytes(utf8(accepted), offered)) ?? true;
  }

  accept(socket: Socket, remote: RemoteEnd): SocketEvents {
    if (this.#sink !== undefined) return this.#open(socket, remote);
    socket.close(CLOSE.leaving, "this node is not running");
    return { message() {}, drain() {}, close() {} };
  }

  listening(): void {
    this.#awaitPeers();
    this.#tellLater();
  }

  send(nodeId: string, packet: Bytes, path?: Path): void {
    checkPacketSize(packet, this.packetBytesMax, nodeId);
    const used = path instanceof WsPath || path instanceof Detour ? path : this.#table.pathTo(nodeId);
    used?.send(packet);
  }

  broadcast(packet: Bytes): void {
    for (const nodeId of this.#table.nodeIds()) this.send(nodeId, packet);
  }

  queuedBytes(nodeId: string): number {
    return this.#table.pathTo(nodeId)?.queuedBytes ?? 0;
  }

  counters(): Readonly<Record<Refusal, number>> {
    return { ...this.#refused };
  }

  listed(): ListedNode[] {
    if (this.#sink !== undefined) return this.#listedNow();
    const ownUrl = this.#ownUrl();
    const others = this.#nodes.filter(({ url }) => url !== ownUrl);
    return others.map(({ url = "", nodeId }) => ({ entry: url, nodeId }));
  }

  /**
   * True if any address is being dialled for the first time, or if any verified peer has not yet sent its
   * peer list. See also `WsTransportOptions.isListed`.
   */
  get isDiscovering(): boolean {
    const proven = this.#table.provenPaths();
    return this.#book.isDialling || proven.some(({ hasNamedPeers }) => !hasNamedPeers) ||
      (this.#context.clock.now() < this.#awaitedUntil && proven.length + this.#listedNow().length === 0);
  }

  get refusal(): Warning | undefined {
    return this.#table.provenPaths().length === 0 ? this.#refusals.current : undefined;
  }

  get detour(): Warning | undefined {
    return this.#detours.warning;
  }

  suspect(nodeId: string): void {
    this.#detours.search(nodeId);
  }

  confirm(nodeId: string, path: Path): void {
    if (path instanceof Detour) {
      this.#detours.confirm(nodeId, path);
      // The socket may look open for minutes. Once it is closed, this node dials again until the direct way works.
      return this.#table.proven(nodeId)?.close("no answer");
    }
    if (!(path instanceof WsPath) || !path.open || this.#sink === undefined) return;
    this.#detours.confirm(nodeId);
    for (const other of this.#table.confirm(path, nodeId)) {
      if (other.hello?.instance === path.hello?.instance) this.#found(other, nodeId);
      other.close("another path was proven");
    }
    this.#found(path, nodeId);
    this.#book.reached(nodeId);
    this.#learn(path);
    // `prove()` must be the last step: it handles any hello that was held back, and doing so may close the
    // path.
    path.prove();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  #open(socket: Socket, remote: RemoteEnd, loop?: DialLoop, holdsSmallWrites = false): SocketEvents {
    const path = new WsPath({
      socket,
      handlers: this.#handlers,
      pool: this.#pool,
      clock: this.#context.clock,
      remote: this.#private ? { ...remote, private: true } : remote,
      outbound: loop !== undefined,
      packetBytesMax: this.packetBytesMax,
      holdsSmallWrites,
    });
    if (loop !== undefined) this.#loops.set(path, loop);
    this.#sockets.add(path);
    this.#table.add(path)?.refuse("crowded", "too many sockets whose peers have not proven who they are");
    // The first hello contains no addresses of other nodes, because an eavesdropper can open a socket by
    // replaying a node's subprotocol header. Only verified peers get the addresses.
    path.send(this.#helloWith([]));
    return path.events;
  }

  readonly #handlers = {
    hello: (path: WsPath, hello: Hello): void => this.#onHello(path, hello),
    packet: (path: WsPath, packet: Bytes): void => {
      if (path.nodeId === undefined) return;
      if (packet[0] === DETOUR_PACKET) this.#onDetourPacket(path, path.nodeId, packet);
      else this.#sink?.packet(path.nodeId, packet, path);
    },
    refused: (path: WsPath, why: Refusal): void => {
      this.#refused[why]++;
      this.#context.logger.debug("closed the socket of a peer", {
        address: path.address,
        nodeId: path.nodeId,
        why,
      });
    },
    left: (path: WsPath, reason: string): void => this.#onLeft(path, reason),
    closed: (path: WsPath): void => {
      this.#sockets.delete(path);
      if (this.#sockets.size === 0) this.#onEmpty();
    },
  };

  #onDetourPacket(path: WsPath, peerId: string, packet: Bytes): void {
    try {
      if (path.proven) this.#detours.fromPeer(peerId, packet);
    } catch (thrown) {
      path.refuse("malformed", reasonOf(thrown));
    }
  }

  #onHello(path: WsPath, hello: Hello): void {
    const { nodeId, logger } = this.#context;
    if (path.nodeId !== undefined) {
      if (path.proven) this.#learn(path);
      return;
    }
    const loop = this.#loops.get(path);
    if (hello.nodeId === nodeId) {
      const self = hello.instance === this.#instance;
      if (loop !== undefined && self) this.#book.foundSelf(loop);
      if (self) return path.close("the node has dialled itself");
      logger.debug("another process uses the nodeId of this node", { nodeId, address: path.address });
      return path.refuse("own-id", "both nodes have the same nodeId; give each node its own");
    }
    if (loop?.nodeId !== undefined && loop.nodeId !== hello.nodeId) {
      logger.debug("found an unexpected node at an address", {
        expected: loop.nodeId,
        nodeId: hello.nodeId,
        url: loop.url,
      });
    }
    if (loop !== undefined && this.#table.proven(hello.nodeId)?.hello?.instance === hello.instance) {
      // The process at this address is already connected through another path.
      this.#found(path, hello.nodeId);
      return path.close("another path was proven");
    }
    this.#table.claim(path, hello.nodeId)?.refuse("crowded", "too many sockets claim to lead to this node");
    this.#sink?.peerSeen(hello.nodeId, path);
  }

  #onLeft(path: WsPath, reason: string): void {
    const { nodeId } = path;
    const wasProven = this.#table.remove(path);
    // Defer `peerGone` to a microtask: the link layer may be closing this path right now, and does not expect
    // a re-entrant call.
    if (nodeId !== undefined) queueMicrotask(() => this.#sink?.peerGone(nodeId, path));
    if (this.#sink !== undefined) {
      this.#loops.get(path)?.closed(reason);
      if (wasProven && nodeId !== undefined) {
        this.#book.lost(nodeId, reason === LEAVING);
        this.#detours.lost(nodeId, reason === LEAVING);
      }
      // Sends a hello without the lost peer. Only changed hellos are sent, so guests would otherwise not be told
      // when the peer returns.
      if (wasProven) this.#tellLater();
    }
    this.#loops.delete(path);
  }

  /**
   * Records that `nodeId` is at the address that this node dialled for `path`. Does nothing if the
   * peer dialled.
   */
  #found(path: WsPath, nodeId: string): void {
    const loop = this.#loops.get(path);
    const url = path.hello?.url;
    // Several nodes can share an address, for example behind a load balancer. Assume that the dialled address
    // is not shared if the peer advertises that address and this node does not.
    loop?.found(nodeId, url !== undefined && url !== this.#ownUrl() && url === socketOrigin(loop.url));
  }

  #listedNow(): ListedNode[] {
    const proven = this.#table.provenPaths();
    const reached = proven.flatMap(({ nodeId }) => nodeId ?? []);
    return this.#book.listed(reached).map(({ entry, nodeId }) => ({
      entry,
      // If this node cannot dial the address `entry`, `nodeId` is undefined. In that case, look for a
      // connected peer that has announced this address as its own.
      nodeId: nodeId ?? proven.find(({ hello }) => hello?.url === entry)?.nodeId ?? this.#behindDetour(entry),
    }));
  }

  /** Returns the node that a peer has found at `url`, if this node reaches it by a detour. */
  #behindDetour(url: string): string | undefined {
    const named = this.#table.provenPaths().flatMap(({ hello }) => hello?.peers ?? []);
    return named.find(([nodeId, its]) => its === url && this.#detours.to(nodeId) !== undefined)?.[0];
  }

  /**
   * Records the addresses in a verified peer's hello, and passes the peer's own on to the other peers. Logs a warning if the peer advertises an address at
   * which other nodes cannot reach it.
   */
  #learn(path: WsPath): void {
    this.#tellLater();
    this.#detours.changed();
    const { hello } = path;
    if (hello === undefined) return;
    const ownUrl = this.#ownUrl();
    this.#book.learn(hello, ownUrl);
    const { nodeId, url } = hello;
    if (url === undefined || (url !== ownUrl && (path.sameHost || !isLoopbackUrl(url)))) return;
    const key = `${nodeId} ${url}`;
    if (this.#warnedOf.has(key) || this.#warnedOf.size === ADDRESS_WARNINGS_MAX) return;
    this.#warnedOf.add(key);
    // On another machine, the same loopback address is a different one.
    const isShared = url === ownUrl && (path.sameHost || !isLoopbackUrl(url));
    this.#context.logger.warn(
      isShared
        ? "two nodes share one address, so they meet only by chance: give each its own nodeAddress or nodePort; " +
          "workers that share a port can also use a broker"
        : "a node announces an address that other nodes cannot use: set its nodeAddress or nodeUrl",
      { nodeId, url, from: path.address },
    );
  }

  #ownUrl(): string | undefined {
    const url = this.#advertise();
    return url === undefined ? undefined : socketOrigin(url);
  }

  #helloWith(peers: Hello["peers"]): string {
    const url = this.#ownUrl();
    const hello = { nodeId: this.#context.nodeId, instance: this.#instance, peers };
    return encodeHello(url === undefined ? hello : { ...hello, url });
  }

  /** Sends this node's hello to each verified peer that does not have the latest version. */
  #tell(): void {
    const paths = this.#table.provenPaths();
    const peers = paths.flatMap(({ nodeId, hello }) => {
      const known = nodeId === undefined ? undefined : hello?.url ?? this.#book.urlOf(nodeId);
      return nodeId === undefined || known === undefined ? [] : [[nodeId, known] as const];
    });
    const text = this.#helloWith(peers);
    if (text !== this.#hello) {
      this.#hello = text;
      this.#helloVersion++;
    }
    for (const path of paths) {
      if (path.toldVersion === this.#helloVersion) continue;
      path.toldVersion = this.#helloVersion;
      path.send(text);
    }
  }

  /** Sends the hello to all verified peers in a later turn, so that several changes are sent together. */
  #tellLater(): void {
    if (this.#sink === undefined) return;
    this.#tellTimer?.cancel();
    this.#tellTimer = this.#context.clock.timer(0, () => this.#tell());
  }
}

/** Describes the other end of a socket that this node has dialled. */
function remoteEnd(url: string): RemoteEnd {
  return { address: url, sameHost: isLoopbackUrl(url), private: isPrivateUrl(url) };
}
