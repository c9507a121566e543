/**
 * Derives channel names and keys from the cluster's name and secret, and defines the format of broker
 * messages. Channel names are HMACs: they reveal nothing, and clusters with other names or secrets use other
 * channels.
 *
 * A message is `kind u8 | sender's address 16 | content`. The kinds:
 * - `packet`: the content is a link-layer packet, which the link layer encrypts where necessary.
 * - `introduction`: the content is `nonce 12 | ciphertext`: who the sender is, and possibly a packet.
 * - `echo`: no content; a node publishes it to its own channels to test its subscriptions.
 * - `knock` and `knockAnswer`: no content, and a fingerprint in place of the address (strangers.ts).
 */
import { type Bytes, concatBytes, fromUtf8, getUint32, hex, setUint32, utf8 } from "../../src/lib/bytes.ts";
import { derivedBits, derivedNameKey } from "../../src/lib/derived_bits.ts";
import { isNodeId } from "../../src/lib/ids.ts";
import type { Random } from "../../src/lib/random.ts";

/** The first byte of a message. Its upper four bits are the version of this format. */
export const KIND = { packet: 0x11, introduction: 0x12, echo: 0x13, knock: 0x14, knockAnswer: 0x15 } as const;
export const ADDRESS_BYTES = 16;
export const HEADER_BYTES: number = 1 + ADDRESS_BYTES;
export const INSTANCE_BYTES = 4;
/** The database follows the instance. Releases without it take both for an instance of eight bytes. */
const DATABASE_AT = 2 + INSTANCE_BYTES;
const ID_AT = DATABASE_AT + 4;
const NONCE_BYTES = 12;
/** The flag bits of an encoded `Introduction`. */
const ASKS = 1;
const HAS_PACKET = 2;
const HAS_DISCOVERED = 4;
const HAS_DATABASE = 8;

/** The data with which a node introduces itself to others. */
export interface Introduction {
  readonly nodeId: string;
  /** A random id of the sender's transport. Distinguishes two processes that use the same nodeId. */
  readonly instance: Bytes;
  /** See `Broker.database`. Undefined if the sender is of a release that ignores databases. */
  readonly database: number | undefined;
  /** Whether each receiver should reply with its own introduction. */
  readonly asks: boolean;
  /** True in the answers of a node that has finished its own discovery. */
  readonly hasDiscovered: boolean;
  /** An optional link-layer packet that travels in the same broker message. */
  readonly packet?: Bytes | undefined;
}

export class BrokerKeys {
  readonly #nameKey: CryptoKey;
  readonly #introductionKey: CryptoKey;

  private constructor(nameKey: CryptoKey, introductionKey: CryptoKey) {
    this.#nameKey = nameKey;
    this.#introductionKey = introductionKey;
  }

  /**
   * Derives the keys from the cluster's name and secret. The keys do not depend on the link protocol version,
   * so nodes with different versions can find each other and log the mismatch.
   */
  static async derive(clusterName: string, secret: string): Promise<BrokerKeys> {
    const bits = await derivedBits(clusterName, secret, "notes on a broker");
    return new BrokerKeys(
      await derivedNameKey(clusterName, secret, "names on a broker"),
      await crypto.subtle.importKey("raw", bits, "AES-GCM", false, ["encrypt", "decrypt"]),
    );
  }

  /** Returns a node's address: an HMAC of its nodeId, used in message headers and channel names. */
  async addressOf(nodeId: string): Promise<Bytes> {
    return await this.#name(`node ${nodeId}`);
  }

  /** Returns the channel to which all nodes of the cluster subscribe. */
  async discoveryChannel(): Promise<string> {
    return channelOf(await this.#name("discovery"));
  }

  /** Returns the channel for `Strangers`. Call this on keys that were derived without a secret. */
  async lobbyChannel(): Promise<string> {
    return channelOf(await this.#name("lobby"));
  }

  /** Returns bytes that are equal for all nodes with this cluster name and secret, and name no channel. */
  async fingerprint(): Promise<Bytes> {
    return await this.#name("fingerprint");
  }

  /** Encrypts a node's `Introduction` with AES-GCM. Returns the message to publish. */
  async encryptIntroduction(sender: Bytes, introduction: Introduction, random: Random): Promise<Bytes> {
    const { nodeId, instance, database, asks, hasDiscovered, packet } = introduction;
    const header = headerOf(KIND.introduction, sender);
    const id = utf8(nodeId);
    const flags = (asks ? ASKS : 0) | (hasDiscovered ? HAS_DISCOVERED : 0) |
      (packet === undefined ? 0 : HAS_PACKET) | (database === undefined ? 0 : HAS_DATABASE);
    const plain = concatBytes(
      Uint8Array.of(flags, id.byteLength),
      instance,
      new Uint8Array(ID_AT - DATABASE_AT),
      id,
      packet ?? new Uint8Array(0),
    );
    setUint32(plain, DATABASE_AT, database ?? 0);
    // Random nonces are unlikely to collide here, because a node encrypts only a few introductions and then
    // resends the same ciphertexts.
    const iv = random.bytes(NONCE_BYTES);
    const parameters = { name: "AES-GCM", iv, additionalData: header };
    const ciphertext = await crypto.subtle.encrypt(parameters, this.#introductionKey, plain);
    return concatBytes(header, iv, new Uint8Array(ciphertext));
  }

  /**
   * Decrypts the message with which a node introduces itself. Returns undefined if the message was not
   * encrypted with this cluster's key, or if the message or its sender's address was altered.
   */
  async decryptIntroduction(message: Bytes): Promise<Introduction | undefined> {
    const additionalData = message.subarray(0, HEADER_BYTES);
    const iv = message.subarray(HEADER_BYTES, HEADER_BYTES + NONCE_BYTES);
    const ciphertext = message.subarray(HEADER_BYTES + NONCE_BYTES);
    try {
      const parameters = { name: "AES-GCM", iv, additionalData };
      const plain = new Uint8Array(
        await crypto.subtle.decrypt(parameters, this.#introductionKey, ciphertext),
      );
      const [flags = 0, idBytes = 0] = plain;
      const nodeId = fromUtf8(plain.subarray(ID_AT, ID_AT + idBytes));
      if (plain.byteLength < ID_AT + idBytes || !isNodeId(nodeId)) return undefined;
      return {
        nodeId,
        instance: plain.slice(2, DATABASE_AT),
        database: (flags & HAS_DATABASE) === 0 ? undefined : getUint32(plain, DATABASE_AT),
        asks: (flags & ASKS) !== 0,
        hasDiscovered: (flags & HAS_DISCOVERED) !== 0,
        packet: (flags & HAS_PACKET) === 0 ? undefined : plain.slice(ID_AT + idBytes),
      };
    } catch {
      return undefined;
    }
  }

  async #name(text: string): Promise<Bytes> {
    const digest = await crypto.subtle.sign("HMAC", this.#nameKey, utf8(text));
    return new Uint8Array(digest, 0, ADDRESS_BYTES);
  }
}

/** Returns the channel to which the node with this address subscribes. */
export function channelOf(address: Uint8Array): string {
  return `flotilla:${hex(address)}`;
}

export function headerOf(kind: number, sender: Bytes): Bytes {
  return concatBytes(Uint8Array.of(kind), sender);
}
