import { briefLogger } from "../../lib/brief_logger.ts";
import { type Bytes, getUint32, hex } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { ClusterTransport, Path, TransportContext } from "../transport.ts";
import { AckTimer } from "./ack_delay.ts";
import { CAPABILITIES, encodeGreeting, type Greeting } from "./capabilities.ts";
import {
  CONTROL,
  type DownReason,
  type DropReason,
  emptyStats,
  type LinkStats,
  MESSAGES,
  type Session,
  STREAMS,
} from "./contract.ts";
import type { Introduction } from "./handshake_wire.ts";
import type { LinkOptions } from "./options.ts";
import type { PacketSpace } from "./packet_space.ts";
import { GREETING_PORT } from "./ports.ts";
import { Services } from "./services.ts";
import type { LinkSession } from "./session.ts";

/**
 * The minimum for the transport's `packetBytesMax`. Handshake messages and the longest acknowledgements fit
 * into packets of this length.
 */
const PACKET_BYTES_MIN = 1_200;
/** The receive window shared by all peers on a lossy transport, in bytes. */
const SHARED_WINDOW_BYTES = 8 * 1_048_576;
/**
 * The minimum window for each bulk lane of each peer. It applies even if all windows together then exceed
 * `SHARED_WINDOW_BYTES`.
 */
const SHARED_WINDOW_BYTES_MIN = 65_536;
const BULK_LANES = [MESSAGES, STREAMS].length;

/** The state shared by all of this node's links. */
export class LocalNode {
  readonly nodeId: string;
  readonly incarnation: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options: LinkOptions;
  readonly transport: ClusterTransport;
  readonly services: Services;
  readonly ackTimer: AckTimer;
  readonly stats: LinkStats = emptyStats();
  /** The bytes for each peer. Has only those that somebody has asked about. */
  traffic: Map<string, number> = new Map();
  readonly greeting: Greeting = { capabilities: new Set(CAPABILITIES), settings: new Map() };
  /** The open packet spaces, keyed by their inbound tag. */
  readonly spaces: Map<number, PacketSpace> = new Map();
  readonly sessions: Set<LinkSession> = new Set();
  /** Whether the transport guarantees that no packet is lost while a path is open. */
  readonly lossless: boolean;
  /** Whether the transport declares all its paths private. */
  readonly allPrivate: boolean;
  /** The `Clock.now()` time at which the links will next check all peers. */
  nextTickAt: number = Infinity;
  /** The last time at which this process detected that it had been paused. */
  #resumedAt = -Infinity;

  constructor(transport: ClusterTransport, options: LinkOptions, context: TransportContext) {
    if (!(transport.packetBytesMax >= PACKET_BYTES_MIN)) {
      throw new FlotillaError(
        "invalid-option",
        `cannot use the ${transport.name} transport: its packetBytesMax is ${transport.packetBytesMax}, ` +
          `but links need at least ${PACKET_BYTES_MIN}`,
      );
    }
    this.nodeId = context.nodeId;
    this.incarnation = hex(context.random.bytes(8));
    this.clock = context.clock;
    this.random = context.random;
    this.logger = briefLogger(context.logger, context.clock);
    this.options = options;
    this.transport = transport;
    this.services = new Services(this.logger);
    this.ackTimer = new AckTimer(context.clock);
    this.lossless = transport.features.has("lossless");
    this.allPrivate = transport.features.has("private");
  }

  send(nodeId: string, packet: Bytes, path: Path | undefined): void {
    this.stats.packetsSent++;
    this.stats.bytesSent += packet.byteLength;
    const sent = this.traffic.get(nodeId);
    if (sent !== undefined) this.traffic.set(nodeId, sent + packet.byteLength);
    this.transport.send(nodeId, packet, path);
  }

  /**
   * Whether this process was paused after `since`. A pause is assumed when the periodic check of the peers
   * (`nextTickAt`) is at least one ping interval late.
   */
  wasPaused(since: number, now: number): boolean {
    if (now - this.nextTickAt >= this.options.pingIntervalMs) this.#resumedAt = now;
    return this.#resumedAt > since;
  }

  /** Counts a packet that was received and dropped. */
  dropped(reason: DropReason): void {
    this.stats.dropped[reason]++;
  }

  /** Builds this node's `Introduction`, with a new tag, for a handshake with node `to`. */
  introduce(to: string, attempt: Bytes, publicKey: Bytes): Introduction {
    return {
      from: this.nodeId,
      to,
      incarnation: this.incarnation,
      attempt,
      publicKey,
      tag: this.#newTag(),
      windowBytes: this.#receiveWindowBytes(),
      frameBytesMax: this.options.frameBytesMax,
    };
  }

  /** Announces a new session to the services. Returns false if a service threw an error. */
  up(session: LinkSession): boolean {
    const { nodeId, incarnation, space } = session;
    this.sessions.add(session);
    this.stats.sessionsStarted++;
    this.logger.info("node up", { peer: nodeId, incarnation, sealed: space?.sealed });
    session.send(CONTROL, GREETING_PORT, encodeGreeting(this.greeting));
    const accepted = this.services.up(session);
    this.#shareWindow();
    return accepted;
  }

  /**
   * Announces a peer's greeting to the services. Returns false if a service threw an error. An option in which the
   * peer differs only causes a warning, because a rolling deploy must be able to change it.
   */
  greeted(session: Session, { settings }: Greeting): boolean {
    for (const [option, here] of this.greeting.settings) {
      const there = settings.get(option) ?? here;
      if (there === here) continue;
      this.logger.warn("an option differs between two nodes: give all nodes the same value", {
        option,
        here,
        peer: session.nodeId,
        there,
      });
    }
    return this.services.tell(session, (service) => service.greeted?.(session));
  }

  /** Announces the end of a session to the services. */
  down(session: LinkSession, reason: DownReason, silentMs: number): void {
    const { nodeId, incarnation } = session;
    this.sessions.delete(session);
    this.stats.sessionsEnded++;
    this.logger.info(reason === "left" ? "node left" : "node down", { peer: nodeId, incarnation, reason });
    this.services.down(session, reason, silentMs);
    if (reason !== "stopping") this.#shareWindow();
  }

  #newTag(): number {
    for (;;) {
      const tag = getUint32(this.random.bytes(4), 0);
      if (!this.spaces.has(tag)) return tag;
    }
  }

  /** Returns how many bytes each peer may have in flight to this node on each bulk lane. */
  #receiveWindowBytes(): number {
    const { laneWindowBytes } = this.options;
    if (this.lossless) return laneWindowBytes;
    const share = Math.floor(SHARED_WINDOW_BYTES / (BULK_LANES * Math.max(1, this.sessions.size)));
    return Math.max(SHARED_WINDOW_BYTES_MIN, Math.min(laneWindowBytes, share));
  }

  /** Tells all peers their new windows. Called when the number of sessions has changed. */
  #shareWindow(): void {
    if (this.lossless) return;
    for (const session of this.sessions) session.setReceiveWindow(this.#receiveWindowBytes());
  }
}
