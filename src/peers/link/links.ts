import { type Bytes, getUint32 } from "../../lib/bytes.ts";
import { type Timer, untilStep } from "../../lib/clock.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { jittered } from "../../lib/random.ts";
import { secretsOf } from "../../lib/secret.ts";
import type { ClusterTransport, Path, TransportContext, TransportSink } from "../transport.ts";
import { DETOURS, type Greeting } from "./capabilities.ts";
import { ClusterKeys } from "./cluster_keys.ts";
import type { Links, LinkService, LinkStats, PeerInfo } from "./contract.ts";
import { Gate } from "./gate.ts";
import { LocalNode } from "./local_node.ts";
import { type LinkOptions, resolveLinkOptions } from "./options.ts";
import { PACKET } from "./packet.ts";
import { tagOf } from "./packet_space.ts";
import { PeerLink } from "./peer_link.ts";
import { LINK_PORT, QUIET_PORT } from "./ports.ts";
import { ALL_WATCHED_NODES_MAX, QuietLinks } from "./quiet_links.ts";
import type { LinkSession } from "./session.ts";

const ANNOUNCE_INTERVAL_MS = 5_000;
/** The maximum number of unauthenticated peers to track. */
const UNPROVEN_PEERS_MAX = 1_024;

/** The links of one node over one transport. */
export class ClusterLinks implements Links {
  readonly #node: LocalNode;
  readonly #peers = new Map<string, PeerLink>();
  readonly #quiet: QuietLinks;
  /** The cluster keys with which this node starts handshakes. */
  #keys: ClusterKeys | undefined;
  #gate: Gate | undefined;
  #state: "new" | "running" | "stopped" = "new";
  #ticker: Timer | undefined;
  #announcer: Timer | undefined;
  #tickedAt = 0;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  /** Called once if the cluster refuses this node because another node uses its nodeId. */
  onFatal: ((error: FlotillaError) => void) | undefined;

  /**
   * Creates the links. They only connect after `start()` was called. Throws `invalid-option` if an option is
   * invalid or the transport's `packetBytesMax` is too low.
   */
  constructor(
    transport: ClusterTransport,
    options: Partial<LinkOptions> & Pick<LinkOptions, "clusterName">,
    context: TransportContext,
  ) {
    this.#node = new LocalNode(transport, resolveLinkOptions(options), context);
    this.#quiet = new QuietLinks(this.#node, (nodeId) => this.#peers.get(nodeId));
    this.#node.services.add(QUIET_PORT, this.#quiet);
  }

  get nodeId(): string {
    return this.#node.nodeId;
  }

  get incarnation(): string {
    return this.#node.incarnation;
  }

  get greeting(): Greeting {
    return this.#node.greeting;
  }

