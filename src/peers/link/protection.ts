import { type Bytes, getUint48 } from "../../lib/bytes.ts";
import type { Path } from "../transport.ts";
import { type PacketKey, packetKey, packetNonce } from "./cluster_keys.ts";
import { type AeadKey, aeadOpen, aeadSeal, PREFERS_CHACHA, SEAL_BYTES } from "./aead.ts";
import { DATA_HEADER_BYTES, encodePacket, PACKET, type PacketPlan, planBytes } from "./packet.ts";

/**
 * Encodes and decodes the packets of one `PacketSpace`. If `sealed` is true, the packets are encrypted and
 * authenticated.
 */
export interface Protection {
  readonly sealed: boolean;
  /** Encodes a packet for sending on `path`. `mayUseChaCha` says that the peer has the capability `CHACHA`. */
  seal(
    tag: number,
    number: number,
    plan: PacketPlan,
    path?: Path,
    mayUseChaCha?: boolean,
  ): Bytes | Promise<Bytes>;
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
 * Seals packets with AES-256-GCM or ChaCha20-Poly1305: encrypts their items and authenticates their header. Each direction has its
 * own key, which the sender replaces after `KEY_PACKETS_MAX` packets. The key phase in the header tells the
 * receiver which key to use.
 */
export class SealedProtection implements Protection {
  readonly sealed = true;
  readonly #keyPacketsMax: number;
  #sendKey: PendingKey;
  /** The next keys are derived in advance, because the thread pool may be stalled when they are needed. */
  #nextSendKey: PendingKey;
  #sendPhase = 0;
  #sealedPackets = 0;
  #previousKey: PendingKey | undefined;
  #receiveKey: PendingKey;
  #nextKey: PendingKey;
  #receivePhase = 0;

  constructor(sendSecret: Bytes, receiveSecret: Bytes, keyPacketsMax: number = KEY_PACKETS_MAX) {
    this.#sendKey = pending(packetKey(sendSecret));
    this.#nextSendKey = keyAfter(this.#sendKey);
    this.#receiveKey = pending(packetKey(receiveSecret));
    this.#nextKey = keyAfter(this.#receiveKey);
    this.#keyPacketsMax = keyPacketsMax;
  }

  seal(
    tag: number,
    number: number,
    plan: PacketPlan,
    path?: Path,
    mayUseChaCha: boolean = false,
  ): Bytes | Promise<Bytes> {
    if (this.#sealedPackets === this.#keyPacketsMax) {
      this.#sendKey = this.#nextSendKey;
      this.#nextSendKey = keyAfter(this.#sendKey);
      this.#sendPhase = (this.#sendPhase + 1) & 0xff;
      this.#sealedPackets = 0;
    }
    this.#sealedPackets++;
    const packet = allocate(planBytes(plan) + SEAL_BYTES, path);
    const type = mayUseChaCha && PREFERS_CHACHA ? PACKET.chacha : PACKET.sealed;
    encodePacket(type, this.#sendPhase, tag, number, plan, packet);
    return sealWith(this.#sendKey, number, packet);
  }

  open(packet: Bytes): Bytes | undefined | Promise<Bytes | undefined> {
    if (packet[0] !== PACKET.sealed && !(packet[0] === PACKET.chacha && PREFERS_CHACHA)) return undefined;
    return packet[1] === this.#receivePhase
      ? openWith(this.#receiveKey, packet)
      : this.#openInOtherPhase(packet);
  }

  async #openInOtherPhase(packet: Bytes): Promise<Bytes | undefined> {
    const phase = packet[1] as number;
    // Anybody can forge the key phase in a header, so this node switches to the next key only after that key
    // has decrypted a packet.
    const ahead = (phase - this.#receivePhase) & 0xff;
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

/** A key that is being derived. `known` is set once it is there, so that packets need not wait for a microtask. */
interface PendingKey {
  readonly promise: Promise<PacketKey>;
  known?: PacketKey;
}

function pending(derivation: Promise<PacketKey>): PendingKey {
  const key: PendingKey = { promise: derivation.then((known) => key.known = known) };
  return key;
}

function keyAfter(key: PendingKey): PendingKey {
  return pending(key.promise.then(({ secret }) => packetKey(secret)));
}

function allocate(length: number, path: Path | undefined): Bytes {
  return path?.allocate?.(length) ?? new Uint8Array(length);
}

function keyFor(packet: Bytes, { key, chacha }: PacketKey): AeadKey {
  return packet[0] === PACKET.chacha ? chacha as AeadKey : key;
}

/** Encrypts `packet` in place, and writes the authentication tag into its last `SEAL_BYTES`. */
function sealWith(key: PendingKey, number: number, packet: Bytes): Bytes | Promise<Bytes> {
  if (key.known === undefined) return key.promise.then(() => sealWith(key, number, packet));
  return aeadSeal(keyFor(packet, key.known), packetNonce(key.known.iv, number), packet, DATA_HEADER_BYTES);
}

function openWith(key: PendingKey, packet: Bytes): Bytes | undefined | Promise<Bytes | undefined> {
  if (key.known === undefined) return key.promise.then(() => openWith(key, packet));
  const nonce = packetNonce(key.known.iv, getUint48(packet, 6));
  return aeadOpen(
    keyFor(packet, key.known),
    nonce,
    packet.subarray(0, DATA_HEADER_BYTES),
    packet.subarray(DATA_HEADER_BYTES),
  );
}
