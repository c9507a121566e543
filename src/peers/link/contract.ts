/**
 * The interface of the link layer. A link connects this node to one peer. While the peer is up, the link has
 * a session, which delivers frames exactly once, and in order within each lane. If the session can no longer
 * guarantee this, it ends, and `down()` is called once for every service.
 */
import type { Greeting } from "./capabilities.ts";

/**
 * One of the three ordered channels of a session. Frames of one lane never wait for frames of another lane.
 * The lanes for messages and streams are the _bulk lanes_. Only they apply backpressure.
 */
export type Lane = 0 | 1 | 2;
/**
 * The lane for short frames, such as answers to requests. It applies no backpressure, so each service must
 * limit how much it sends.
 */
export const CONTROL: Lane = 0;
export const MESSAGES: Lane = 1;
export const STREAMS: Lane = 2;
export const LANES: readonly Lane[] = [CONTROL, MESSAGES, STREAMS];

/**
 * The session with one incarnation of a peer. A new session is always a new object, so compare sessions by
 * identity.
 */
export interface Session {
  /** The peer's nodeId. */
  readonly nodeId: string;
  /** Identifies the current run of the peer: 16 hexadecimal digits. */
  readonly incarnation: string;
  /**
   * The capabilities that the peer has named (capabilities.ts). Empty until the peer's first frame on the control
   * lane has arrived.
   */
  readonly capabilities: ReadonlySet<string>;
  /** The settings in the peer's greeting. Undefined until it has arrived. */
  readonly settings?: ReadonlyMap<string, string> | undefined;
  /** True until the session ends. Becomes false before any service's `down()` is called. */
  readonly live: boolean;
  /**
   * The lanes on which frames were still missing when the peer stopped. Includes all lanes if the peer did not have
   * this session at that time.
   */
  readonly cutLanes: readonly Lane[];
  /** Length of the longest frame that both nodes accept, in bytes. */
  readonly frameBytesMax: number;
  /**
   * Sends a frame to the service that the peer has registered for `port`. The optional `head` is prepended to
   * `frame`, which saves the caller from copying both into one buffer. Do not modify either buffer after the
   * call.
   *
   * Returns what became of the frame:
   * - `sent`: the frame will be delivered exactly once, unless the session ends first.
   * - `full`: nothing was sent, because too many bytes wait on the lane. `LinkService.writable` is called
   *   when the lane accepts frames again. The control lane is never full.
   * - `ended`: nothing was sent, because the session has ended.
   *
   * @throws FlotillaError `too-large` if the frame is longer than `frameBytesMax`.
   */
  send(
    lane: Lane,
    port: number,
    frame: Uint8Array<ArrayBuffer>,
    head?: Uint8Array<ArrayBuffer>,
  ): SendResult;
  /**
   * Sends a datagram with the next packet. The datagram may be lost or arrive out of order, but never arrives
   * twice. Returns false, and sends nothing, if the datagram does not fit into one packet or the peer cannot
   * be reached at the moment.
   */
  datagram(port: number, payload: Uint8Array<ArrayBuffer>): boolean;
  /** Sends what waits for the end of the turn now, because the caller is about to block this process. */
  flush?(): void;
  /** Makes the peer acknowledge at once what it has received. */
  ping?(): void;
  /** Ends the session as a `fault`, because a service cannot go on with it. */
  fail?(): void;
  /** Returns how many bytes of frames on this lane the peer has not acknowledged yet. */
  pendingBytes(lane: Lane): number;
  /** Returns how many bytes of frames this lane has accepted since the session began, counted like `pendingBytes()`. */
  totalBytes(lane: Lane): number;
}

export type SendResult = "sent" | "full" | "ended";

export type PeerStatus = "up" | "suspect" | "down";

export interface PeerInfo {
  readonly nodeId: string;
  /** The incarnation (the run) of the peer in the latest session. */
  readonly incarnation: string | null;
  readonly status: PeerStatus;
  /** Whether the peer is down because it has stopped in good order. */
  readonly hasLeft: boolean;
  /** Smoothed round-trip time in ms. Null before the first measurement. */
  readonly latencyMs: number | null;
  /** The quality of the link, from 0 (no session) to 100 (best). */
  readonly quality: number;
}

/**
 * A part of the node that communicates through the links. Each service has a port. This is not a TCP port,
 * but a number in each frame that says which service gets the frame. Services are called in the order of
 * their registration, but take turns at being first for `writable`. If a service throws while it handles
 * an event of a session, that session ends.
 */
