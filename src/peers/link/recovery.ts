import { Deque } from "../../lib/collections/deque.ts";
import { ACK_DELAY_MS_MAX } from "./ack_delay.ts";
import type { CongestionWindow } from "./congestion.ts";
import { QueueLimit } from "./queue_limit.ts";
import type { OutboundFragment } from "./lane_sender.ts";
import type { NumberRange } from "./ranges.ts";
import type { RttEstimator } from "./rtt.ts";

/** A packet that the peer must acknowledge. */
export interface SentPacket {
  readonly number: number;
  readonly sentAt: number;
  readonly bytes: number;
  /** How many bytes were in flight when this packet was sent, including its own. */
  readonly inFlightBytes: number;
  readonly fragments: readonly OutboundFragment[];
  /** Whether the peer may delay the acknowledgement (ack_delay.ts). */
  readonly mayWait?: boolean;
  readonly isBarePing?: boolean;
  /** Called with the round-trip time in ms when the packet is acknowledged. */
  readonly onAcknowledged: ((rttMs: number) => void) | undefined;
}

export interface RecoveryHandler {
  acknowledged(packet: SentPacket): void;
  lost(packet: SentPacket): void;
  /**
   * Called when nothing has been acknowledged for too long. Must send a packet that the peer has to
   * acknowledge.
   */
  probe(): void;
  /**
   * Whether this process was paused after `since`. Answers that arrive during a pause are not read until the
   * pause ends.
   */
  wasPaused(since: number, now: number): boolean;
}

/**
 * Packet n counts as lost once packet n + `PACKET_THRESHOLD` or a later one is acknowledged (RFC 9002,
 * 6.1.1).
 */
const PACKET_THRESHOLD = 3;
/** After this many probes without an acknowledgement, the congestion window is reset (RFC 9002, 7.6.1). */
const PERSISTENT_PROBES = 3;
/** The probe interval doubles after each probe, at most this many times. */
const PROBE_DOUBLINGS_MAX = 6;
/** How much longer a probe waits for an acknowledgement that may be delayed. The peer's timer may be late. */
const DELAYED_ACK_MS = 1.5 * ACK_DELAY_MS_MAX;

/**
 * Decides which packets of a packet space are lost, and when to send a probe (RFC 9002, section 6). Section
 * numbers refer to that RFC. For a lossless transport, `congestion` is undefined; then no packet is declared
 * lost.
 */
export class Recovery {
  readonly #rtt: RttEstimator;
  readonly #congestion: CongestionWindow | undefined;
  readonly #handler: RecoveryHandler;
  /** Limits the bytes in flight if there is no congestion window. */
  readonly #queueLimit = new QueueLimit();
  /**
   * The packets by number. Undefined for packets that are acknowledged or lost, or that need no
   * acknowledgement.
   */
  readonly #sent = new Deque<SentPacket | undefined>();
  /** The packet number of the first element of `#sent`. */
  #base = 0;
  #largestAcked = -1;
  #inFlight = 0;
  #inFlightBytes = 0;
  /** When this node last sent a packet that needs an acknowledgement. */
  #lastSentAt = 0;
  #mayAckWait = false;
  /** Whether the next probe can wait. An idle peer answers a ping unevenly, and no data depend on that answer. */
  #isPatient = false;
  /** When the oldest packet in flight will count as lost. Set only if a later packet was acknowledged. */
  #lossAt: number | undefined;
  /** How many probes were sent since the last acknowledgement. */
  #probes = 0;

  constructor(rtt: RttEstimator, congestion: CongestionWindow | undefined, handler: RecoveryHandler) {
    this.#rtt = rtt;
    this.#congestion = congestion;
    this.#handler = handler;
  }

  /** Whether more bulk data may be sent now. */
  hasRoom(): boolean {
    return this.#congestion?.hasRoom() ?? this.#inFlightBytes < this.#queueLimit.bytes;
  }

