import { Backoff } from "../../lib/backoff.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Path } from "../transport.ts";
import type { Agreement } from "./agreement.ts";
import { type ClusterKeys, IV_BYTES } from "./cluster_keys.ts";
import { type DownReason, LANES, type PeerInfo, type PeerStatus } from "./contract.ts";
import { encodeCore, type Refuse, sealHandshake, type Signed } from "./handshake_wire.ts";
import { type HandshakeLink, Initiator } from "./initiator.ts";
import type { LocalNode } from "./local_node.ts";
import { PacketSpace, type PacketSpaceOptions } from "./packet_space.ts";
import { LinkQuality } from "./quality.ts";
import { Responder } from "./responder.ts";
import { LinkSession, type SessionLink } from "./session.ts";
import { Silence } from "./silence.ts";

/** A peer is suspect after this many ping intervals of silence. */
export const SUSPECT_INTERVALS = 2.5;
/**
 * Through a broker, the nodes with the lower and the higher nodeId ping after this many intervals of silence. Pings that
 * cross would double the packets, which a broker may bill. Both numbers lie between two checks, so that a late timer
 * changes nothing.
 */
const BROKER_PING_INTERVALS = { lower: 1.25, higher: 1.75 };
/** The node with the higher nodeId delays its handshake by this long, to let the other node start first. */
const YIELD_MS = 100;
/** How long a peer stays in `peers()` after it goes down. */
const PEER_MEMORY_MS = 3_600_000;
/**
 * How long `peers()` lists a peer that has left. This time is short because a guest (see
 * `ClusterOptions.guest`) may join and leave for every request.
 */
const LEFT_PEER_MEMORY_MS = 10_000;
const RETRY_FIRST_MS = 200;
const RETRY_MAX_MS = 5_000;

/**
 * This node's end of the link to one peer. Starts handshakes while the peer seems reachable, pings it, and
 * ends the session when the peer is silent for too long.
 */
export class PeerLink implements HandshakeLink, SessionLink {
  readonly nodeId: string;
  readonly quality: LinkQuality = new LinkQuality();
  readonly silence: Silence = new Silence();
  readonly #node: LocalNode;
  readonly #keys: ClusterKeys;
  readonly #fatal: (error: FlotillaError) => void;
  readonly #initiator: Initiator;
  readonly #responder: Responder;
  /** The open paths whose other end says that it is the peer, oldest first. */
  readonly #paths = new Set<Path>();
  /**
   * Whether the peer seems reachable. Used instead of `#paths` if the transport does not report individual
   * paths to a peer.
   */
  #reachable = false;
  #session: LinkSession | undefined;
  /** The peer's incarnation in the latest session. */
  #incarnation: string | null = null;
  /** The incarnation named in the peer's latest `goodbye` message. Undefined if none has arrived. */
  #stoppedIncarnation: string | undefined;
  /** The incarnation that `refuse()` has turned away. */
  #refusedIncarnation: string | null = null;
  /** When the latest session ended or the latest handshake message arrived, whichever was later. */
  #activeAt = 0;
  #hasLeft = false;
  #suspected = false;
  #resetHeardAt = Number.NEGATIVE_INFINITY;
  #retryTimer: Timer | undefined;
  #retryAt = 0;
  readonly #backoff: Backoff;
  #stopped = false;

  /**
   * `keys` are the cluster keys with which this node starts handshakes. `fatal` is called if the peer reports
   * that this node's nodeId is already in use.
   */
  constructor(nodeId: string, node: LocalNode, keys: ClusterKeys, fatal: (error: FlotillaError) => void) {
    this.nodeId = nodeId;
    this.#node = node;
    this.#keys = keys;
    this.#fatal = fatal;
    this.#initiator = new Initiator(node, keys, this);
    this.#responder = new Responder(node, this, this.#initiator);
    this.#backoff = new Backoff(node.random, RETRY_FIRST_MS, RETRY_MAX_MS);
  }

  get session(): LinkSession | undefined {
    return this.#session;
  }

  /** Whether the peer has proven its identity since this node started. */
  get proven(): boolean {
    return this.#incarnation !== null;
  }

