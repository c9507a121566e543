/**
 * The encoding of data packets and their items. As in QUIC (RFC 9000, section 12), each packet has its own
 * number and is never sent twice. Lost fragments are sent again in new packets.
 *
 * data packet:  type u8 | key phase u8 | receiver's tag u32 | packet number u48 | items (sealed or plain)
 * All integers are big-endian.
 */
import { type Bytes, getUint32, getUint48, setUint32, setUint48 } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { type Lane, LANES } from "./contract.ts";
import type { NumberRange } from "./ranges.ts";

/** The version of the protocol between nodes. Nodes with different versions refuse each other. */
export const PROTOCOL_VERSION = 1;

/** The type of a packet is its first byte. */
export const PACKET = {
  /** `type | version u8 | cluster tag 8 | nonce 12 | sealed body`, see handshake_wire.ts. */
  handshake: 1,
  plain: 2,
  sealed: 3,
  /**
   * `type | version u8 | reason u8`: refuses a handshake. The packet is not authenticated, so the receiver
   * only logs it.
   */
  refuse: 4,
  /** Only the type byte. Tells other nodes that the sender is reachable. */
  announce: 5,
  /** `type | tag u32`: the response to a data packet with an unknown tag. It may trigger a new handshake. */
  reset: 6,
  /** Like `sealed`, with ChaCha20-Poly1305 in place of AES-GCM. Only for peers with `CHACHA`. */
  chacha: 7,
  // 8 is `DETOUR_PACKET` of the transports.
} as const;

export const DATA_HEADER_BYTES = 12;

/**
 * The maximum fragment payload size, in bytes. The frame of a 64 KiB stream chunk fits into one
 * fragment.
 */
export const FRAGMENT_BYTES_MAX: number = 65_536 + 512;

const ITEM_ACK = 1;
const ITEM_PING = 2;
const ITEM_DATAGRAM = 3;
const ITEM_END = 4;
/** `kind | microseconds u32`, before an acknowledgement that has waited. Only for peers with `QUIET_LINKS`. */
const ITEM_ACK_DELAY = 5;
const ITEM_FRAGMENT = 0x10;
const FRAGMENT_FIRST = 0x04;
const FRAGMENT_LAST = 0x08;

const ACK_RANGES_MAX = 64;
const DATAGRAM_HEADER_BYTES = 6;
export const PING_BYTES = 1;
export const ACK_DELAY_BYTES = 5;
const END_BYTES = 1 + 6 * LANES.length;

/** A piece of a frame. Lost fragments are retransmitted. */
export interface Fragment {
  readonly lane: Lane;
  /** The fragments of a lane are numbered from 0 on. */
  readonly sequence: number;
  readonly port: number;
  /** Length of the whole frame, in bytes. */
  readonly total: number;
  readonly first: boolean;
  readonly last: boolean;
  /** Bytes to send before the payload. Undefined in received fragments. */
  readonly head?: Bytes | undefined;
  readonly payload: Bytes;
}

/**
 * Returns how many bytes a fragment counts for in a window or a queue: its payload plus a fixed overhead,
 * since even an empty fragment takes memory.
 */
export function weightOf(payloadBytes: number): number {
  return payloadBytes + 64;
}

export interface Datagram {
  readonly port: number;
  readonly payload: Bytes;
}

/** The content of a data packet that is to be sent. */
export interface PacketPlan {
  readonly ack: readonly NumberRange[] | undefined;
  /** How long ago the highest packet in `ack` arrived, if the acknowledgement has waited. */
  readonly ackDelayMs?: number | undefined;
  readonly ping: boolean;
  /**
   * If set, tells the peer that this node is stopping. For each lane, the list holds the number of fragments that
   * this node has queued, so that the peer can tell whether it has received all of them.
   */
  readonly end: readonly number[] | undefined;
  readonly datagrams: readonly Datagram[];
  readonly fragments: readonly Fragment[];
}

