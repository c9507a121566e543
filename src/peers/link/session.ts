import { type Bytes, getUint32, setUint32 } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { type Output, Scheduler } from "../../lib/load/scheduler.ts";
import type { ClusterTransport } from "../transport.ts";
import { ACK_DELAY_BYTES_MAX, type AckTimer } from "./ack_delay.ts";
import type { Agreement } from "./agreement.ts";
import { CHACHA, decodeGreeting, type Greeting, REAUTHORIZE } from "./capabilities.ts";
import { CongestionWindow } from "./congestion.ts";
import {
  CONTROL,
  type Lane,
  LANES,
  type LinkStats,
  MESSAGES,
  type SendResult,
  type Session,
  STREAMS,
} from "./contract.ts";
import { LaneReceiver } from "./lane_receiver.ts";
import { LaneSender, type OutboundFragment } from "./lane_sender.ts";
import type { LinkOptions } from "./options.ts";
import { fragmentBytesMaxIn, Packer } from "./packer.ts";
import {
  DATA_HEADER_BYTES,
  decodeItems,
  isEliciting,
  type ItemHandler,
  type PacketPlan,
  planBytes,
} from "./packet.ts";
import type { PacketSpace } from "./packet_space.ts";
import { GREETING_PORT, LINK_PORT, PUBLISHER_PORT, ROUTER_PORT } from "./ports.ts";
import type { LinkQuality } from "./quality.ts";
import { Recovery, type SentPacket } from "./recovery.ts";
import type { Services } from "./services.ts";

/** The flow-control window of the control lane, in bytes. */
export const CONTROL_WINDOW_BYTES = 1_048_576;
/**
 * The number of copies of the shutdown notice sent to each peer over a lossy transport. One is not enough,
 * because the notice is never acknowledged.
 */
const END_COPIES_LOSSY = 3;
/** A lane that holds this many bytes is flushed before the turn ends. */
const EARLY_BYTES = 65_536;
/** How many pings `answers()` sends. Several, because the transport may lose one. */
const PROBE_PINGS = 4;

/** The control frames of these ports can wait for the writes to clients. */
const ANSWERING_PORTS: readonly number[] = [ROUTER_PORT, PUBLISHER_PORT];

const HAS_PING = 1;
const HAS_DATAGRAM = 2;
const HAS_FRAGMENT = 4;

const NO_CAPABILITIES: ReadonlySet<string> = new Set();

/** The subset of `LocalNode` that sessions depend on. */
export interface SessionNode {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: LinkOptions;
  readonly transport: ClusterTransport;
  readonly lossless: boolean;
  readonly services: Services;
  readonly stats: LinkStats;
  readonly ackTimer: AckTimer;
  wasPaused(since: number, now: number): boolean;
  greeted(session: Session, greeting: Greeting): boolean;
}

/** The subset of `PeerLink` that a session depends on. */
export interface SessionLink {
  /** The peer's nodeId. */
  readonly nodeId: string;
  readonly quality: LinkQuality;
  /**
   * Ends the session, because the peer has stopped (`left`), or because a packet was invalid or a service
   * threw an error (`fault`).
   */
  end(reason: "left" | "fault"): void;
  /** Ends the session, and starts no other with this run of the peer, whose release is too old. */
  refuse(): void;
  /** Replaces the packet space. Called when a path that should be lossless has lost a packet. */
  replaceSpace(): void;
}

/**
 * This node's end of a session. The session and its lanes continue when the packet space is replaced. This
 * class decides when to send packets and what to send again.
 */