  /** Whether the peer has proven its identity on `path`. */
  provenOn(path: Path | undefined): boolean {
    return this.proven && (path === undefined || this.#session?.space?.path === path);
  }

  /** Whether the peer is reachable according to the transport. */
  get hinted(): boolean {
    return this.#reachable || this.#paths.size > 0;
  }

  /** Whether the peer seems to run, but has not finished its first handshake with this node. */
  get isAwaited(): boolean {
    return this.hinted && !this.proven && this.#stoppedIncarnation === undefined;
  }

  get paths(): readonly (Path | undefined)[] {
    return this.#paths.size === 0 ? [undefined] : [...this.#paths];
  }

  /** A session whose path works only changes to a direct one. */
  get wantedPaths(): readonly (Path | undefined)[] {
    const isServed = this.#session?.space?.path !== undefined && !this.#suspected;
    return isServed ? [...this.#paths].filter(({ isDetour }) => isDetour !== true) : this.paths;
  }

  get info(): PeerInfo {
    const session = this.#session;
    const sameHost = session?.space?.path?.sameHost ?? false;
    return {
      nodeId: this.nodeId,
      incarnation: this.#incarnation,
      status: this.#status,
      hasLeft: session === undefined && this.#hasLeft,
      latencyMs: this.quality.rtt.smoothedMs ?? null,
      quality: session === undefined ? 0 : this.quality.score(this.#node.clock.now(), sameHost),
    };
  }

  /** Called when the transport has opened `path`, or reports that the peer is reachable. */
  seen(path: Path | undefined): void {
    if (path === undefined) {
      this.#reachable = true;
    } else {
      this.#paths.add(path);
      this.#initiator.tryPath(path);
    }
    if (this.#session?.space === undefined) this.#retryIn(this.#node.nodeId < this.nodeId ? 0 : YIELD_MS);
    else this.#changePathIfBetter();
  }

  /** Called when `path` has closed, or when the transport reports that the peer is not reachable. */
  gone(path: Path | undefined): void {
    // A lossy transport may wrongly report a peer as unreachable. So the report is ignored, and the session
    // ends only if the peer times out.
    if (path === undefined && !this.#node.lossless) return;
    if (path !== undefined) this.#paths.delete(path);
    else this.#reachable = false;
    if (!this.hinted || this.#initiator.needs(path)) this.#initiator.cancel();
    const session = this.#session;
    const space = session?.space;
    if (space !== undefined && space.path === path) {
      // First handles the packets that arrived before the path closed. One of them may be the peer's shutdown
      // notice.
      space.whenOpened(() => {
        if (session?.space !== space) return;
        this.quality.interrupted(this.#node.clock.now());
        session.detach();
        if (this.hinted) this.#retryIn(0);
      });
    } else if (space === undefined && this.hinted) {
      this.#retryIn(0);
    }
  }

  /**
   * Handles a reset packet, which reports that the peer does not know `tag`. Resets are unauthenticated, so
   * this node starts a new handshake only if the peer does not answer a ping.
   */
  async reset(tag: number): Promise<void> {
    const session = this.#session;
    const space = session?.space;
    const now = this.#node.clock.now();
    if (session === undefined || space?.tagOut !== tag) return;
    if (now - this.#resetHeardAt < this.#node.options.pingIntervalMs) return;
    this.#resetHeardAt = now;
    if (await session.answers()) return;
    if (this.#session?.space === space && !this.#initiator.busy) this.#initiate();
  }

  handshake({ keys, message, core, proof }: Signed, path: Path | undefined): Promise<void> {
    if (path === undefined) this.#reachable = true;
    if (message.from !== this.nodeId || message.to !== this.#node.nodeId) return Promise.resolve();
    this.#activeAt = this.#node.clock.now();
    switch (message.kind) {
      case "hello":
        return this.#responder.onHello(message, core, keys, path);
      case "reply":
        return this.#initiator.onReply(message, core, proof, path);
      case "confirm":
        return this.#responder.onConfirm(message, core, proof, path);
      case "refuse":
        return this.#initiator.onRefuse(message, core, proof);
      case "goodbye":
        this.#stoppedIncarnation = message.incarnation;
        if (this.#session?.incarnation === message.incarnation) {
          this.#session.cutLanes = LANES;
          // A goodbye means that the peer has no session. If it has sent frames, it has lost the session.
          this.end(this.#session.received.some((next) => next > 0) ? "session-unknown" : "left");
        }
        return Promise.resolve();
    }
  }

  /**
   * Tells a peer without a session that this node stops. The peer may have just started or restarted, and
   * would otherwise wait for this node until a timeout. Must be called before `stop()`.
   */
  async sayGoodbye(): Promise<void> {
    if (!this.hinted || this.#session !== undefined) return;
    const { paths } = this;
    const { nodeId, incarnation, random } = this.#node;
    const core = encodeCore({ kind: "goodbye", from: nodeId, to: this.nodeId, incarnation });
    const packet = await sealHandshake(
      this.#keys,
      "goodbye",
      core,
      new Uint8Array(0),
      random.bytes(IV_BYTES),
    );
    for (const path of paths) this.#node.send(this.nodeId, packet, path);
  }

  openSpace(options: PacketSpaceOptions): PacketSpace {
    return new PacketSpace(
      this.nodeId,
      options,
      this.#node,
      (space, number, items) => this.#opened(space, number, items),
    );
  }

  disowned(incarnation: string): void {
    this.end(this.#session?.incarnation === incarnation ? "session-unknown" : "restarted");
  }

  commit(agreement: Agreement, space: PacketSpace): void {
    // The peer's goodbye may arrive while this node is still verifying the peer's `confirm` message.
    if (agreement.incarnation === this.#stoppedIncarnation) return space.close();
    if (agreement.incarnation === this.#refusedIncarnation) return space.close();
    const pathClosed = !this.paths.includes(space.path);
    if (pathClosed || (agreement.resumed && this.#session?.id !== agreement.sessionId)) {
      space.close();
      return this.#retryIn(0);
    }
    if (!agreement.resumed) {
      this.disowned(agreement.incarnation);
      // `end()` has called each service's `down()`, and a service may have stopped the links.
      if (this.#stopped) return space.close();
    }
    const session = this.#session ??= new LinkSession(agreement, this.#node, this);
    this.#incarnation = agreement.incarnation;
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
    this.#backoff.reset();
    if (space.path !== undefined) this.#node.transport.confirm(this.nodeId, space.path);
    if (!session.attach(space, agreement.peerReceived)) return this.end("fault");
    this.#heard();
    if (agreement.resumed) this.#node.stats.sessionsResumed++;
    else if (!this.#node.up(session) && session.live) this.end("fault");
  }

  failed(reason: "timeout" | Refuse["reason"]): void {
    switch (reason) {
      case "id-in-use":
        return this.#fatal(
          new FlotillaError(
            "id-in-use",
            `cannot join the cluster as ${this.#node.nodeId}: node ${this.nodeId} is connected to another node ` +
              "with this nodeId. Give each node its own",
          ),
        );
      case "session-unknown":
        this.end("session-unknown");
        return this.#retryIn(0);
      case "timeout":
        // The handshake got no answer, so the open paths may be dead. Closing the paths makes the transport
        // open new ones.
        for (const path of [...this.#paths]) {
          if (path !== this.#session?.space?.path) path.close("no handshake");
        }
        // Stops retrying a peer that has never authenticated, until the transport rediscovers that peer.
        if (!this.proven) this.#reachable = false;
        return this.#retryIn(this.#backoff.next());
    }
  }

  refuse(): void {
    this.#refusedIncarnation = this.#incarnation;
    this.#node.logger.error(
      "refused a node of release 0.5 or earlier: upgrade all nodes to 0.6.0 first, or stop all of them before this release starts",
      { peer: this.nodeId },
    );
    this.end("fault");
  }

  replaceSpace(): void {
    this.#node.logger.warn("a path that should be lossless has lost a packet: starting a new handshake", {
      peer: this.nodeId,
    });
    this.#session?.detach();
    this.#retryIn(0);
  }

  /**
   * Pings the peer, marks it as suspect or ends the session, depending on how long the peer has been silent.
   */
  check(now: number): void {
    const session = this.#session;
    if (session?.space === undefined && this.#retryTimer === undefined) this.#initiateIfIdle();
    if (session === undefined) return;
    const { pingIntervalMs, peerTimeoutMs } = this.#node.options;
    this.silence.update(now, !session.isQuiet || session.isAwaitingPeer, pingIntervalMs / 2);
    const silentMs = this.silence.ms(now);
    if (silentMs >= peerTimeoutMs) return this.end("timeout");
    if (silentMs >= pingIntervalMs * this.#pingIntervals(session)) session.ping();
    this.#changePathIfBetter();
    if (silentMs < pingIntervalMs * SUSPECT_INTERVALS) return;
    if (!this.silence.isConfirmed(now, pingIntervalMs / 2)) return;
    if (!this.#suspected) this.#setSuspected(true);
    this.#node.transport.suspect?.(this.nodeId);
    if (!this.#initiator.busy && !this.#node.lossless) this.#initiate();
  }

  /**
   * Resumes the session on a detour if its path has fallen silent, and on a direct path as soon as there is one again.
   * The node that has opened the new path begins the handshake.
   */
  #changePathIfBetter(): void {
    const used = this.#session?.space?.path;
    if (used === undefined || this.#paths.size < 2) return;
    const isBetter = (path: Path): boolean =>
      path !== used && path.outbound && (path.isDetour === true ? this.#suspected : used.isDetour === true);
    if ([...this.#paths].some(isBetter)) this.#initiateIfIdle();
  }

  /**
   * Whether the peer has been down for so long that `peers()` no longer has to list it. False during a handshake,
   * because the peer would otherwise wait for the end of a handshake that this node has forgotten.
   */
  isForgotten(now: number): boolean {
    return this.proven && this.#session === undefined && this.#paths.size === 0 &&
      now - this.#activeAt > (this.#hasLeft ? LEFT_PEER_MEMORY_MS : PEER_MEMORY_MS);
  }

  /**
   * Returns the milliseconds until the session's idle timeout (at least 1), or Infinity without a session.
   */
  timeLeftMs(now: number): number {
    if (this.#session === undefined) return Infinity;
    return Math.max(1, this.#node.options.peerTimeoutMs - this.silence.ms(now));
  }

  /**
   * Pings the peer until it answers, and resolves with the round-trip time in ms. Rejects with `node-lost` or
   * `timeout`.
   */
  async measureLatency(): Promise<number> {
    const session = this.#session;
    const { pingIntervalMs, peerTimeoutMs } = this.#node.options;
    const rttMs = await session?.roundTrip(Math.ceil(peerTimeoutMs / pingIntervalMs), pingIntervalMs);
    if (rttMs !== undefined) return rttMs;
    if (session?.live === true) {
      throw new FlotillaError(
        "timeout",
        `cannot ping node ${this.nodeId}: no answer within ${peerTimeoutMs} ms`,
      );
    }
    throw new FlotillaError("node-lost", `cannot ping node ${this.nodeId}: this node has no session with it`);
  }

  /** Ends the session, if there is one. A new session with the peer can start later. */
  end(reason: DownReason): void {
    const session = this.#session;
    if (session === undefined) return;
    this.#hasLeft = reason === "left";
    const path = session.space?.path;
    if (reason === "stopping") session.sayEnd();
    session.end();
    this.#session = undefined;
    this.#suspected = false;
    const now = this.#node.clock.now();
    this.#activeAt = now;
    this.quality.interrupted(now);
    if (reason === "left") this.#reachable = false;
    this.#node.down(session, reason, this.silence.ms(now));
    // The path may be broken even if it looks open. The transport opens a new path if the peer is alive.
    if (reason === "timeout" || reason === "fault") path?.close(reason);
    if (reason !== "stopping" && this.hinted && !this.#initiator.busy) this.#retryIn(RETRY_FIRST_MS);
  }

  stop(): void {
    this.#stopped = true;
    this.end("stopping");
    this.#initiator.cancel();
    this.#responder.stop();
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
    this.#paths.clear();
    this.#reachable = false;
  }

  /** Returns after how many intervals of silence the peer is pinged. */
  #pingIntervals({ isQuiet, space }: LinkSession): number {
    if (this.#node.lossless || space?.path !== undefined || isQuiet) return 1;
    return BROKER_PING_INTERVALS[this.#node.nodeId < this.nodeId ? "lower" : "higher"];
  }

  get #status(): PeerStatus {
    if (this.#session === undefined) return "down";
    return this.#suspected ? "suspect" : "up";
  }

  /** Handles a packet that has been verified to come from the peer. */
  #opened(space: PacketSpace, number: number, items: Bytes): void {
    const agreement = this.#initiator.settle(space);
    if (agreement !== undefined) {
      this.#responder.overtake();
      this.commit(agreement, space);
    }
    const session = this.#session;
    if (session?.space !== space) return this.#node.dropped("unknown-session");
    this.#heard();
    session.receive(number, items);
  }

  #heard(): void {
    this.silence.heard(this.#node.clock.now());
    if (this.#suspected) this.#setSuspected(false);
  }

  #setSuspected(suspected: boolean): void {
    const session = this.#session;
    if (session === undefined) return;
    this.#suspected = suspected;
    const accepted = this.#node.services.tell(session, (service) => service.suspect?.(session, suspected));
    if (!accepted && session.live) this.end("fault");
  }

  /** Starts a handshake after `delayMs`. Does nothing if one is already scheduled for an earlier time. */
  #retryIn(delayMs: number): void {
    if (this.#stopped) return;
    const { clock } = this.#node;
    const at = clock.now() + delayMs;
    if (this.#retryTimer !== undefined && this.#retryAt <= at) return;
    this.#retryAt = at;
    this.#retryTimer?.cancel();
    this.#retryTimer = clock.timer(delayMs, () => {
      this.#retryTimer = undefined;
      if (this.#session?.space === undefined) this.#initiateIfIdle();
    });
  }

  #initiateIfIdle(): void {
    if (!this.#initiator.busy) this.#initiate();
  }

  #initiate(): void {
    if (!this.#stopped && this.hinted) this.#initiator.start();
  }
}
