import { type Bytes, getUint48 } from "../lib/bytes.ts";
import type { Path } from "../transport.ts";
import { type PacketKey, packetKey, packetNonce } from "./cluster_keys.ts";
import { gcmOpen, gcmSeal } from "./gcm.ts";
import { DATA_HEADER_BYTES, encodePacket, PACKET, type PacketPlan, planBytes, SEAL_BYTES } from "./packet.ts";

/**
 * Encodes and decodes the packets of one `PacketSpace`. If `sealed` is true, the packets are encrypted and
 * authenticated.
 */
export interface Protection {
  readonly sealed: boolean;
  /** Encodes a packet for sending on `path`. */
  seal(tag: number, number: number, plan: PacketPlan, path?: Path): Bytes | Promise<Bytes>;
  /** Returns the items of a received packet, or undefined if it fails authentication. */
  open(packet: Bytes): Bytes | undefined | Promise<Bytes | undefined>;
}

/** For private paths: neither encrypts nor authenticates packets. */
export const plainProtection: Protection = {
  sealed: false,
  seal: (tag, number, plan, path) =>
    encodePacket(PACKET.plain, 0, tag, number, plan, allocate(planBytes(plan), path)),
  open: (packet) => packet[0] === PACKET.plain ? packet.subarray(DATA_HEADER_BYTES) : undefined,
};

/** The maximum number of packets sealed with one key. AES-GCM allows 2^23 (RFC 9001, 6.6). */
export const KEY_PACKETS_MAX: number = 2 ** 22;

/**
 * Seals packets with AES-256-GCM: encrypts their items and authenticates their header. Each direction has its
 * own key, which the sender replaces after `KEY_PACKETS_MAX` packets. The key phase in the header tells the
 * receiver which key to use.
 */
export class SealedProtection implements Protection {
  readonly sealed = true;
  readonly #keyPacketsMax: number;
  #sendKey: Promise<PacketKey>;
  /** The next keys are derived in advance, because the thread pool may be stalled when they are needed. */
  #nextSendKey: Promise<PacketKey>;
  #sendPhase = 0;
  #sealedPackets = 0;
  #previousKey: Promise<PacketKey> | undefined;
  #receiveKey: Promise<PacketKey>;
  #nextKey: Promise<PacketKey>;
  #receivePhase = 0;

  constructor(sendSecret: Bytes, receiveSecret: Bytes, keyPacketsMax: number = KEY_PACKETS_MAX) {
    this.#sendKey = packetKey(sendSecret);
    this.#nextSendKey = keyAfter(this.#sendKey);
    this.#receiveKey = packetKey(receiveSecret);
    this.#nextKey = keyAfter(this.#receiveKey);
    this.#keyPacketsMax = keyPacketsMax;
  }

  seal(tag: number, number: number, plan: PacketPlan, path?: Path): Promise<Bytes> {
    if (this.#sealedPackets === this.#keyPacketsMax) {
      this.#sendKey = this.#nextSendKey;
      this.#nextSendKey = keyAfter(this.#sendKey);
      this.#sendPhase = (this.#sendPhase + 1) & 0xff;
      this.#sealedPackets = 0;
    }
    this.#sealedPackets++;
    const packet = allocate(planBytes(plan) + SEAL_BYTES, path);
    encodePacket(PACKET.sealed, this.#sendPhase, tag, number, plan, packet);
    return sealWith(this.#sendKey, number, packet);
  }

  async open(packet: Bytes): Promise<Bytes | undefined> {
    if (packet[0] !== PACKET.sealed) return undefined;
    const phase = packet[1] as number;
    // Anybody can forge the key phase in a header, so this node switches to the next key only after that key
    // has decrypted a packet.
    const ahead = (phase - this.#receivePhase) & 0xff;
    if (ahead === 0) return await openWith(this.#receiveKey, packet);
    if (ahead === 0xff && this.#previousKey !== undefined) return await openWith(this.#previousKey, packet);
    if (ahead !== 1) return undefined;
    const next = this.#nextKey;
    const items = await openWith(next, packet);
    if (items !== undefined && this.#nextKey === next) {
      this.#previousKey = this.#receiveKey;
      this.#receiveKey = next;
      this.#nextKey = keyAfter(next);
      this.#receivePhase = phase;
    }
    return items;
  }
}

async function keyAfter(key: Promise<PacketKey>): Promise<PacketKey> {
  return await packetKey((await key).secret);
}

function allocate(length: number, path: Path | undefined): Bytes {
  return path?.allocate?.(length) ?? new Uint8Array(length);
}

/** Encrypts `packet` in place, and writes the authentication tag into its last `SEAL_BYTES`. */
async function sealWith(key: Promise<PacketKey>, number: number, packet: Bytes): Promise<Bytes> {
  const { key: aes, iv } = await key;
  const header = packet.subarray(0, DATA_HEADER_BYTES);
  const items = packet.subarray(DATA_HEADER_BYTES, -SEAL_BYTES);
  packet.set(await gcmSeal(aes, packetNonce(iv, number), header, items), DATA_HEADER_BYTES);
  return packet;
}

async function openWith(key: Promise<PacketKey>, packet: Bytes): Promise<Bytes | undefined> {
  const { key: aes, iv } = await key;
  const nonce = packetNonce(iv, getUint48(packet, 6));
  return await gcmOpen(aes, nonce, packet.subarray(0, DATA_HEADER_BYTES), packet.subarray(DATA_HEADER_BYTES));
}