/** `decodeItems` calls one of these methods for each item of a data packet, in the order of the items. */
export interface ItemHandler {
  ack(ranges: readonly NumberRange[], delayMs: number): void;
  ping(): void;
  datagram(port: number, payload: Bytes): void;
  fragment(fragment: Fragment): void;
  end(fragments: readonly number[]): void;
}

export function ackBytes(ranges: readonly NumberRange[] | undefined): number {
  return ranges === undefined ? 0 : 2 + Math.min(ranges.length, ACK_RANGES_MAX) * 12;
}

export function datagramBytes(payloadBytes: number): number {
  return DATAGRAM_HEADER_BYTES + payloadBytes;
}

export function fragmentBytes(fragment: Fragment): number {
  return 11 + (fragment.first ? 1 : 0) + (fragment.first && !fragment.last ? 4 : 0) +
    payloadBytes(fragment);
}

function payloadBytes({ head, payload }: Fragment): number {
  return head === undefined ? payload.byteLength : head.byteLength + payload.byteLength;
}

/** Length of the longest fragment header, in bytes. */
export const FRAGMENT_HEADER_BYTES_MAX = 16;

/** Whether the peer must acknowledge the packet (RFC 9002, section 2). */
export function isEliciting(plan: PacketPlan): boolean {
  return plan.ping || plan.datagrams.length > 0 || plan.fragments.length > 0;
}

/** Returns the length of the packet before it is sealed. */
export function planBytes(plan: PacketPlan): number {
  let bytes = DATA_HEADER_BYTES + ackBytes(plan.ack);
  if (plan.ackDelayMs !== undefined) bytes += ACK_DELAY_BYTES;
  if (plan.ping) bytes += PING_BYTES;
  if (plan.end !== undefined) bytes += END_BYTES;
  for (const datagram of plan.datagrams) bytes += datagramBytes(datagram.payload.byteLength);
  for (const fragment of plan.fragments) bytes += fragmentBytes(fragment);
  return bytes;
}

/** Encodes an unencrypted data packet. Overwrites the first `planBytes(plan)` bytes of `out`. */
export function encodePacket(
  type: number,
  phase: number,
  tag: number,
  number: number,
  plan: PacketPlan,
  out: Bytes = new Uint8Array(planBytes(plan)),
): Bytes {
  out[0] = type;
  out[1] = phase;
  setUint32(out, 2, tag);
  setUint48(out, 6, number);
  let at = DATA_HEADER_BYTES;
  if (plan.ackDelayMs !== undefined) {
    out[at] = ITEM_ACK_DELAY;
    setUint32(out, at + 1, Math.min(Math.floor(plan.ackDelayMs * 1_000), 0xffff_ffff));
    at += ACK_DELAY_BYTES;
  }
  if (plan.ack !== undefined) {
    const count = Math.min(plan.ack.length, ACK_RANGES_MAX);
    out[at] = ITEM_ACK;
    out[at + 1] = count;
    at += 2;
    for (let index = 0; index < count; index++) {
      const range = plan.ack[index] as NumberRange;
      setUint48(out, at, range.low);
      setUint48(out, at + 6, range.high);
      at += 12;
    }
  }
  if (plan.ping) out[at++] = ITEM_PING;
  if (plan.end !== undefined) {
    out[at] = ITEM_END;
    for (const lane of LANES) setUint48(out, at + 1 + 6 * lane, plan.end[lane] as number);
    at += END_BYTES;
  }
  for (const { port, payload } of plan.datagrams) {
    out[at] = ITEM_DATAGRAM;
    out[at + 1] = port;
    setUint32(out, at + 2, payload.byteLength);
    out.set(payload, at + DATAGRAM_HEADER_BYTES);
    at += datagramBytes(payload.byteLength);
  }
  for (const fragment of plan.fragments) {
    out[at] = ITEM_FRAGMENT | fragment.lane | (fragment.first ? FRAGMENT_FIRST : 0) |
      (fragment.last ? FRAGMENT_LAST : 0);
    setUint48(out, at + 1, fragment.sequence);
    setUint32(out, at + 7, payloadBytes(fragment));
    at += 11;
    if (fragment.first) out[at++] = fragment.port;
    if (fragment.first && !fragment.last) {
      setUint32(out, at, fragment.total);
      at += 4;
    }
    if (fragment.head !== undefined) {
      out.set(fragment.head, at);
      at += fragment.head.byteLength;
    }
    out.set(fragment.payload, at);
    at += fragment.payload.byteLength;
  }
  return out;
}