  /**
   * Whether this node is still connecting to the nodes that were running when it started. This is true while
   * the transport looks for nodes, and while a node that was found has neither proven its identity nor left.
   * That includes nodes that started later, so callers must limit how long they wait.
   */
  get isDiscovering(): boolean {
    return this.#node.transport.isDiscovering === true ||
      [...this.#peers.values()].some(({ isAwaited }) => isAwaited);
  }

  /** See `ClusterTransport.refusal`. */
  get refusal(): string | undefined {
    return this.#node.transport.refusal;
  }

  /** See `ClusterTransport.outage`. */
  get outage(): string | undefined {
    return this.#node.transport.outage;
  }

  /** See `ClusterTransport.detour`. */
  get detour(): string | undefined {
    return this.#node.transport.detour;
  }

  /** Whether this node has had a session with any peer. */
  get hasMetPeer(): boolean {
    return this.#node.stats.sessionsStarted > 0;
  }

  /**
   * Whether this node finds its peers by a broadcast, as it does on a transport without paths. It then overlooks
   * a node that is too busy to answer in time.
   */
  get findsPeersByBroadcast(): boolean {
    return !this.#node.transport.features.has("paths");
  }

  register(port: number, service: LinkService): void {
    if (this.#state !== "new") {
      throw new FlotillaError(
        "invalid-option",
        `cannot register a service for link port ${shown(port)}: the links have started`,
      );
    }
    if (!Number.isInteger(port) || port <= LINK_PORT || port > 255) {
      throw new FlotillaError(
        "invalid-option",
        `cannot register a service for link port ${shown(port)}: the number must be from 1 to 255`,
      );
    }
    if (!this.#node.services.add(port, service)) {
      throw new FlotillaError(
        "invalid-option",
        `cannot register a service for link port ${port}: another service has this port`,
      );
    }
  }

  async start(): Promise<void> {
    if (this.#state !== "new") {
      throw new FlotillaError(
        "not-running",
        "cannot start the links: they have already been started or stopped",
      );
    }
    this.#state = "running";
    this.#starting = this.#start();
    await this.#starting;
  }

  async #start(): Promise<void> {
    const { options: { clusterName, secret }, transport, clock } = this.#node;
    const accepted = await Promise.all(
      secretsOf(secret).map((each) => ClusterKeys.derive(clusterName, each)),
    );
    this.#assertRunning();
    this.#keys = accepted[0];
    this.#gate = new Gate(this.#node, accepted);
    await transport.start(this.#sink());
    this.#assertRunning();
    this.#tickLater(clock.now());
    if (this.findsPeersByBroadcast) this.#announce();
  }

  stop(): Promise<void> {
    if (this.#stopping === undefined) {
      // Sets `#stopping` before the sessions end, since a service may call `stop()` again in its `down()`.
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#stopping = promise;
      resolve(this.#stop());
    }
    return this.#stopping;
  }

  session(nodeId: string): LinkSession | undefined {
    return this.#peers.get(nodeId)?.session;
  }

  sessions(): Iterable<LinkSession> {
    return this.#node.sessions.values();
  }

  peers(): PeerInfo[] {
    return [...this.#peers.values()].filter(({ proven }) => proven).map(({ info }) => info);
  }

  peer(nodeId: string): PeerInfo | undefined {
    const peer = this.#peers.get(nodeId);
    return peer?.proven ? peer.info : undefined;
  }

  async measureLatency(nodeId: string): Promise<number> {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) {
      throw new FlotillaError(
        "node-lost",
        `cannot ping node ${shown(nodeId)}: this node has no session with it`,
      );
    }
    return await peer.measureLatency();
  }

  /** Returns how many bytes were sent to each peer, since the first call that found it. */
  traffic(): ReadonlyMap<string, number> {
    const { traffic } = this.#node;
    return this.#node.traffic = new Map(this.peers().map(({ nodeId }) => [nodeId, traffic.get(nodeId) ?? 0]));
  }

  stats(): LinkStats {
    const { stats, transport } = this.#node;
    return {
      ...stats,
      dropped: { ...stats.dropped },
      refused: { ...stats.refused },
      transport: transport.counters(),
    };
  }

  async #stop(): Promise<void> {
    this.#state = "stopped";
    this.#ticker?.cancel();
    this.#announcer?.cancel();
    this.#node.transport.prepareStop?.();
    const spaces = [...this.#node.spaces.values()];
    const goodbyes = [...this.#peers.values()].map((peer) => peer.sayGoodbye());
    for (const peer of this.#peers.values()) peer.stop();
    await Promise.all([...goodbyes, ...spaces.map((space) => space.flushed())]);
    await this.#starting?.catch(() => undefined);
    await this.#node.transport.stop();
    this.#peers.clear();
  }

  #assertRunning(): void {
    if (this.#state !== "running") {
      throw new FlotillaError("not-running", "cannot start the links: stop() was called meanwhile");
    }
  }

  #sink(): TransportSink {
    return {
      packet: (from, packet, path) => this.#packet(from, packet, path),
      peerSeen: (nodeId, path) => this.#hinted(nodeId, path),
      peerGone: (nodeId, path) => {
        const peer = this.#peers.get(nodeId);
        peer?.gone(path);
        if (peer !== undefined && !peer.proven && !peer.hinted) this.#forget(peer);
      },
      knowsDetours: (nodeId) => this.session(nodeId)?.capabilities.has(DETOURS) === true,
    };
  }

  #packet(from: string, packet: Bytes, path: Path | undefined): void {
    if (this.#state !== "running") return;
    this.#node.stats.packetsReceived++;
    this.#node.stats.bytesReceived += packet.byteLength;
    switch (packet[0]) {
      case PACKET.plain:
      case PACKET.sealed:
      case PACKET.chacha:
        return this.#dataPacket(from, packet, path);
      case PACKET.handshake:
        return void this.#handshakePacket(from, packet, path).catch((thrown) => {
          this.#node.logger.debug("dropped a handshake packet", { from, reason: reasonOf(thrown) });
          this.#node.dropped("malformed");
        });
      case PACKET.announce:
        return this.#hinted(from, path);
      case PACKET.reset:
        if (packet.byteLength === 5) void this.#peers.get(from)?.reset(getUint32(packet, 1));
        return;
      case PACKET.refuse: {
        const reason = this.#gate?.refusedBy(from, packet);
        // No handshake can succeed on this path. The reason tells the transport that this node is refused.
        const isUnproven = path?.outbound === true && this.#peers.get(from)?.provenOn(path) !== true;
        if (reason === "wrong-cluster" && isUnproven) path.close(reason);
        return;
      }
      default:
        return this.#node.dropped("malformed");
    }
  }