export class LinkSession implements Session {
  readonly id: string;
  readonly nodeId: string;
  readonly incarnation: string;
  readonly frameBytesMax: number;
  cutLanes: readonly Lane[] = [];
  capabilities: ReadonlySet<string> = NO_CAPABILITIES;
  settings: ReadonlyMap<string, string> | undefined = undefined;
  /** Whether neither node watches the other (quiet_links.ts). */
  isQuiet = false;
  /** Whether both nodes know acknowledgements that have waited. */
  readsAckDelays = false;
  readonly #node: SessionNode;
  readonly #link: SessionLink;
  readonly #senders: readonly LaneSender[];
  readonly #receivers: readonly LaneReceiver[];
  readonly #packer: Packer;
  readonly #items: ItemHandler;
  /**
   * The bulk lanes for which `send()` has returned `full`, each with the port that filled the lane, and the
   * number of bytes that the lane has accepted since.
   */
  readonly #full = new Map<Lane, { readonly filledBy: number; laterBytes: number }>();
  #live = true;
  #space: PacketSpace | undefined;
  #recovery: Recovery | undefined;
  #recoveryTimer: Timer | undefined;
  #recoveryAt = 0;
  /** The earliest part of this turn's end in which the session is flushed. */
  #flushesWith: Output | undefined = undefined;
  /** The functions to call when the next ping is acknowledged. */
  #pingListeners: ((rttMs: number) => void)[] = [];
  /** For each pending call of `roundTrip()`, the function that resolves its promise. */
  readonly #roundTrips = new Set<(rttMs: number | undefined) => void>();
  /** The kinds of items in the packet that `receive()` is handling, as far as they need an acknowledgement. */
  #eliciting = 0;
  /** The highest packet number received, and when it arrived. The time is kept only while an acknowledgement waits. */
  #highest = -1;
  #highestAt = 0;

