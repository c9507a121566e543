/**
 * Fake links in memory and virtual time. They give exactly the guarantees of real links:
 * - Each lane delivers its frames in order. Frames of different lanes can overtake each other.
 * - The messages lane and the streams lane are full when too many bytes are in flight.
 * - When a session ends, all frames in flight are lost, and one node can notice the end later than the other.
 * - A session ends when a service throws.
 */
import { type Bytes, concatBytes } from "../../src/lib/bytes.ts";
import type { Clock } from "../../src/lib/clock.ts";
import type {
  DownReason,
  Lane,
  Links,
  LinkService,
  SendResult,
  Session,
} from "../../src/peers/link/contract.ts";
import { CONTROL, LANES } from "../../src/peers/link/contract.ts";

interface LaneState {
  /** Frames in flight, oldest first. */
  readonly frames: { port: number; frame: Bytes; arrivesAt: number }[];
  /** The total size of unacknowledged frames, in bytes. */
  pendingBytes: number;
  totalBytes: number;
  refused: boolean;
}

export class FakeSession implements Session {
  readonly incarnation = "0123456789abcdef";
  frameBytesMax: number = Infinity;
  capabilities: ReadonlySet<string> = new Set();
  readonly nodeId: string;
  live = true;
  readonly cutLanes: readonly Lane[] = [];
  other: FakeSession | undefined;
  /** How many frames this node has sent on each lane. */
  readonly sentFrames: Record<Lane, number> = [0, 0, 0];
  sentBytes = 0;
  /** The peak number of pending bytes on any one lane. */
  mostPendingBytes = 0;
  /** Simulates faults: returns the frame that arrives in place of `frame`, or undefined to lose `frame`. */
  tamper: (frame: Bytes) => Bytes | undefined = (frame) => frame;
  readonly owner: FakeLinks;
  readonly #network: FakeNetwork;
  readonly #lanes: readonly LaneState[] = LANES.map(() => ({
    frames: [],
    pendingBytes: 0,
    totalBytes: 0,
    refused: false,
  }));
  #held = false;

  constructor(network: FakeNetwork, owner: FakeLinks, nodeId: string) {
    this.#network = network;
    this.owner = owner;
    this.nodeId = nodeId;
  }

  send(lane: Lane, port: number, content: Bytes, head?: Bytes): SendResult {
    const frame = head === undefined ? content : concatBytes(head, content);
    if (!this.live) return "ended";
    const state = this.#lane(lane);
    if (lane !== CONTROL && state.pendingBytes >= this.#network.laneBytes) {
      state.refused = true;
      return "full";
    }
    this.sentFrames[lane]++;
    this.sentBytes += frame.byteLength;
    state.pendingBytes += frame.byteLength;
    state.totalBytes += frame.byteLength;
    this.mostPendingBytes = Math.max(this.mostPendingBytes, state.pendingBytes);
    const now = this.#network.clock.now();
    const arrivesAt = Math.max(now + this.#network.delayMs(), state.frames.at(-1)?.arrivesAt ?? 0);
    state.frames.push({ port, frame, arrivesAt });
    this.#network.clock.timer(arrivesAt - now, () => this.#arrive(lane));
    return "sent";
  }

  datagram(): boolean {
    return false;
  }

  pendingBytes(lane: Lane): number {
    return this.#lane(lane).pendingBytes;
  }

  totalBytes(lane: Lane): number {
    return this.#lane(lane).totalBytes;
  }

  /** Stops the delivery of frames until `release()` is called. */
  hold(): void {
    this.#held = true;
  }

  release(): void {
    this.#held = false;
    for (const lane of LANES) while (this.#lane(lane).frames.length > 0) this.#arrive(lane);
  }

  end(reason: DownReason): void {
    if (!this.live) return;
    this.live = false;
    for (const state of this.#lanes) state.frames.length = 0;
    this.owner.ended(this, reason);
  }

  #lane(lane: Lane): LaneState {
    return this.#lanes[lane] as LaneState;
  }

  #arrive(lane: Lane): void {
    const next = this.#held ? undefined : this.#lane(lane).frames.shift();
    if (next === undefined) return;
    this.#network.clock.timer(this.#network.delayMs(), () => this.#acknowledged(lane, next.frame.byteLength));
    // Passes on a copy, because the sender may send the same bytes over several sessions.
    const frame = this.tamper(next.frame.slice());
    if (frame !== undefined && this.other?.live === true) this.other.#receive(lane, next.port, frame);
  }

  #acknowledged(lane: Lane, bytes: number): void {
    const state = this.#lane(lane);
    state.pendingBytes -= bytes;
    if (this.live && state.refused && state.pendingBytes * 2 <= this.#network.laneBytes) {
      state.refused = false;
      for (const service of this.owner.services.values()) service.writable?.(this, lane);
    }
  }

  /** Passes a frame from the other node to the service of this node that uses `port`. */
  #receive(lane: Lane, port: number, frame: Bytes): void {
    try {
      this.owner.services.get(port)?.frame?.(this, lane, frame);
    } catch (thrown) {
      this.#network.faults.push(thrown);
      this.#network.end(this, "fault", 0);
    }
  }
}