/**
 * Passes the items of a packet to `handler`, starting at byte `at`. Throws `malformed` at the first invalid
 * item, after `handler` has received the items before it.
 */
export function decodeItems(packet: Bytes, at: number, handler: ItemHandler): void {
  const need = (bytes: number): void => {
    if (at + bytes > packet.byteLength) throw malformed("it ends in the middle of an item", at);
  };
  let ackDelayMs = 0;
  while (at < packet.byteLength) {
    const kind = packet[at] as number;
    if ((kind & 0xf0) === ITEM_FRAGMENT) {
      need(11);
      const lane = kind & 0x03;
      if (lane > 2) throw malformed(`lane ${lane} does not exist`, at);
      const first = (kind & FRAGMENT_FIRST) !== 0;
      const last = (kind & FRAGMENT_LAST) !== 0;
      const sequence = getUint48(packet, at + 1);
      const length = getUint32(packet, at + 7);
      at += 11;
      let port = 0;
      let total = length;
      if (first) {
        need(last ? 1 : 5);
        port = packet[at++] as number;
        if (!last) {
          total = getUint32(packet, at);
          at += 4;
        }
      }
      need(length);
      const payload = packet.subarray(at, at + length);
      at += length;
      handler.fragment({ lane: lane as Lane, sequence, port, total, first, last, payload });
    } else if (kind === ITEM_ACK) {
      need(2);
      const count = packet[at + 1] as number;
      at += 2;
      need(count * 12);
      handler.ack(decodeRanges(packet, at, count), ackDelayMs);
      at += count * 12;
    } else if (kind === ITEM_ACK_DELAY) {
      need(ACK_DELAY_BYTES);
      ackDelayMs = getUint32(packet, at + 1) / 1_000;
      at += ACK_DELAY_BYTES;
    } else if (kind === ITEM_PING) {
      at += PING_BYTES;
      handler.ping();
    } else if (kind === ITEM_DATAGRAM) {
      need(DATAGRAM_HEADER_BYTES);
      const port = packet[at + 1] as number;
      const length = getUint32(packet, at + 2);
      at += DATAGRAM_HEADER_BYTES;
      need(length);
      handler.datagram(port, packet.subarray(at, at + length));
      at += length;
    } else if (kind === ITEM_END) {
      need(END_BYTES);
      handler.end(LANES.map((lane) => getUint48(packet, at + 1 + 6 * lane)));
      at += END_BYTES;
    } else {
      throw malformed(`item kind ${kind} does not exist`, at);
    }
  }
}

/**
 * Decodes the ranges of an acknowledgement. They must be ordered from high to low, with a gap between any
 * two.
 */
function decodeRanges(packet: Bytes, at: number, count: number): NumberRange[] {
  if (count === 0 || count > ACK_RANGES_MAX) throw malformed(`${count} ack ranges`, at);
  const ranges: NumberRange[] = [];
  let above = Number.POSITIVE_INFINITY;
  for (let index = 0; index < count; index++, at += 12) {
    const low = getUint48(packet, at);
    const high = getUint48(packet, at + 6);
    if (low > high || high >= above - 1) throw malformed(`ack range ${low} to ${high} is out of order`, at);
    ranges.push({ low, high });
    above = low;
  }
  return ranges;
}

export function malformed(what: string, at: number): FlotillaError {
  return new FlotillaError("malformed", `cannot decode the packet: ${what} (at byte ${at})`);
}
