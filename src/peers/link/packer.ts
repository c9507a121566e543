import type { Bytes } from "../../lib/bytes.ts";
import { SEAL_BYTES } from "./aead.ts";
import { CONTROL, type Lane, MESSAGES, STREAMS } from "./contract.ts";
import type { LaneSender, OutboundFragment } from "./lane_sender.ts";
import {
  ACK_DELAY_BYTES,
  ackBytes,
  DATA_HEADER_BYTES,
  type Datagram,
  datagramBytes,
  FRAGMENT_BYTES_MAX,
  FRAGMENT_HEADER_BYTES_MAX,
  fragmentBytes,
  type PacketPlan,
  PING_BYTES,
} from "./packet.ts";
import type { PacketSpace } from "./packet_space.ts";

/** Packets are filled up to this length. Longer packets would delay frames of the control lane. */
const PACKET_FILL_BYTES = FRAGMENT_BYTES_MAX + 2_048;

function roomIn(packetBytesMax: number): number {
  return Math.min(PACKET_FILL_BYTES, packetBytesMax - DATA_HEADER_BYTES - SEAL_BYTES);
}

/** Returns the length of the longest fragment payload that fits into one packet together with a ping. */
export function fragmentBytesMaxIn(packetBytesMax: number): number {
  return Math.min(FRAGMENT_BYTES_MAX, roomIn(packetBytesMax) - PING_BYTES - FRAGMENT_HEADER_BYTES_MAX);
}

/**
 * Chooses the content of the next packet: first the acknowledgement and datagrams, then fragments of the
 * control lane, then those of the two bulk lanes. The bulk lanes take turns at being first.
 */
export class Packer {
  /** The payload capacity of one packet, in bytes. */
  readonly packetBytes: number;
  /** Whether the next packet must contain an acknowledgement. */
  ackOwed = false;
  /** How many received bytes have an acknowledgement that waits for the next packet. */
  waitingBytes = 0;
  /** Whether the next packet must contain a ping, which the peer has to acknowledge. */
  pingOwed = false;
  readonly #senders: readonly LaneSender[];
  #datagrams: Datagram[] = [];
  #streamsFirst = false;

  constructor(packetBytesMax: number, senders: readonly LaneSender[]) {
    this.packetBytes = roomIn(packetBytesMax);
    this.#senders = senders;
  }

  /** Queues a datagram. Returns false if it is too long for a packet in `space`. */
  addDatagram(port: number, payload: Bytes, space: PacketSpace): boolean {
    const room = this.packetBytes - PING_BYTES - ackBytes(space.received.ranges);
    if (datagramBytes(payload.byteLength) > room) return false;
    this.#datagrams.push({ port, payload });
    return true;
  }

  /** Drops the pending acknowledgement and datagrams. Called when the packet space closes. */
  reset(): void {
    this.ackOwed = false;
    this.waitingBytes = 0;
    this.#datagrams = [];
  }

  /**
   * Takes queued data for the next packet in `space`, and returns the packet's content. Returns undefined if
   * there is nothing to send. Includes fragments of the bulk lanes only if `mayFill` is true. `waitedMs` is the
   * delay of a waiting acknowledgement.
   */
  next(space: PacketSpace, mayFill: boolean, waitedMs = 0): PacketPlan | undefined {
    const { ackOwed, pingOwed } = this, isWaiting = this.waitingBytes > 0, { ranges } = space.received;
    const ack = (ackOwed || isWaiting) && ranges.length > 0 ? ranges.slice() : undefined;
    this.ackOwed = this.pingOwed = false;
    // With Nagle's algorithm, a small write waits for the TCP ACK of the previous write, which the peer's
    // kernel may delay by 40 ms. A ping in every packet makes the peer answer at once, and the answer carries
    // that ACK.
    const ping = pingOwed || space.path?.holdsSmallWrites === true;
    let room = this.packetBytes - ackBytes(ack) - (isWaiting ? ACK_DELAY_BYTES : 0) - (ping ? PING_BYTES : 0);
    const datagrams: Datagram[] = [];
    for (const datagram of this.#datagrams) {
      const bytes = datagramBytes(datagram.payload.byteLength);
      if (bytes > room) break;
      room -= bytes;
      datagrams.push(datagram);
    }
    this.#datagrams = this.#datagrams.slice(datagrams.length);
    const fragments: OutboundFragment[] = [];
    room = this.#fill(CONTROL, fragments, room, space.nextNumber);
    if (mayFill) {
      this.#streamsFirst = !this.#streamsFirst;
      const [first, second] = this.#streamsFirst ? [STREAMS, MESSAGES] : [MESSAGES, STREAMS];
      room = this.#fill(first, fragments, room, space.nextNumber);
      this.#fill(second, fragments, room, space.nextNumber);
    }
    const isEmpty = !pingOwed && datagrams.length === 0 && fragments.length === 0;
    // A waiting acknowledgement leaves alone only if it has kept other data out of the packet.
    const isInTheWay = isWaiting &&
      (this.#datagrams.length > 0 || this.#senders.some((sender) => sender.peek()));
    if (isEmpty && (ack === undefined || !(ackOwed || isInTheWay))) return undefined;
    this.waitingBytes = 0;
    return { ack, ackDelayMs: isWaiting ? waitedMs : undefined, ping, end: undefined, datagrams, fragments };
  }

  /**
   * Moves the lane's queued fragments to `fragments` while they fit into `room` bytes. Returns the remaining
   * room, in bytes.
   */
  #fill(lane: Lane, fragments: OutboundFragment[], room: number, packetNumber: number): number {
    const sender = this.#senders[lane] as LaneSender;
    for (let next = sender.peek(); next !== undefined; next = sender.peek()) {
      const bytes = fragmentBytes(next);
      if (bytes > room) break;
      room -= bytes;
      sender.take(next, packetNumber);
      fragments.push(next);
    }
    return room;
  }
}