  /** How many packets are neither acknowledged nor lost. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** Whether the peer may be delaying the acknowledgement of the latest packet. */
  get mayAckWait(): boolean {
    return this.#mayAckWait && this.#inFlight > 0;
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  /**
   * Must be called for every packet that was sent, in the order of the packet numbers. `packet` is undefined
   * if the packet needs no acknowledgement.
   */
  sent(packet: SentPacket | undefined): void {
    this.#sent.pushBack(packet);
    if (packet === undefined) {
      this.#trim();
      return;
    }
    this.#inFlight++;
    this.#inFlightBytes += packet.bytes;
    this.#lastSentAt = packet.sentAt;
    this.#mayAckWait = packet.mayWait === true;
    this.#isPatient = this.#mayAckWait || (packet.isBarePing === true && this.#inFlight === 1);
    this.#congestion?.sent(packet.bytes);
  }

  /** Handles an acknowledgement that the peer has delayed by `delayMs`. Returns false if it names a packet that was never sent. */
  acknowledge(ranges: readonly NumberRange[], now: number, delayMs = 0): boolean {
    const largest = (ranges[0] as NumberRange).high;
    if (largest >= this.#base + this.#sent.size) return false;
    let newest: SentPacket | undefined;
    for (const range of ranges) {
      for (let number = range.high; number >= Math.max(range.low, this.#base); number--) {
        const packet = this.#sent.at(number - this.#base);
        if (packet === undefined) continue;
        newest ??= packet;
        this.#settle(packet);
        this.#congestion?.acknowledged(packet.bytes, packet.sentAt);
        if (packet.number === largest && !this.#handler.wasPaused(packet.sentAt, now)) {
          const rttMs = Math.max(0, now - packet.sentAt - delayMs);
          this.#rtt.sample(rttMs, now);
          this.#queueLimit.sample(packet.inFlightBytes, rttMs);
        }
        packet.onAcknowledged?.(now - packet.sentAt);
        this.#handler.acknowledged(packet);
      }
    }
    this.#largestAcked = Math.max(this.#largestAcked, largest);
    if (newest !== undefined) this.#probes = 0;
    if (this.#congestion !== undefined) this.#detectLost(now);
    this.#trim();
    return true;
  }

  /** Returns when to call `expire()`, or undefined if no timer is needed. */
  nextTimerAt(): number | undefined {
    if (this.#congestion === undefined || this.#inFlight === 0) return undefined;
    if (this.#lossAt !== undefined) return this.#lossAt;
    return this.#lastSentAt + (this.#isPatient ? DELAYED_ACK_MS : 0) +
      this.#rtt.probeTimeoutMs * 2 ** Math.min(this.#probes, PROBE_DOUBLINGS_MAX);
  }

  /** Declares overdue packets lost. If there are none, calls `probe`. */
  expire(now: number): void {
    const due = this.nextTimerAt();
    if (due === undefined || now < due) return;
    if (this.#lossAt !== undefined) {
      this.#detectLost(now);
      this.#trim();
      return;
    }
    this.#probes++;
    if (this.#probes === PERSISTENT_PROBES) this.#congestion?.collapse();
    this.#handler.probe();
  }

  #detectLost(now: number): void {
    this.#lossAt = undefined;
    const { lossDelayMs } = this.#rtt;
    const end = Math.min(this.#largestAcked - this.#base, this.#sent.size);
    for (let index = 0; index < end; index++) {
      const packet = this.#sent.at(index);
      if (packet === undefined) continue;
      const lossAt = packet.sentAt + lossDelayMs;
      if (lossAt <= now || this.#largestAcked - packet.number >= PACKET_THRESHOLD) {
        this.#settle(packet);
        this.#congestion?.lost(packet.bytes, packet.sentAt, now);
        this.#handler.lost(packet);
      } else {
        this.#lossAt = lossAt;
        break;
      }
    }
  }

  #settle(packet: SentPacket): void {
    this.#sent.set(packet.number - this.#base, undefined);
    this.#inFlight--;
    this.#inFlightBytes -= packet.bytes;
  }

  #trim(): void {
    while (this.#sent.size > 0 && this.#sent.front() === undefined) {
      this.#sent.popFront();
      this.#base++;
    }
  }
}