export class FakeLinks implements Pick<Links, "nodeId" | "register" | "session" | "sessions"> {
  readonly nodeId: string;
  readonly services: Map<number, LinkService> = new Map();
  readonly #sessions = new Map<string, FakeSession>();

  constructor(nodeId: string) {
    this.nodeId = nodeId;
  }

  register(port: number, service: LinkService): void {
    this.services.set(port, service);
  }

  session(nodeId: string): FakeSession | undefined {
    return this.#sessions.get(nodeId);
  }

  sessions(): Iterable<FakeSession> {
    return this.#sessions.values();
  }

  began(session: FakeSession): void {
    this.#sessions.set(session.nodeId, session);
    for (const service of this.services.values()) service.up?.(session);
  }

  ended(session: FakeSession, reason: DownReason): void {
    if (this.#sessions.get(session.nodeId) === session) this.#sessions.delete(session.nodeId);
    for (const service of this.services.values()) service.down?.(session, reason, 0);
  }
}

export class FakeNetwork {
  readonly clock: Clock;
  /** The errors that services threw when they received frames. */
  readonly faults: unknown[] = [];
  /** Returns the next frame's latency in milliseconds. Frames of one lane still arrive in order. */
  delayMs: () => number = () => 1;
  /** The lanes `MESSAGES` and `STREAMS` are full while at least this many bytes are in flight. */
  laneBytes = 1_048_576;
  readonly #nodes = new Map<string, FakeLinks>();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  node(nodeId: string): FakeLinks {
    const links = new FakeLinks(nodeId);
    this.#nodes.set(nodeId, links);
    return links;
  }

  /** Starts a session between each pair of nodes that is not connected yet. */
  joinAll(): void {
    const nodes = [...this.#nodes.keys()];
    for (const [index, one] of nodes.entries()) {
      for (const another of nodes.slice(index + 1)) this.join(one, another);
    }
  }

  /**
   * Starts a session between two nodes. Does nothing if either node still considers their previous session
   * open.
   */
  join(oneId: string, anotherId: string): void {
    const [one, another] = [oneId, anotherId].map((id) => this.#nodes.get(id)) as [FakeLinks, FakeLinks];
    if (one.session(another.nodeId) !== undefined || another.session(one.nodeId) !== undefined) return;
    const there = new FakeSession(this, one, another.nodeId);
    const back = new FakeSession(this, another, one.nodeId);
    there.other = back;
    back.other = there;
    one.began(there);
    another.began(back);
  }

  /** Ends the session between two nodes, if they have one. Both notice this at once. */
  cut(oneId: string, anotherId: string): void {
    const session = this.#nodes.get(oneId)?.session(anotherId);
    if (session !== undefined) this.end(session, "timeout", 0);
  }

  /**
   * Ends a session. The peer finds out `laterMs` milliseconds later. Until then, the peer's frames are lost.
   */
  end(session: FakeSession, reason: DownReason, laterMs: number): void {
    session.end(reason);
    if (laterMs === 0) session.other?.end(reason);
    else this.clock.timer(laterMs, () => session.other?.end(reason));
  }
}