  constructor(agreement: Agreement, node: SessionNode, link: SessionLink) {
    this.id = agreement.sessionId;
    this.nodeId = link.nodeId;
    this.incarnation = agreement.incarnation;
    this.frameBytesMax = agreement.frameBytesMax;
    this.#node = node;
    this.#link = link;
    const { packetBytesMax } = node.transport;
    const fragmentBytesMax = fragmentBytesMaxIn(packetBytesMax);
    this.#senders = LANES.map((lane) => {
      const windowBytes = lane === CONTROL ? CONTROL_WINDOW_BYTES : agreement.peerWindowBytes;
      return new LaneSender(lane, windowBytes, fragmentBytesMax);
    });
    this.#receivers = LANES.map((lane) => {
      const windowBytes = lane === CONTROL ? CONTROL_WINDOW_BYTES : agreement.ownWindowBytes;
      return new LaneReceiver(
        windowBytes,
        agreement.frameBytesMax,
        (port, frame) => this.#deliver(lane, port, frame),
      );
    });
    this.#packer = new Packer(packetBytesMax, this.#senders);
    this.#items = {
      ack: (ranges, delayMs) => {
        if (this.#recovery?.acknowledge(ranges, node.clock.now(), delayMs) === false) {
          throw new FlotillaError(
            "malformed",
            `the peer acknowledges packet ${ranges[0]?.high}, which was never sent`,
          );
        }
      },
      ping: () => void (this.#eliciting |= HAS_PING),
      datagram: (port, payload) => {
        this.#eliciting |= HAS_DATAGRAM;
        if (this.#live) node.services.at(port).datagram?.(this, payload);
      },
      fragment: (fragment) => {
        this.#eliciting |= HAS_FRAGMENT;
        this.#receiver(fragment.lane).accept(fragment);
      },
      end: (fragments) => {
        this.cutLanes = LANES.filter((lane) => this.#receiver(lane).next < (fragments[lane] as number));
        if (this.#live) link.end("left");
      },
    };
  }

  get live(): boolean {
    return this.#live;
  }

  /**
   * The keys, path and packet numbers from the latest handshake. Undefined while the peer cannot be reached.
   */
  get space(): PacketSpace | undefined {
    return this.#space;
  }

  /**
   * For each lane, the number of the next fragment that this node expects. The peer needs these numbers to
   * resume the session.
   */
  get received(): readonly number[] {
    return this.#receivers.map((receiver) => receiver.next);
  }

  /** Whether the peer owes this node an acknowledgement, or a handshake. */
  get isAwaitingPeer(): boolean {
    return this.#recovery === undefined || this.#recovery.inFlight > 0 || this.#packer.pingOwed;
  }

  pendingBytes(lane: Lane): number {
    return this.#sender(lane).pendingBytes;
  }

  totalBytes(lane: Lane): number {
    return this.#sender(lane).totalBytes;
  }

  send(lane: Lane, port: number, frame: Bytes, head?: Bytes): SendResult {
    if (!this.#live) return "ended";
    const bytes = head === undefined ? frame.byteLength : head.byteLength + frame.byteLength;
    if (bytes > this.frameBytesMax) {
      throw new FlotillaError(
        "too-large",
        `cannot send a frame of ${bytes} bytes to node ${this.nodeId}: the limit is ${this.frameBytesMax}`,
      );
    }
    const sender = this.#sender(lane);
    const queuedBytes = sender.queuedBytes;
    const full = this.#full.get(lane);
    // The length of the frame does not count. Otherwise, short frames could keep a long one out forever.
    if (lane !== CONTROL && queuedBytes >= this.#node.options.laneQueueBytes) {
      if (full === undefined) this.#full.set(lane, { filledBy: sender.lastPort, laterBytes: 0 });
      return "full";
    }
    sender.push(port, frame, head);
    if (full !== undefined) full.laterBytes += sender.queuedBytes - queuedBytes;
    this.#scheduleFlush(lane === CONTROL && ANSWERING_PORTS.includes(port) ? "answers" : "links");
    // A long frame gains nothing from waiting, and the peer can work on it meanwhile.
    if (queuedBytes < EARLY_BYTES && sender.queuedBytes >= EARLY_BYTES) queueMicrotask(() => this.#flush());
    return "sent";
  }

  fail(): void {
    if (this.#live) this.#link.end("fault");
  }

  datagram(port: number, payload: Bytes): boolean {
    if (this.#space === undefined || !this.#packer.addDatagram(port, payload, this.#space)) return false;
    this.#scheduleFlush();
    return true;
  }

  flush(): void {
    if (this.#flushesWith !== undefined) this.#sendPackets();
  }

  /**
   * Sends a packet that the peer must acknowledge. When the peer has done so, calls `acknowledged` with the
   * round-trip time in ms. If the packet is lost, `acknowledged` is never called.
   */
  ping(acknowledged?: (rttMs: number) => void): void {
    this.#packer.pingOwed = true;
    if (acknowledged !== undefined) this.#pingListeners.push(acknowledged);
    this.#scheduleFlush();
  }

  /**
   * Sends up to `pings` pings, one every `intervalMs`, until one is acknowledged. Resolves with its
   * round-trip time in ms, or with undefined if there was no answer or the session has ended.
   */
  roundTrip(pings: number, intervalMs: number): Promise<number | undefined> {
    return new Promise((resolve) => {
      let timer: Timer | undefined;
      let left = pings;
      const settle = (rttMs: number | undefined): void => {
        timer?.cancel();
        this.#roundTrips.delete(settle);
        resolve(rttMs);
      };
      const next = (): void => {
        // Gives up after a number of pings instead of at a deadline. If this process is paused, a deadline
        // could pass while the answers are still waiting to be read.
        if (left-- === 0) return settle(undefined);
        timer = this.#node.clock.timer(intervalMs, next);
        this.ping(settle);
      };
      this.#roundTrips.add(settle);
      next();
    });
  }

  /**
   * Pings the peer and resolves with true if it answers within `pingIntervalMs`. Other packets from the peer
   * do not count, because the peer may have sent them earlier and then crashed. For the same reason, a call does
   * not share the earlier pings of another call.
   */
  async answers(): Promise<boolean> {
    return await this.roundTrip(PROBE_PINGS, this.#node.options.pingIntervalMs / PROBE_PINGS) !== undefined;
  }

  /**
   * Starts or resumes the session in a new packet space. `peerReceived[lane]` is the number of the next
   * fragment that the peer expects on that lane. Returns false if the peer says that it has received fragments
   * that were never sent.
   */
  attach(space: PacketSpace, peerReceived: readonly number[]): boolean {
    this.detach();
    this.#space = space;
    for (const lane of LANES) {
      const again = this.#sender(lane).resume(peerReceived[lane] as number);
      if (again === undefined) return false;
      this.#node.stats.retransmits += again;
    }
    const congestion = this.#node.lossless ? undefined : new CongestionWindow(this.#packer.packetBytes);
    this.#recovery = new Recovery(this.#link.quality.rtt, congestion, {
      acknowledged: (packet) => this.#acknowledged(packet),
      lost: (packet) => this.#lost(packet),
      probe: () => this.#sendProbe(),
      wasPaused: (since, now) => this.#node.wasPaused(since, now),
    });
    this.ping();
    return true;
  }

  /**
   * Closes the session's `PacketSpace`. Outgoing frames stay queued until `attach()` provides a new space.
   */
  detach(): void {
    this.#space?.close();
    this.#space = undefined;
    this.#recovery = undefined;
    this.#recoveryTimer?.cancel();
    this.#recoveryTimer = undefined;
    this.#packer.reset();
    this.#highest = -1;
    this.#node.ackTimer.delete(this.#sendWaitingAck);
  }

  /**
   * Handles the items in a packet. The caller has already authenticated the packet and ruled out a replay.
   */
  receive(number: number, items: Bytes): void {
    const space = this.#space;
    if (!this.#live || space === undefined) return;
    if (this.#node.lossless && !space.received.unbroken) return this.#link.replaceSpace();
    this.#eliciting = 0;
    try {
      decodeItems(items, 0, this.#items);
    } catch (thrown) {
      this.#node.logger.warn("ending a session: cannot handle a packet", {
        peer: this.nodeId,
        packet: number,
        reason: reasonOf(thrown),
      });
      if (this.#live) this.#link.end("fault");
      return;
    }
    if (this.#space === space) this.#acknowledge(number, items.byteLength);
    if (this.#packer.ackOwed || this.#hasWork()) this.#scheduleFlush(this.#hasBulk ? "links" : "answers");
    else if (this.#recovery !== undefined) this.#armRecovery(this.#recovery);
  }

  /** Allows the peer to have `bytes` in flight on each bulk lane. */
  setReceiveWindow(bytes: number): void {
    const frame = new Uint8Array(4);
    setUint32(frame, 0, bytes);
    for (const lane of [MESSAGES, STREAMS]) {
      const receiver = this.#receiver(lane);
      receiver.windowBytes = Math.max(receiver.windowBytes, bytes);
    }
    this.send(CONTROL, LINK_PORT, frame);
  }

  /**
   * Flushes as many queued frames as flow control allows, then tells the peer that this node is shutting
   * down.
   */
  sayEnd(): void {
    const space = this.#space;
    if (space === undefined) return;
    this.#sendWaitingAck();
    // On a lossless path, the flush ignores the limit for bytes in flight. On such a path, the limit's only
    // purpose is to keep latency low for later data, and an ending session has no later data.
    this.#flush(this.#node.lossless);
    const end = this.#senders.map(({ fragments }) => fragments);
    for (let copies = this.#node.lossless ? 1 : END_COPIES_LOSSY; copies > 0; copies--) {
      space.transmit({ ack: undefined, ping: false, end, datagrams: [], fragments: [] });
    }
  }

  /**
   * Ends the session on this node, without telling the peer. Packets that are being encrypted are still sent.
   */
  end(): void {
    this.#live = false;
    this.detach();
    this.#pingListeners = [];
    this.#full.clear();
    for (const settle of [...this.#roundTrips]) settle(undefined);
  }

  #sender(lane: Lane): LaneSender {
    return this.#senders[lane] as LaneSender;
  }

  #receiver(lane: Lane): LaneReceiver {
    return this.#receivers[lane] as LaneReceiver;
  }

  #deliver(lane: Lane, port: number, frame: Bytes): void {
    if (!this.#live) return;
    if (port === LINK_PORT) this.#setSendWindow(frame);
    else if (lane === CONTROL && this.settings === undefined) this.#receiveFirst(port, frame);
    else this.#node.services.at(port).frame?.(this, lane, frame);
  }

  /** Releases before 0.6 have the same handshake, so only their first control frame gives them away. */
  #receiveFirst(port: number, frame: Bytes): void {
    const greeting = port === GREETING_PORT ? decodeGreeting(frame) : undefined;
    if (greeting?.capabilities.has(REAUTHORIZE) !== true) return this.#link.refuse();
    this.capabilities = greeting.capabilities;
    this.settings = greeting.settings;
    const isAccepted = this.#node.greeted(this, greeting);
    if (!isAccepted && this.#live) this.#link.end("fault");
  }

  /** Decides when to acknowledge the packet that `receive()` has handled. */
  #acknowledge(number: number, bytes: number): void {
    const packer = this.#packer, isInOrder = number === this.#highest + 1;
    if (this.#eliciting !== 0) {
      const mayWait = this.#delaysAcks && isInOrder && (this.#eliciting & HAS_PING) === 0 &&
        packer.waitingBytes + bytes < ACK_DELAY_BYTES_MAX;
      if (mayWait) packer.waitingBytes += bytes;
      else packer.ackOwed = true;
      // On a lossless path, nothing waits for the acknowledgement of a datagram. The peer pings if it needs one.
      const isAwaited = !this.#node.lossless || this.#eliciting !== HAS_DATAGRAM;
      if (mayWait && isAwaited) this.#node.ackTimer.add(this.#sendWaitingAck);
    }
    if (number < this.#highest) return;
    this.#highest = number;
    if (packer.waitingBytes > 0) this.#highestAt = this.#node.clock.now();
  }

  /** A watched peer on a lossy path gets each acknowledgement at once, so that it can repeat lost packets soon. */
  get #delaysAcks(): boolean {
    return this.isQuiet || (this.readsAckDelays && this.#node.lossless);
  }

  readonly #sendWaitingAck = (): void => {
    if (this.#packer.waitingBytes === 0) return;
    this.#packer.ackOwed = true;
    this.#scheduleFlush();
  };

  #setSendWindow(frame: Bytes): void {
    if (frame.byteLength !== 4) {
      throw new FlotillaError(
        "malformed",
        `expected a window size in 4 bytes, got ${shown(frame.byteLength)} bytes`,
      );
    }
    const bytes = getUint32(frame, 0);
    for (const lane of [MESSAGES, STREAMS]) this.#sender(lane).windowBytes = bytes;
  }

  /** Whether there may be something to send besides an acknowledgement. */
  #hasWork(): boolean {
    return this.#packer.pingOwed || this.#full.size > 0 ||
      this.#senders.some((sender) => sender.queuedBytes > 0 || sender.hasLost);
  }

  /** Sends the frames, datagrams and acknowledgements of this turn together, at its end. */
  #scheduleFlush(output: Output = "links"): void {
    if (this.#flushesWith === output || this.#flushesWith === "links" || this.#space === undefined) return;
    this.#flushesWith = output;
    Scheduler.of(this.#node.clock).atTurnEnd(output, this.#flushAtEnd);
  }

  readonly #flushAtEnd = (): void => {
    if (this.#flushesWith === undefined) return;
    this.#flushesWith = undefined;
    this.#flush();
  };

  get #hasBulk(): boolean {
    return this.#sender(MESSAGES).queuedBytes + this.#sender(STREAMS).queuedBytes > 0;
  }

  #flush(isLast = false): void {
    if (this.#space === undefined || this.#recovery === undefined) return;
    this.#sendPackets(isLast);
    this.#announceRoom();
  }

  /**
   * Sends as much as flow control and congestion control allow. Ignores congestion control if `isLast` is
   * true.
   */
  #sendPackets(isLast = false): void {
    const space = this.#space;
    const recovery = this.#recovery;
    if (space === undefined || recovery === undefined) return;
    const packer = this.#packer;
    const waitedMs = packer.waitingBytes > 0 ? this.#node.clock.now() - this.#highestAt : 0;
    const next = (): PacketPlan | undefined => packer.next(space, isLast || recovery.hasRoom(), waitedMs);
    for (let plan = next(); plan !== undefined; plan = next()) this.#transmit(space, recovery, plan);
    // Flow control must not wait for a delayed acknowledgement.
    if (recovery.mayAckWait && this.#senders.some((sender) => sender.queuedBytes > 0)) this.ping();
    this.#armRecovery(recovery);
  }

  #transmit(space: PacketSpace, recovery: Recovery, plan: PacketPlan): void {
    let packet: SentPacket | undefined;
    if (isEliciting(plan)) {
      const listeners = plan.ping ? this.#pingListeners.splice(0) : [];
      const bytes = planBytes(plan);
      packet = {
        number: space.nextNumber,
        sentAt: this.#node.clock.now(),
        bytes,
        inFlightBytes: recovery.inFlightBytes + bytes,
        fragments: plan.fragments as readonly OutboundFragment[],
        isBarePing: plan.fragments.length + plan.datagrams.length === 0,
        mayWait: this.#delaysAcks && !plan.ping && bytes - DATA_HEADER_BYTES < ACK_DELAY_BYTES_MAX,
        onAcknowledged: listeners.length === 0 ? undefined : (rttMs) => {
          for (const listener of listeners) listener(rttMs);
        },
      };
    }
    if (plan.ackDelayMs !== undefined) this.#node.ackTimer.delete(this.#sendWaitingAck);
    recovery.sent(packet);
    space.transmit(plan, this.capabilities.has(CHACHA));
  }

  #acknowledged(packet: SentPacket): void {
    for (const fragment of packet.fragments) {
      if (!fragment.acknowledged) this.#sender(fragment.lane).acknowledge(fragment);
    }
    this.#link.quality.loss.settled(false);
  }

  #lost(packet: SentPacket): void {
    for (const fragment of packet.fragments) {
      if (this.#sender(fragment.lane).lose(fragment, packet.number)) this.#node.stats.retransmits++;
    }
    this.#link.quality.loss.settled(true);
  }

  /** Prepares an ack-eliciting packet that retransmits each lane's oldest fragment in flight. */
  #sendProbe(): void {
    for (const lane of LANES) this.#node.stats.retransmits += this.#sender(lane).probe(1);
    this.#packer.pingOwed = true;
  }

  #armRecovery(recovery: Recovery): void {
    const due = recovery.nextTimerAt();
    if (due !== undefined && this.#recoveryTimer !== undefined && this.#recoveryAt <= due) return;
    const { clock } = this.#node;
    this.#recoveryTimer?.cancel();
    this.#recoveryTimer = undefined;
    if (due === undefined) return;
    this.#recoveryAt = due;
    this.#recoveryTimer = clock.timer(Math.max(0, due - clock.now()), () => {
      this.#recoveryTimer = undefined;
      if (this.#recovery !== recovery) return;
      recovery.expire(clock.now());
      this.#flush();
    });
  }

  /**
   * Tells the services, by calling `writable`, that a lane which refused a frame has room again. Waits until
   * the frames from before the refusal fill at most half of the queue. Later frames do not count, because a
   * service that was not refused could keep the queue more than half full forever.
   */
  #announceRoom(): void {
    const bytesMax = this.#node.options.laneQueueBytes;
    if (this.#full.size === 0) return;
    // Iterates over a copy, because a service may fill a lane again, which adds the lane back to `#full`.
    for (const [lane, { filledBy, laterBytes }] of [...this.#full]) {
      const { queuedBytes } = this.#sender(lane);
      if (queuedBytes >= bytesMax || (queuedBytes - laterBytes) * 2 > bytesMax) continue;
      this.#full.delete(lane);
      const accepted = this.#node.services.writable(this, lane, filledBy);
      if (!accepted && this.#live) this.#link.end("fault");
    }
  }
}