  #dataPacket(from: string, packet: Bytes, path: Path | undefined): void {
    const tag = tagOf(packet);
    if (tag === undefined) return this.#node.dropped("malformed");
    const space = this.#node.spaces.get(tag);
    // Packets must arrive on the path that the handshake used, because nothing else authenticates an
    // unencrypted packet.
    if (space === undefined || space.peerId !== from || space.path !== path) {
      this.#node.dropped("unknown-session");
      this.#gate?.unknownTag(from, tag, path);
      return;
    }
    space.receive(packet);
  }

  async #handshakePacket(from: string, packet: Bytes, path: Path | undefined): Promise<void> {
    const known = this.#peers.get(from)?.provenOn(path) === true;
    const signed = await this.#gate?.open(from, packet, path, known);
    if (signed !== undefined) await this.#peer(from)?.handshake(signed, path);
  }

  /**
   * Handles an unauthenticated hint that node `nodeId` is reachable. Hints about unknown nodes are
   * rate-limited, unless they come with a `path`. Each path needs an open socket, which makes a flood of
   * paths expensive for an attacker.
   */
  #hinted(nodeId: string, path: Path | undefined): void {
    if (path === undefined && !this.#peers.has(nodeId) && this.#gate?.admitsNewcomer() !== true) return;
    this.#peer(nodeId)?.seen(path);
  }

  /**
   * Returns the link to `nodeId`, which is created if necessary. Returns undefined if `nodeId` is this node,
   * or if the links are not running.
   */
  #peer(nodeId: string): PeerLink | undefined {
    if (nodeId === this.nodeId || this.#state !== "running" || this.#keys === undefined) return undefined;
    let peer = this.#peers.get(nodeId);
    if (peer !== undefined) return peer;
    if (this.#peers.size >= UNPROVEN_PEERS_MAX) {
      const unproven = [...this.#peers.values()].filter(({ proven }) => !proven);
      if (unproven.length >= UNPROVEN_PEERS_MAX) this.#forget(unproven[0] as PeerLink);
    }
    peer = new PeerLink(nodeId, this.#node, this.#keys, (error) => this.fail(error));
    this.#peers.set(nodeId, peer);
    return peer;
  }

  #forget(peer: PeerLink): void {
    peer.stop();
    this.#peers.delete(peer.nodeId);
  }

  /** Checks how long each peer has been silent. */
  #tick(): void {
    const now = this.#node.clock.now();
    // A paused process reads no packets, so the pause must not count towards the peers' idle timeouts.
    if (this.#node.wasPaused(this.#tickedAt, now)) {
      for (const peer of this.#peers.values()) peer.silence.discount(now - this.#node.nextTickAt, now);
    }
    for (const peer of [...this.#peers.values()]) {
      if (peer.isForgotten(now)) this.#forget(peer);
      else peer.check(now);
    }
    if (this.#state !== "running") return;
    this.#quiet.check(now);
    this.#tickLater(now);
  }

  /**
   * Schedules the next `#tick`. The delay is half the ping interval, or less if a peer's timeout is due
   * sooner.
   */
  #tickLater(now: number): void {
    const { clock, options } = this.#node;
    let delayMs = untilStep(now, options.pingIntervalMs / 2);
    for (const peer of this.#peers.values()) delayMs = Math.min(delayMs, peer.timeLeftMs(now));
    this.#tickedAt = now;
    this.#node.nextTickAt = now + delayMs;
    this.#ticker = clock.timer(delayMs, () => this.#tick());
  }

  /**
   * Announces this node to the other nodes. Repeats every few seconds.
   * A large cluster skips rounds, so that more nodes do not cause more announcements.
   */
  #announce(rounds = Infinity): void {
    const { clock, random, transport, sessions } = this.#node;
    const isDue = rounds * ALL_WATCHED_NODES_MAX > sessions.size;
    if (isDue) transport.broadcast(Uint8Array.of(PACKET.announce));
    this.#announcer = clock.timer(
      jittered(random, ANNOUNCE_INTERVAL_MS),
      () => this.#announce(isDue ? 1 : rounds + 1),
    );
  }

  /** Reports that this node cannot go on, which shuts it down. */
  fail(error: FlotillaError): void {
    if (this.#state !== "running") return;
    this.#node.logger.error("this node must stop", { reason: error.message });
    const report = this.onFatal;
    this.onFatal = undefined;
    report?.(error);
  }
}