export interface LinkService {
  /** A new session has started. */
  up?(session: Session): void;
  /** The peer has named its capabilities. Not called for a peer of a release that has none. */
  greeted?(session: Session): void;
  /** A frame has arrived. The service may keep and change its bytes. */
  frame?(session: Session, lane: Lane, payload: Uint8Array<ArrayBuffer>): void;
  datagram?(session: Session, payload: Uint8Array<ArrayBuffer>): void;
  /** Called after `send()` has returned `full`: the lane accepts frames again. */
  writable?(session: Session, lane: Lane): void;
  /**
   * The session has ended. Frames that the peer has not acknowledged may or may not have arrived. `silentMs`
   * is how long the peer had been silent in this session.
   */
  down?(session: Session, reason: DownReason, silentMs: number): void;
  /**
   * Called when a silent peer becomes suspect (`suspected` is true), and when it is heard from again (false).
   */
  suspect?(session: Session, suspected: boolean): void;
}

/** Why a session ended. */
export type DownReason =
  /** The peer was silent for `peerTimeoutMs`. */
  | "timeout"
  /** The peer has stopped. */
  | "left"
  /** The peer has restarted. */
  | "restarted"
  /** The peer no longer has the session. */
  | "session-unknown"
  /** The peer violated the protocol, or a service threw an error. */
  | "fault"
  /** This node is stopping. */
  | "stopping";

/** All links of a node. */
export interface Links {
  readonly nodeId: string;
  /** Identifies this run of the node: 16 hexadecimal digits. */
  readonly incarnation: string;
  /** What this node tells each peer at the start of a session. Change it only before `start()`. */
  readonly greeting: Greeting;
  /**
   * Registers a service. Call this before `start()`.
   *
   * @param port A number from 1 to 255 that identifies the service in frames (not a TCP port). A service must
   * have the same number on all nodes.
   * @throws FlotillaError `invalid-option` if the port cannot be used or the links have started.
   */
  register(port: number, service: LinkService): void;
  start(): Promise<void>;
  /** Tells all peers that this node is stopping, and ends all sessions. Idempotent. */
  stop(): Promise<void>;
  /** Returns the session with node `nodeId`, or undefined if there is none. */
  session(nodeId: string): Session | undefined;
  /** Returns the sessions with all connected peers. */
  sessions(): Iterable<Session>;
  /**
   * Returns every peer that has had a session with this node since startup. A peer is dropped from the list
   * after it has been down for an hour, or for 10 s if it announced its shutdown.
   */
  peers(): PeerInfo[];
  peer(nodeId: string): PeerInfo | undefined;
  /** Pings a node and resolves with the round-trip time in ms. Rejects with `node-lost` or `timeout`. */
  measureLatency(nodeId: string): Promise<number>;
  stats(): LinkStats;
}

/** Counters since this node started. */
export interface LinkStats {
  packetsSent: number;
  packetsReceived: number;
  bytesSent: number;
  bytesReceived: number;
  /** How many fragments of frames were sent again after a loss or a reconnect. */
  retransmits: number;
  /** How many received packets were dropped, by reason. */
  dropped: Record<DropReason, number>;
  /** How many handshakes this node refused, by reason. */
  refused: Record<RefusalReason, number>;
  sessionsStarted: number;
  sessionsResumed: number;
  sessionsEnded: number;
  /** The transport's own counters. */
  transport: Readonly<Record<string, number>>;
}

export type DropReason =
  | "malformed"
  /** The packet is not encrypted, or cannot be decrypted with the key of its session. */
  | "unsealed"
  /** This node has already received the packet. */
  | "replayed"
  | "unknown-session"
  /** The packet is a handshake message that a third party has relayed. */
  | "relayed"
  /** The sender has exceeded a rate or size limit. */
  | "flood";

export type RefusalReason = "wrong-secret" | "wrong-cluster" | "wrong-version" | "id-in-use";

/** Returns statistics with all counters at 0. */
export function emptyStats(): LinkStats {
  return {
    packetsSent: 0,
    packetsReceived: 0,
    bytesSent: 0,
    bytesReceived: 0,
    retransmits: 0,
    dropped: { malformed: 0, unsealed: 0, replayed: 0, "unknown-session": 0, relayed: 0, flood: 0 },
    refused: { "wrong-secret": 0, "wrong-cluster": 0, "wrong-version": 0, "id-in-use": 0 },
    sessionsStarted: 0,
    sessionsResumed: 0,
    sessionsEnded: 0,
    transport: {},
  };
}
